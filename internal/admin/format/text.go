package format

import (
	"fmt"
	"strings"
)

// Count formats a number with its noun: "1 nsqd", "2,500 nsqds", "2 policies".
func Count[T int | int64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	if stem, found := strings.CutSuffix(noun, "y"); found && strings.TrimRight(stem, "aeiou") == stem {
		noun = stem + "ie"
	}
	return Integer(n) + " " + noun + "s"
}

// Verb returns the verb form that agrees with n: one if n is 1, and more otherwise.
func Verb[T int | int64](n T, one, more string) string {
	if n == 1 {
		return one
	}
	return more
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
func FullList(names []string) string {
	if n := len(names); n > 1 {
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
	return strings.Join(names, "")
}

// OrDash returns s, or "-" if s is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}
