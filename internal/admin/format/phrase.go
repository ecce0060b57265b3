// Package format converts numbers, sizes, durations and lists to the text that the administration
// tools show.
package format

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
)

// Count formats a number with its noun: "1 nsqd", "2,500 nsqds".
func Count[T int | int64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return humanize.Comma(int64(n)) + " " + noun + "s"
}

// Verb returns the verb form that agrees with n: one if n is 1, and more otherwise.
func Verb[T int | int64](n T, one, more string) string {
	if n == 1 {
		return one
	}
	return more
}

// Size formats a number of bytes: "1.9 MiB".
func Size(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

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

// List joins names for a sentence, at most three of them: "a, b, c and 4 more".
func List(names []string) string {
	const most = 3
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// Word quotes s, if necessary, so that a shell reads it as a single word.
func Word(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_=./:,@%+", r)
	}) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}
