package report

import (
	"regexp"
	"strconv"
	"strings"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/escape"
)

// noValue is the placeholder for a missing number.
const noValue = "–"

// counted is like format.Count, for a phrase with a verb: "1 invariant was", "2 invariants were".
func counted(n int, one, many string) string {
	return format.Integer(n) + " " + format.Verb(n, one, many)
}

// short is format.Span for a number of seconds.
func short(seconds float64) string { return format.Span(dur(seconds)) }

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
	if runes := []rune(s); len(runes) > limit {
		s = string(runes[:limit]) + "…"
	}
	lines := strings.Split(strings.ToValidUTF8(s, "\ufffd"), "\n")
	for i, line := range lines {
		lines[i] = escape.Unprintable(line)
	}
	return strings.Join(lines, "\n")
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
// 0.250s" becomes "≤ 250 ms".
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
		return strings.TrimSuffix(n, digits) + format.Integer(v)
	})
}
