package render

import (
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"unicode"

	"charm.land/lipgloss/v2"
	"golang.org/x/term"
)

// A Tone is the meaning of a piece of text, which selects its colour and style.
type Tone int

// The tones of text.
const (
	Plain Tone = iota
	Good
	Warning
	Bad
	Faint
	Heading
)

var tones = [...]lipgloss.Style{
	Plain:   lipgloss.NewStyle(),
	Good:    lipgloss.NewStyle().Foreground(lipgloss.Green),
	Warning: lipgloss.NewStyle().Foreground(lipgloss.Yellow),
	Bad:     lipgloss.NewStyle().Foreground(lipgloss.Red).Bold(true),
	Faint:   lipgloss.NewStyle().Faint(true),
	Heading: lipgloss.NewStyle().Bold(true),
}

// A Cell is one value in a table.
type Cell struct {
	Text string
	Tone Tone
}

// A Column describes a column of a table whose rows have type T.
type Column[T any] struct {
	Name  string
	Right bool // right-aligned, for numbers
	Wide  bool // for -o wide only
	Cell  func(T) Cell
	Order func(a, b T) int // compares rows by this column; nil if it is not sortable
}

// A Writer writes human-readable output.
type Writer struct {
	Out            io.Writer
	Wide, Coloured bool
}

// Paint returns s in the style of tone, or unchanged if colours are disabled.
func (t *Writer) Paint(tone Tone, s string) string {
	if !t.Coloured || tone == Plain {
		return s
	}
	return tones[tone].Render(s)
}

// Line writes one formatted line, with control characters escaped.
func (t *Writer) Line(tone Tone, format string, args ...any) {
	fmt.Fprintln(t.Out, t.Paint(tone, Escape(fmt.Sprintf(format, args...))))
}

// Blank writes an empty line.
func (t *Writer) Blank() { fmt.Fprintln(t.Out) }

// Table writes a header line and rows in aligned columns.
func Table[T any](t *Writer, columns []Column[T], rows []T) {
	lines := [][]Cell{nil}
	var shown []Column[T]
	for _, c := range columns {
		if c.Wide && !t.Wide {
			continue
		}
		shown = append(shown, c)
		lines[0] = append(lines[0], Cell{Text: c.Name, Tone: Heading})
	}

	for _, row := range rows {
		line := make([]Cell, len(shown))
		for i, c := range shown {
			line[i] = c.Cell(row)
			line[i].Text = Escape(line[i].Text)
		}
		lines = append(lines, line)
	}

	widths := make([]int, len(shown))
	for _, line := range lines {
		for i, c := range line {
			widths[i] = max(widths[i], lipgloss.Width(c.Text))
		}
	}

	for _, line := range lines {
		var b strings.Builder
		for i, c := range line {
			space := strings.Repeat(" ", widths[i]-lipgloss.Width(c.Text))
			word := t.Paint(c.Tone, c.Text)
			switch {
			case shown[i].Right:
				b.WriteString(space + word)
			case i == len(line)-1:
				b.WriteString(word)
			default:
				b.WriteString(word + space)
			}
			if i < len(line)-1 {
				b.WriteString("  ")
			}
		}
		fmt.Fprintln(t.Out, strings.TrimRight(b.String(), " "))
	}
}

// Escape escapes the non-printable characters in s. Names from daemons and clients are
// untrusted, and could otherwise control the terminal or break a table.
func Escape(s string) string {
	s = strings.ToValidUTF8(s, "\ufffd")
	harmless := func(r rune) bool { return unicode.IsPrint(r) }
	if strings.IndexFunc(s, func(r rune) bool { return !harmless(r) }) < 0 {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if harmless(r) {
			b.WriteRune(r)
		} else {
			quoted := strconv.QuoteRune(r)
			b.WriteString(quoted[1 : len(quoted)-1])
		}
	}
	return b.String()
}

// IsTerminal reports whether stream, a reader or a writer, is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}
