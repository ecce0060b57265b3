package access

import "testing"

// The daemons' tests compare roles by their order, so this test states it.
func TestRolesAscendAsDocumented(t *testing.T) {
	previous := Public
	for _, tt := range []struct {
		name string
		want Role
	}{
		{"viewer", Viewer},
		{"publisher", Publisher},
		{"nsqd", NSQD},
		{"operator", Operator},
		{"admin", Admin},
		{"member", Member},
	} {
		var got Role
		if err := got.UnmarshalText([]byte(tt.name)); err != nil || got != tt.want || got <= previous {
			t.Errorf("%s is role %d (error %v), want %d and more than %d", tt.name, got, err, tt.want, previous)
		}
		previous = got
	}
}

func TestUndeclaredRouteRequiresAdmin(t *testing.T) {
	table := Table{"GET /ping": Public}
	if got := table.Required("POST /ping"); got != Admin {
		t.Errorf("got %s, want admin", got)
	}
}
