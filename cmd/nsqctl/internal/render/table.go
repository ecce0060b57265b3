package render

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"charm.land/lipgloss/v2"
	"golang.org/x/term"

	"nsqraft/internal/cli/wrap"
	"nsqraft/internal/escape"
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
	Minor bool // omitted, from the right, while the table is wider than the terminal; -o wide keeps it
	Prose bool // plain cells are wrapped like Writer.Prose; for the last column only
	Cell  func(T) Cell
	Order func(a, b T) int // compares rows by this column; nil if it is not sortable
}

// A Writer writes human-readable output.
type Writer struct {
	Out            io.Writer
	Wide, Coloured bool
	Width          int // of the terminal, in columns; 0 for a file or a pipe
}

// Paint returns s in the style of tone, or unchanged if colours are disabled.
func (w *Writer) Paint(tone Tone, s string) string {
	if !w.Coloured || tone == Plain {
		return s
	}
	return tones[tone].Render(s)
}

// Line writes one formatted line, with control characters escaped.
func (w *Writer) Line(tone Tone, format string, args ...any) {
	fmt.Fprintln(w.Out, w.Paint(tone, escape.Unprintable(fmt.Sprintf(format, args...))))
}

// Prose is Line for sentences. In a terminal, it wraps text, and indents further lines by the length of
// prefix. A command between backticks stays on one line, so that it can be copied.
func (w *Writer) Prose(tone Tone, prefix, text string) {
	fmt.Fprintln(w.Out, w.wrap(tone, escape.Unprintable(prefix), escape.Unprintable(text)))
}

// wrap returns the painted lines of Prose. prefix and text are escaped.
func (w *Writer) wrap(tone Tone, prefix, text string) string {
	const fixedSpace = "\x00" // escaped text has none
	parts := strings.Split(text, "`")
	for i := 1; i < len(parts)-1; i += 2 {
		parts[i] = strings.ReplaceAll(parts[i], " ", fixedSpace)
	}

	lines := strings.Split(wrap.Line(prefix, strings.Join(parts, "`"), w.Width), "\n")
	for i, line := range lines { // a style would pad several lines to the same width
		lines[i] = w.Paint(tone, strings.ReplaceAll(line, fixedSpace, " "))
	}
	return strings.Join(lines, "\n")
}

// Blank writes an empty line.
func (w *Writer) Blank() { fmt.Fprintln(w.Out) }

const columnGap = "  "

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
			line[i].Text = escape.Unprintable(line[i].Text)
		}
		lines = append(lines, line)
	}

	widths := make([]int, len(shown))
	for _, line := range lines {
		for i, c := range line {
			widths[i] = max(widths[i], lipgloss.Width(c.Text))
		}
	}

	excess := -len(columnGap) - t.Width
	for _, width := range widths {
		excess += width + len(columnGap)
	}
	fitsTerminal := t.Width > 0 && !t.Wide
	for i := len(shown) - 1; i >= 0 && excess > 0 && fitsTerminal; i-- {
		if shown[i].Minor {
			excess -= widths[i] + len(columnGap)
			shown, widths = slices.Delete(shown, i, i+1), slices.Delete(widths, i, i+1)
			for j := range lines {
				lines[j] = slices.Delete(lines[j], i, i+1)
			}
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
			case shown[i].Prose && c.Tone == Plain:
				indent := strings.Repeat(" ", lipgloss.Width(b.String()))
				b.WriteString(t.wrap(Plain, indent, c.Text)[len(indent):])
			case i == len(line)-1:
				b.WriteString(word)
			default:
				b.WriteString(word + space)
			}
			if i < len(line)-1 {
				b.WriteString(columnGap)
			}
		}
		fmt.Fprintln(t.Out, strings.TrimRight(b.String(), " "))
	}
}

// IsTerminal reports whether stream, a reader or a writer, is a terminal.
func IsTerminal(stream any) bool {
	f, ok := stream.(interface{ Fd() uintptr })
	return ok && term.IsTerminal(int(f.Fd()))
}
