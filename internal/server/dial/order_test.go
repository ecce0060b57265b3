package dial

import (
	"context"
	"maps"
	"slices"
	"testing"
)

func TestRandomOrderReachesEveryAddress(t *testing.T) {
	addrs := []string{"self", "a", "b"}
	d := &Dialer{dialIP: fakeDial, lookupHost: func(context.Context, string) ([]string, error) { return addrs, nil }}
	defer d.Close()
	reached := func(ctx context.Context) []string {
		seen := make(map[string]bool)
		for range 200 { // the chance of missing an address is below 1e-34
			conn, err := d.DialContext(ctx, "tcp", "members:1")
			if err != nil {
				t.Fatal(err)
			}
			seen[conn.(fakeConn).address] = true
		}
		return slices.Sorted(maps.Keys(seen))
	}
	if got, want := reached(RandomOrder(t.Context())), []string{"a:1", "b:1", "self:1"}; !slices.Equal(got, want) {
		t.Errorf("in random order, dials reached %q, want %q", got, want)
	}
	if want := []string{"self", "a", "b"}; !slices.Equal(ordered(t.Context(), addrs), want) {
		t.Errorf("the default order is %q, want %q", ordered(t.Context(), addrs), want)
	}
}
