// Package wrap fits text to the width of a terminal. Text for a file or a pipe keeps its lines, so
// that it can be searched.
package wrap

import (
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// narrowIndent is the indentation after a prefix that fills most of the line.
const narrowIndent = 2

// Width returns the current number of columns of w, or 0 if w is not a terminal of a known size.
func Width(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	width, _, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return 0
	}
	return width
}

// Line returns prefix followed by text, in lines of at most width characters. Further lines are
// indented by the length of prefix, unless that would leave less than a third of the width. A line breaks
// only at a space, so that addresses and flags stay whole even if they exceed the width. Width 0 means no limit.
func Line(prefix, text string, width int) string {
	if width == 0 {
		return prefix + text
	}

	var out strings.Builder
	out.WriteString(prefix)
	indent := utf8.RuneCountInString(prefix)
	column := indent
	narrow := indent > narrowIndent && 3*(width-indent) < width
	if narrow {
		indent = narrowIndent
	}

	for i, word := range strings.Split(text, " ") {
		length := utf8.RuneCountInString(word)
		switch {
		case i == 0 && (!narrow || column+length <= width):
		case column+1+length > width:
			out.WriteString("\n" + strings.Repeat(" ", indent))
			column = indent
		default:
			out.WriteString(" ")
			column++
		}
		out.WriteString(word)
		column += length
	}
	return out.String()
}
