package format

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Span formats a duration with its two largest units: 2m5s, 3h20m, 3d2h. Durations below a minute have
// one unit: 41 s, 1.5 s, 250 ms, 80 µs.
func Span(d time.Duration) string {
	switch {
	case d < 0:
		return "−" + Span(-d)
	case d == 0:
		return "0 s"
	case d < time.Millisecond:
		return strconv.FormatInt(d.Microseconds(), 10) + " µs"
	case d < time.Second:
		return strconv.FormatInt(d.Round(time.Millisecond).Milliseconds(), 10) + " ms"
	case d < 10*time.Second:
		return strings.TrimSuffix(strconv.FormatFloat(d.Seconds(), 'f', 1, 64), ".0") + " s"
	case d < time.Minute-time.Second/2:
		return strconv.FormatFloat(d.Seconds(), 'f', 0, 64) + " s"
	}

	s := int64(d.Round(time.Second).Seconds())
	days, hours, minutes, seconds := s/86400, s/3600%24, s/60%60, s%60
	switch {
	case days > 0:
		return units(days, "d", hours, "h")
	case hours > 0:
		return units(hours, "h", minutes, "m")
	}
	return units(minutes, "m", seconds, "s")
}

func units(a int64, unitA string, b int64, unitB string) string {
	if b == 0 {
		return fmt.Sprintf("%d%s", a, unitA)
	}
	return fmt.Sprintf("%d%s%d%s", a, unitA, b, unitB)
}

// Latency formats a duration given in nanoseconds: 420 µs, 33.5 ms, 1m0.3s.
func Latency(ns float64) string {
	d := time.Duration(ns)
	switch {
	case math.IsNaN(ns) || ns < 0:
		return Unknown
	case d == 0:
		return "0 ms"
	case d < time.Millisecond:
		return strconv.FormatInt(d.Microseconds(), 10) + " µs"
	case d < 100*time.Millisecond:
		return strings.TrimSuffix(strconv.FormatFloat(float64(d)/1e6, 'f', 1, 64), ".0") + " ms"
	case d < time.Second:
		return strconv.FormatFloat(float64(d)/1e6, 'f', 0, 64) + " ms"
	case d < time.Minute:
		return strings.TrimSuffix(strconv.FormatFloat(d.Seconds(), 'f', 2, 64), ".00") + " s"
	}
	return d.Round(100 * time.Millisecond).String() // 1m0.3s
}

// CompactDuration formats d in its two largest units, such as 3d2h, 14m or 41s.
func CompactDuration(d time.Duration) string {
	if d < time.Second {
		return fmt.Sprintf("%dms", max(0, d.Milliseconds()))
	}
	units := []struct {
		name string
		unit time.Duration
	}{{"d", 24 * time.Hour}, {"h", time.Hour}, {"m", time.Minute}, {"s", time.Second}}
	for i, u := range units {
		if d < u.unit {
			continue
		}
		s := strconv.FormatInt(int64(d/u.unit), 10) + u.name
		if i+1 < len(units) {
			if rest := d % u.unit / units[i+1].unit; rest > 0 {
				s += strconv.FormatInt(int64(rest), 10) + units[i+1].name
			}
		}
		return s
	}
	return "0s"
}

// CompactSeconds formats n seconds like CompactDuration. It returns "-" if n is not positive.
func CompactSeconds(n int64) string {
	if n <= 0 {
		return "-"
	}
	return CompactDuration(time.Duration(n) * time.Second)
}

// CompactMillis formats a duration given in milliseconds. It returns "-" if ms is not positive.
func CompactMillis(ms float64) string {
	switch {
	case ms <= 0:
		return "-"
	case ms < 10:
		return strconv.FormatFloat(ms, 'f', 1, 64) + "ms"
	case ms < 1000:
		return strconv.FormatFloat(ms, 'f', 0, 64) + "ms"
	}
	return CompactDuration(time.Duration(ms * float64(time.Millisecond)))
}
