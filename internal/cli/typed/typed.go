package typed

import (
	"slices"
	"strings"
	"unicode"
)

// Trim removes the white space around a value, and the byte-order mark of a file from which it was copied.
func Trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
}

// Unquote removes one pair of matching quotes around text. Tools such as docker run --env-file
// pass quotes as part of the value.
func Unquote(text string) string {
	if n := len(text); n >= 2 && (text[0] == '"' || text[0] == '\'') && text[n-1] == text[0] {
		return text[1 : n-1]
	}
	return text
}

// List splits text at commas, trims each element and omits empty ones.
func List(text string) []string {
	list := strings.Split(text, ",")
	for i := range list {
		list[i] = Trim(list[i])
	}
	return slices.DeleteFunc(list, func(element string) bool { return element == "" })
}
