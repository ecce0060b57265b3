package web

import (
	"bytes"
	"encoding/hex"
	"encoding/json"

	"nsqraft/nsqadmin/internal/backend"
)

const (
	// maxHexDump is the number of bytes of a binary body that a page shows.
	maxHexDump = 4 << 10
	// maxIndentDepth is the deepest JSON that a page indents. The size of indented JSON grows with
	// the square of its depth.
	maxIndentDepth = 16
)

// formatBody formats the body as indented JSON, text or a hex dump. shown is the number of bytes of the
// body that text represents.
func formatBody(p *backend.PeekedMessage) (form, text string, shown int) {
	body, ok := p.UTF8()
	if !ok || bytes.IndexByte(body, 0) >= 0 {
		shown = min(len(p.Body), maxHexDump)
		return "hex", hex.Dump(p.Body[:shown]), shown
	}
	var indented bytes.Buffer
	likeJSON := len(body) > 0 && (body[0] == '{' || body[0] == '[')
	if likeJSON && jsonDepth(body) <= maxIndentDepth && json.Indent(&indented, body, "", "  ") == nil {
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
