package format

import (
	"testing"
	"time"
)

func TestCompactFormats(t *testing.T) {
	for _, tt := range []struct {
		d    time.Duration
		want string
	}{
		{-time.Second, "0s"}, {0, "0s"}, {1900 * time.Microsecond, "1ms"}, {1900 * time.Millisecond, "1s"},
		{34 * time.Millisecond, "34ms"}, {41 * time.Second, "41s"}, {time.Minute, "1m"},
		{14*time.Minute + 3*time.Second, "14m3s"}, {2*time.Hour + 14*time.Minute + 59*time.Second, "2h14m"},
		{3*24*time.Hour + 2*time.Hour, "3d2h"}, {3*24*time.Hour + 5*time.Minute, "3d"},
	} {
		if got := CompactDuration(tt.d); got != tt.want {
			t.Errorf("CompactDuration(%v) = %s, want %s", tt.d, got, tt.want)
		}
	}
	for _, tt := range []struct{ got, want string }{
		{CompactMillis(0), "-"}, {CompactMillis(0.42), "0.4ms"}, {CompactMillis(34.4), "34ms"}, {CompactMillis(60333), "1m"},
		{CompactSize(0), "-"}, {CompactSize(-1), "-"}, {CompactSize(1 << 20), "1.0MiB"}, {CompactSize(512), "512B"},
		{Count(2, "policy"), "2 policies"}, {Count(2, "day"), "2 days"},
		{Count(1, "topic"), "1 topic"}, {Count(0, "topic"), "0 topics"}, {Count(1234, "topic"), "1,234 topics"},
		{Integer(-1234), "-1,234"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %s, want %s", tt.got, tt.want)
		}
	}
}
