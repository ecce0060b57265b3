package format

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"
)

// Span formats a duration with its two largest units: 2m5s, 3h20m, 3d2h. Durations below a minute have
// one unit: 41 s, 1.5 s, 250 ms, 0.4 ms, 80 µs.
func Span(d time.Duration) string {
	switch {
	case d < 0:
		return "−" + Span(d.Abs())
	case d == 0:
		return "0 s"
	case d < 100*time.Microsecond:
		return decimal(d, time.Microsecond) + " µs"
	case d.Round(time.Millisecond) < time.Second:
		return decimal(d, time.Millisecond) + " ms"
	case d.Round(time.Second) < time.Minute:
		return decimal(d, time.Second) + " s"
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

// decimal returns d as a number of units, with at most one decimal below 10 and none from 10.
func decimal(d, unit time.Duration) string {
	decimals := 0
	if d < 10*unit {
		decimals = 1
	}
	return strings.TrimSuffix(strconv.FormatFloat(float64(d)/float64(unit), 'f', decimals, 64), ".0")
}

func units(a int64, unitA string, b int64, unitB string) string {
	if b == 0 {
		return fmt.Sprintf("%d%s", a, unitA)
	}
	return fmt.Sprintf("%d%s%d%s", a, unitA, b, unitB)
}

// Latency is Span for a number of nanoseconds. It returns Unknown if ns is negative or NaN.
func Latency(ns float64) string {
	if math.IsNaN(ns) || ns < 0 {
		return Unknown
	}
	return Span(time.Duration(ns))
}

// CompactDuration is Span as one word and in whole units, such as 3d2h, 41s or 34ms. A negative d counts as 0.
func CompactDuration(d time.Duration) string {
	if d >= time.Second {
		d = d.Truncate(time.Second)
	}
	return compact(Span(max(0, d.Truncate(time.Millisecond))))
}

// CompactMillis is Span as one word for a number of milliseconds. It returns "-" if ms is not positive.
func CompactMillis(ms float64) string {
	if ms <= 0 {
		return "-"
	}
	return compact(Latency(ms * float64(time.Millisecond)))
}

func compact(text string) string { return strings.ReplaceAll(text, " ", "") }
