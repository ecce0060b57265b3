package nsqadmin

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"unicode/utf8"
)

const (
	// maxHexDump is the number of bytes of a binary body that a page shows.
	maxHexDump = 4 << 10
	// maxIndentDepth is the deepest JSON that a page indents. The size of indented JSON grows with
	// the square of its depth.
	maxIndentDepth = 16
)

// text returns the body without a last character that truncation has split, and reports whether the
// result is UTF-8.
func (p *peekedMessage) text() (body []byte, ok bool) {
	body = p.Body
	for i := 1; len(p.Body) < p.Size && i < utf8.UTFMax && i <= len(p.Body); i++ {
		if at := len(p.Body) - i; utf8.RuneStart(p.Body[at]) {
			if !utf8.FullRune(p.Body[at:]) {
				body = p.Body[:at]
			}
			break
		}
	}
	return body, utf8.Valid(body)
}

// display formats the body as indented JSON, text or a hex dump. shown is the number of bytes of the
// body that text represents.
func (p *peekedMessage) display() (form, text string, shown int) {
	body, ok := p.text()
	if !ok || bytes.IndexByte(body, 0) >= 0 {
		shown = min(len(p.Body), maxHexDump)
		return "hex", hex.Dump(p.Body[:shown]), shown
	}
	var indented bytes.Buffer
	if len(body) > 0 && (body[0] == '{' || body[0] == '[') && jsonDepth(body) <= maxIndentDepth && json.Indent(&indented, body, "", "  ") == nil {
		return "json", indented.String(), len(body)
	}
	return "text", string(body), len(body)
}

// jsonDepth returns the deepest nesting of arrays and objects in valid JSON.
func jsonDepth(text []byte) (deepest int) {
	depth, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '{' || c == '[':
			depth++
			deepest = max(deepest, depth)
		case c == '}' || c == ']':
			depth--
		}
	}
	return deepest
}
