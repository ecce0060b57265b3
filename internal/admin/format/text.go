package format

import (
	"fmt"
	"strings"

	"github.com/dustin/go-humanize/english"
)

// Count formats a number with its noun: "1 nsqd", "2,500 nsqds", "2 policies".
func Count[T int | int64](n T, noun string) string {
	return Integer(n) + " " + Verb(n, noun, "")
}

// Verb returns the form of a word that agrees with n: one if n is 1, and more otherwise. An empty more
// stands for the regular plural of the noun one.
func Verb[T int | int64](n T, one, more string) string {
	return english.PluralWord(int(min(n, 2)), one, more)
}

// List joins names for a sentence, at most three of them: "a, b, c and 4 more".
func List(names []string) string {
	const most = 3
	if len(names) > most {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
	}
	return FullList(names)
}

// FullList is like List, but omits no name.
func FullList(names []string) string { return english.WordSeries(names, "and") }

// OrDash returns s, or "-" if s is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// FileName replaces the characters of name that are unsafe in a file name with '_'.
func FileName(name string) string {
	return strings.Map(func(r rune) rune {
		letter := (r >= 'a' && r <= 'z') || (r >= 'A' && r <= 'Z')
		digit := r >= '0' && r <= '9'
		if letter || digit || strings.ContainsRune(".-_", r) {
			return r
		}
		return '_'
	}, name)
}
