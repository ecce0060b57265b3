package format

import (
	"math"
	"testing"
	"time"
)

func TestFormats(t *testing.T) {
	for _, tt := range []struct{ got, want string }{
		{Integer(10206), "10,206"}, {Integer(int64(-1234)), "-1,234"}, {Integer(uint64(math.MaxUint64)), "18,446,744,073,709,551,615"},
		{Short(0), "0"}, {Short(9999), "9,999"}, {Short(9999.6), "10.0k"}, {Short(12345), "12.3k"}, {Short(999499), "999k"}, {Short(999600), "1.00M"},
		{Short(4.56e6), "4.56M"}, {Short(-4.56e6), "-4.56M"}, {Short(7e9), "7.00G"}, {Short(1.2e18), "1.20E"}, {Short(math.MaxInt64), "9.22E"}, {Short(math.NaN()), "–"}, {Short(math.Inf(1)), "–"},
		{Rate(0), "0"}, {Rate(0.004), "0"}, {Rate(0.25), "0.25"}, {Rate(7), "7"}, {Rate(7.46), "7.5"}, {Rate(120.4), "120"},
		{SignedRate(31.5), "+32"}, {SignedRate(-0.5), "−0.50"}, {SignedRate(0), "0"}, {SignedRate(math.NaN()), "–"},
		{Bytes(1990000), "1.9 MiB"}, {Bytes(int64(-1)), "–"}, {Bytes(0), "0 B"},
		{Span(0), "0 s"}, {Span(80 * time.Microsecond), "80 µs"}, {Span(250 * time.Millisecond), "250 ms"}, {Span(1500 * time.Millisecond), "1.5 s"},
		{Span(41 * time.Second), "41 s"}, {Span(59600 * time.Millisecond), "1m"}, {Span(125 * time.Second), "2m5s"}, {Span(134 * time.Minute), "2h14m"},
		{Span(74 * time.Hour), "3d2h"}, {Span(-41 * time.Second), "−41 s"},
		{Latency(0), "0 s"}, {Latency(420e3), "0.4 ms"}, {Latency(33.6e6), "34 ms"}, {Latency(250e6), "250 ms"}, {Latency(1.26e9), "1.3 s"}, {Latency(60.333e9), "1m"},
		{Latency(math.NaN()), "–"}, {Latency(-1), "–"}, {Span(999700 * time.Microsecond), "1 s"}, {Span(math.MinInt64), "−106751d23h"},
		{Quantile(0.5), "p50"}, {Quantile(0.99), "p99"}, {Quantile(0.999), "p99.9"}, {Quantile(0.9999), "p99.99"}, {Quantile(1), "p100"},
		{Count(1, "nsqd"), "1 nsqd"}, {Count(0, "nsqd"), "0 nsqds"}, {Count(int64(10206), "message"), "10,206 messages"},
		{List(nil), ""}, {List([]string{"a"}), "a"}, {List([]string{"a", "b"}), "a and b"}, {List([]string{"a", "b", "c"}), "a, b and c"},
		{List([]string{"a", "b", "c", "d", "e"}), "a, b, c and 2 more"},
	} {
		if tt.got != tt.want {
			t.Errorf("got %q, want %q", tt.got, tt.want)
		}
	}
}
