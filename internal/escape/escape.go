// Package escape makes arbitrary text safe to show in a terminal or a log, and to use in a shell command.
package escape

import (
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Unprintable returns s with its non-printable characters and invalid bytes escaped in Go syntax, such as \n
// and \x1b. Untrusted text could otherwise control a terminal, break a table or forge a log line.
func Unprintable(s string) string {
	var b strings.Builder
	for {
		i := strings.IndexFunc(s, func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) })
		if i < 0 {
			return b.String() + s
		}
		_, size := utf8.DecodeRuneInString(s[i:])
		quoted := strconv.Quote(s[i : i+size])
		b.WriteString(s[:i])
		b.WriteString(quoted[1 : len(quoted)-1])
		s = s[i+size:]
	}
}

// Shell returns s in quotes, so that a POSIX shell reads it as a single word.
func Shell(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }

// ShellWord is like Shell, but returns s unchanged if it needs no quotes as an argument of a command.
func ShellWord(s string) string {
	special := func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_=./:,@%+", r)
	}
	if s == "" || strings.ContainsFunc(s, special) {
		return Shell(s)
	}
	return s
}
