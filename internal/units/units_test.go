package units

import (
	"strings"
	"testing"
	"time"
)

// checkParser compares the results of parse with valid, and requires an error that names each invalid text.
func checkParser[T comparable](t *testing.T, parse func(string) (T, error), valid map[string]T, invalid ...string) {
	t.Helper()
	for text, want := range valid {
		if got, err := parse(text); err != nil || got != want {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range invalid {
		if got, err := parse(text); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: got %v, %v; want an error that names the text", text, got, err)
		}
	}
}

func TestParseDuration(t *testing.T) {
	checkParser(t, ParseDuration,
		map[string]time.Duration{"0": 0, "0d": 0, "-1s": -time.Second, "1.5h": 90 * time.Minute, "7d": 168 * time.Hour, "1d12h": 36 * time.Hour},
		"", "5", "d", "-1d", "1d-1h", "1d5", "1h1d", "1w", "65536d", "65535d2562047h")
}

func TestParsePercent(t *testing.T) {
	checkParser(t, ParsePercent, map[string]int{"0": 0, "50": 50, "50%": 50, "100 %": 100}, "", "%", "0.5", "-1", "101%", "5%%")
}

func TestParseSizeOption(t *testing.T) {
	checkParser(t, ParseSizeOption,
		map[string]int64{"0": 0, "-1": -1, "0x1B": 27, "010": 8, "1_000": 1000, "64MiB": 64 << 20, "1.5 kB": 1500},
		"", "1.5", "09", "-1MiB", "5 parsecs", "9223372036854775808", "9000PiB")
}

func TestParseTime(t *testing.T) {
	day := time.Date(2026, 12, 28, 0, 0, 0, 0, time.UTC)
	timeOfDay := func(text string) (time.Duration, error) {
		at, err := ParseTime(text)
		return at.Sub(day), err
	}
	checkParser(t, timeOfDay, map[string]time.Duration{
		"2026-12-28":                0,
		"2026-12-28 14:00:00 UTC":   14 * time.Hour,
		"2026-12-28 14:00 UTC":      14 * time.Hour,
		"2026-12-28T14:00":          14 * time.Hour,
		"2026-12-28T14:00:00+02:00": 12 * time.Hour,
		"2026-12-28 14:00:00 -0100": 15 * time.Hour,
		"2026-12-28T00:00:00.5Z":    time.Second / 2,
	}, "", "14:00", "2026-02-30", "28.12.2026", "2026-12-28 14:00 CET", "2026-12-28-14:00", "2026-12-28T14:00:00 02:00")
}
