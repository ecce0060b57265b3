package format

import "testing"

func TestAxisTop(t *testing.T) {
	for v, want := range map[float64]float64{0: 1, 0.3: 0.5, 1: 1, 1.1: 2, 4999: 5000, 5001: 10000} {
		if got := AxisTop(v); got != want {
			t.Errorf("%v: got %v, want %v", v, got, want)
		}
	}
}
