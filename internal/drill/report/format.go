package report

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"
)

// noValue is the placeholder for a missing number.
const noValue = "–"

// count writes 10206 as "10,206".
func count(n int) string { return humanize.Comma(int64(n)) }

// plural writes "1 fault", "2 faults".
func plural(n int, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return count(n) + " " + many
}

// short formats seconds compactly: 0.64 s, 12 ms, 2m5s, 3h20m.
func short(seconds float64) string {
	d := dur(seconds)
	switch {
	case d < 0:
		return "−" + short(-seconds)
	case d == 0:
		return "0 s"
	case d < time.Millisecond:
		return strconv.FormatInt(d.Microseconds(), 10) + " µs"
	case d < 100*time.Millisecond:
		return strconv.FormatFloat(seconds*1000, 'f', 0, 64) + " ms"
	case d < 10*time.Second:
		return strconv.FormatFloat(seconds, 'f', 2, 64) + " s"
	case d < time.Minute:
		return strconv.FormatFloat(seconds, 'f', 1, 64) + " s"
	}

	s := int(d.Round(time.Second).Seconds())
	switch hours, minutes, rest := s/3600, s/60%60, s%60; {
	case hours > 0:
		return fmt.Sprintf("%dh%dm", hours, minutes)
	case rest == 0:
		return fmt.Sprintf("%dm", minutes)
	default:
		return fmt.Sprintf("%dm%ds", minutes, rest)
	}
}

// known is like short, but returns the placeholder noValue for 0.
func known(seconds float64) string {
	if seconds == 0 {
		return noValue
	}
	return short(seconds)
}

// at formats an offset from the start of a run: 12.345 s.
func at(seconds float64) string { return strconv.FormatFloat(seconds, 'f', 3, 64) + " s" }

// longestText is the maximum number of runes shown of one text from a history.
const longestText = 600

// plain makes text from a history safe to display. It replaces invisible and control
// characters, except newlines, with escape sequences, and truncates the text after longestText
// runes.
func plain(s string) string { return plainUpTo(s, longestText) }

// plainUpTo is like plain, but truncates the text after limit runes.
func plainUpTo(s string, limit int) string {
	var b strings.Builder
	n := 0
	for _, r := range strings.ToValidUTF8(s, "\ufffd") {
		n++
		if n > limit {
			b.WriteString("…")
			break
		}
		if r == '\n' || unicode.IsPrint(r) {
			b.WriteRune(r)
			continue
		}
		q := strconv.QuoteRuneToASCII(r)
		b.WriteString(q[1 : len(q)-1])
	}
	return b.String()
}

// shellCommand is like plain, but keeps the whole text and its tabs, so that the command can be copied.
func shellCommand(s string) string {
	parts := strings.Split(s, "\t")
	for i, part := range parts {
		parts[i] = plainUpTo(part, len(part))
	}
	return strings.Join(parts, "\t")
}

// oneLine is like plain, but collapses all white space, including newlines.
func oneLine(s string) string { return plain(strings.Join(strings.Fields(s), " ")) }

var (
	// seconds matches a duration as package history formats it. many matches a number that
	// needs thousands separators.
	seconds = regexp.MustCompile(`\b\d+\.\d{3}s\b`)
	many    = regexp.MustCompile(`(^|[\s(])(\d{4,})\b`)
	// single matches the spread of one duration, whose quantiles are redundant.
	single = regexp.MustCompile(`p50 \S+ p99 \S+ max (\S+) of 1\b`)
)

// formatMeasurement reformats the durations and numbers in text from package history for display: "≤
// 0.250s" becomes "≤ 0.25 s".
func formatMeasurement(s string) string {
	s = single.ReplaceAllString(oneLine(s), "$1")
	return formatCounts(seconds.ReplaceAllStringFunc(s, func(d string) string {
		v, err := strconv.ParseFloat(strings.TrimSuffix(d, "s"), 64)
		if err != nil {
			return d
		}
		return short(v)
	}))
}

// formatCounts adds thousands separators to the numbers in text from package history: 10206 becomes
// "10,206".
func formatCounts(s string) string {
	return many.ReplaceAllStringFunc(oneLine(s), func(n string) string {
		digits := strings.TrimLeft(n, " (")
		v, err := strconv.Atoi(digits)
		if err != nil {
			return n
		}
		return strings.TrimSuffix(n, digits) + count(v)
	})
}
