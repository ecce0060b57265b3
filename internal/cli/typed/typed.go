package typed

import (
	"slices"
	"strings"
	"unicode"
)

// byteOrderMark is written at the start of a file by some editors.
const byteOrderMark = '\ufeff'

// Trim returns text without the spaces, line ends and byte-order marks around it.
func Trim(text string) string {
	return strings.TrimFunc(text, func(r rune) bool { return unicode.IsSpace(r) || r == byteOrderMark })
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
