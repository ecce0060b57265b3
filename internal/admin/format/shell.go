package format

import "nsqraft/internal/escape"

// ShellQuote is escape.Shell.
func ShellQuote(s string) string { return escape.Shell(s) }

// Word is escape.ShellWord.
func Word(s string) string { return escape.ShellWord(s) }
