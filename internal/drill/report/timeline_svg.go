package report

import (
	"fmt"
	"html/template"
	"math"
	"strconv"
	"strings"
)

// A drawing builds an SVG image and escapes all text in it. Colours come from the classes of
// the page's stylesheet.
type drawing struct{ b strings.Builder }

func (d *drawing) printf(format string, args ...any) { fmt.Fprintf(&d.b, format, args...) }

// coordinate formats v, rounded to a tenth of a pixel.
func coordinate(v float64) string {
	return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64)
}

// rect draws a rectangle. A non-empty title becomes its tooltip.
func (d *drawing) rect(class string, x, y, width, height float64, title string) {
	d.printf(`<rect class="%s" x="%s" y="%s" width="%s" height="%s"`,
		class, coordinate(x), coordinate(y), coordinate(width), coordinate(height))
	if title == "" {
		d.printf("/>")
		return
	}
	d.printf("><title>%s</title></rect>", template.HTMLEscapeString(title))
}

// text writes s; anchor is start, middle or end.
func (d *drawing) text(class, anchor string, x, y float64, s string) {
	d.printf(`<text class="%s" text-anchor="%s" x="%s" y="%s">%s</text>`,
		class, anchor, coordinate(x), coordinate(y), template.HTMLEscapeString(s))
}

// path draws the SVG path shape, unless it is empty.
func (d *drawing) path(class, shape string) {
	if shape != "" {
		d.printf(`<path class="%s" d="%s"/>`, class, shape)
	}
}

// svg returns the finished image. label is its description for screen readers.
func (d *drawing) svg(width, height float64, label string) template.HTML {
	return template.HTML(fmt.Sprintf(`<svg class="timeline" viewBox="0 0 %s %s" role="img" aria-label="%s">%s</svg>`,
		coordinate(width), coordinate(height), template.HTMLEscapeString(label), d.b.String()))
}

// runs calls f for each maximal run all[from:to] of equal values.
func runs[T comparable](all []T, f func(from, to int, value T)) {
	for from := 0; from < len(all); {
		to := from + 1
		for to < len(all) && all[to] == all[from] {
			to++
		}
		f(from, to, all[from])
		from = to
	}
}

// minWidth is the minimum width, in pixels, that keeps a very short event visible.
const minWidth = 1.6

// A part is a vertical section of a strip, in fractions of its height from the top.
type part struct{ from, height float64 }

// forms gives each state a shape that can be recognized without colour: worse states are
// taller. A member that is down is hollow, and an omitted nsqd leaves a gap.
var forms = map[state][]part{
	waiting: {{0.75, 0.25}},
	fine:    {{0.5, 0.5}},
	aged:    {{0.25, 0.75}},
	lacking: {{0, 0.375}, {0.625, 0.375}},
	offline: {{0, 1.0 / 6}, {5.0 / 6, 1.0 / 6}},
	failing: {{0, 1}},
}

// strips returns an SVG path for each state except silent, which draws the state's form in
// every column that has it.
func strips(all []state, x, y, width, height float64) map[state]string {
	shapes := make(map[state]*strings.Builder)
	step := width / float64(len(all))
	runs(all, func(from, to int, s state) {
		if s == silent {
			return
		}
		b := shapes[s]
		if b == nil {
			b = new(strings.Builder)
			shapes[s] = b
		}

		w := step * float64(to-from)
		if s != fine {
			w = max(w, minWidth)
		}
		left := min(x+step*float64(from), x+width-w)
		for _, p := range forms[s] {
			fmt.Fprintf(b, "M%s %sh%sv%sh-%[3]sz",
				coordinate(left), coordinate(y+p.from*height), coordinate(w), coordinate(p.height*height))
		}
	})

	out := make(map[state]string, len(shapes))
	for s, b := range shapes {
		out[s] = b.String()
	}
	return out
}

// curve returns an SVG path through points, which are spaced evenly over the width. scale
// converts a value to a fraction of the height. A value of 0 leaves a gap, and a single point
// between two gaps is drawn as a dash.
func curve(points []float64, x, y, width, height float64, scale func(float64) float64) string {
	var b strings.Builder
	step := width / float64(len(points))
	inside := false
	for i, v := range points {
		if v == 0 {
			inside = false
			continue
		}
		px, py := coordinate(x+step*(float64(i)+0.5)), coordinate(y+height*(1-scale(v)))
		switch {
		case inside:
			fmt.Fprintf(&b, "L%s %s", px, py)
		case i+1 == len(points) || points[i+1] == 0:
			fmt.Fprintf(&b, "M%s %sh%s", px, py, coordinate(max(step/2, 1)))
		default:
			fmt.Fprintf(&b, "M%s %s", px, py)
		}
		inside = true
	}
	return b.String()
}

// logarithmic maps the range from 0.1 ms to 10 s onto 0 to 1, logarithmically.
func logarithmic(seconds float64) float64 {
	return min(max((math.Log10(seconds)+4)/5, 0), 1)
}

// linear returns a scale that maps the range from 0 to top onto 0 to 1.
func linear(top float64) func(float64) float64 {
	return func(v float64) float64 { return min(max(v/top, 0), 1) }
}
