package format

import (
	"strings"
	"unicode"
)

// ShellQuote quotes text for a POSIX shell.
func ShellQuote(text string) string {
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// Word quotes s, if necessary, so that a shell reads it as a single word.
func Word(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_=./:,@%+", r)
	}) {
		return s
	}
	return ShellQuote(s)
}
