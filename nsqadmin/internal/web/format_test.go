package web

import (
	"math"
	"testing"
)

func TestDrainTime(t *testing.T) {
	for _, tt := range []struct {
		depth    int64
		pub, fin float64
		want     string
	}{
		{0, 5, 5, ""}, {100, 5, 15, "10 s"}, {100, 5, 5, "never"}, {100, 0, 0, "never"}, {100, math.NaN(), 5, ""},
		{1 << 62, 0, 1, "over a year"}, {7200, 0, 1, "2h"},
	} {
		if got, _ := drainTime(tt.depth, tt.pub, tt.fin); got != tt.want {
			t.Errorf("%d at +%v -%v: got %q, want %q", tt.depth, tt.pub, tt.fin, got, tt.want)
		}
	}
}

func TestSimilarNames(t *testing.T) {
	names := []string{"orders", "orders.dead", "clicks", "audit", "presence#ephemeral"}
	for _, tt := range []struct{ name, want string }{
		{"order", "orders"}, {"ordres", "orders"}, {"ORDERS", "orders"}, {"click", "clicks"}, {"presence", "presence#ephemeral"}, {"zzzzzz", ""}, {"", ""},
	} {
		got := similarNames(tt.name, names)
		if first := append(got, "")[0]; first != tt.want {
			t.Errorf("%q: got %q, want %q first", tt.name, got, tt.want)
		}
	}
}

func TestTemplateFormats(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{cutText(3, "Grüße"), "Grü…"}, {cutText(5, "Grüße"), "Grüße"},
		{string(number(int64(999999))), "999,999"}, {string(number(int64(1203400))), `<span title="1,203,400">1.20M</span>`},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}
