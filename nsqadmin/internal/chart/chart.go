package chart

import (
	"fmt"
	"html/template"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/nsqadmin/internal/series"
)

// A Plot is a chart with its labels.
type Plot struct {
	Title    string
	Unit     string // "/s" or ""
	Class    string // colour: depth, pub, fin
	Now      string
	Top      string // the value at the upper edge
	From     time.Time
	To       time.Time
	Values   string // comma-separated, empty where unknown; for the script's hover readout
	SVG      template.HTML
	Nothing  bool // no point is known
	LongAgo  string
	Describe string // description for screen readers
}

const (
	plotWidth, plotHeight   = 600, 120
	sparkWidth, sparkHeight = 80, 20
	sparkPoints             = 40
)

// NewPlot draws points as an area chart that spans from and to. If the start of that span has
// no data, the chart starts later.
func NewPlot(title, unit, class string, points []series.Point, from, to time.Time) *Plot {
	const least = 30 * time.Second
	points = TrimLeadingUnknown(points)
	if n := len(points); n > 0 && to.Sub(points[n-1].At) < to.Sub(from)/10 {
		to = points[n-1].At // the newest sample is labelled "now"
	}
	if len(points) > 0 && points[0].At.After(from) && to.Sub(from) > least {
		from = points[0].At
		if earliest := to.Add(-least); from.After(earliest) {
			from = earliest
		}
	}

	p := &Plot{Title: title, Unit: unit, Class: class, From: from, To: to, LongAgo: "−" + format.Span(to.Sub(from).Round(time.Second))}
	top, known := maxValue(points)
	p.Nothing = !known
	p.Now = format.Unknown
	if n := len(points); n > 0 {
		p.Now = format.Rate(points[n-1].Value)
	}

	top = format.AxisTop(top)
	p.Top = format.Short(top)
	if top < 10 {
		p.Top = format.Rate(top)
	}
	p.Describe = fmt.Sprintf("%s over the last %s: now %s%s, at most %s%s",
		title, format.Span(to.Sub(from).Round(time.Second)), p.Now, unit, p.Top, unit)

	p.Values = values(points, from, to)
	line, area := paths(points, from, to, top, plotWidth, plotHeight)
	p.SVG = template.HTML(fmt.Sprintf(`<svg class="plot %s" viewBox="0 0 %d %d" preserveAspectRatio="none" aria-hidden="true">`+
		`<path class="grid" d="M0 1H%[2]dM0 %[4]dH%[2]dM0 %[5]dH%[2]d"/><path class="area" d="%[6]s"/><path class="line" d="%[7]s"/></svg>`,
		class, plotWidth, plotHeight, plotHeight/2, plotHeight-1, area, line))
	return p
}

// Sparkline draws points as a small chart without labels. class selects the colour. The result
// is empty for fewer than two points.
func Sparkline(class string, points []series.Point) template.HTML {
	points = TrimLeadingUnknown(points)
	if len(points) < 2 {
		return ""
	}
	from, to := points[0].At, points[len(points)-1].At
	points = downsample(points, sparkPoints)
	top, _ := maxValue(points)
	line, area := paths(points, from, to, max(top, 1e-9), sparkWidth, sparkHeight)
	return template.HTML(fmt.Sprintf(`<svg class="spark %s" viewBox="0 0 %d %d" preserveAspectRatio="none" aria-hidden="true">`+
		`<path class="area" d="%s"/><path class="line" d="%s"/></svg>`, class, sparkWidth, sparkHeight, area, line))
}

// paths returns a line through the known points and the area below it. Unknown
// points leave a gap.
func paths(points []series.Point, from, to time.Time, top float64, width, height int) (line, area string) {
	total := to.Sub(from)
	if total <= 0 || top <= 0 {
		return "", ""
	}

	var l, a strings.Builder
	inside := false
	var last float64
	shut := func() {
		if inside {
			fmt.Fprintf(&a, "L%s %dZ", coordinate(last), height)
		}
		inside = false
	}

	for _, p := range points {
		if math.IsNaN(p.Value) {
			shut()
			continue
		}
		x := float64(width) * float64(p.At.Sub(from)) / float64(total)
		// Leave a margin of one pixel above and below, or half of the line would be clipped.
		y := float64(height) - 1 - float64(height-2)*min(max(p.Value/top, 0), 1)

		command := "L"
		if !inside {
			command = "M"
			fmt.Fprintf(&a, "M%s %dL%s %s", coordinate(x), height, coordinate(x), coordinate(y))
		} else {
			fmt.Fprintf(&a, "L%s %s", coordinate(x), coordinate(y))
		}
		fmt.Fprintf(&l, "%s%s %s", command, coordinate(x), coordinate(y))
		inside = true
		last = x
	}

	shut()
	return l.String(), a.String()
}

func coordinate(v float64) string {
	return strconv.FormatFloat(math.Round(v*10)/10, 'f', -1, 64)
}

// values formats points as at most 300 comma-separated values, evenly spaced between from and
// to.
func values(points []series.Point, from, to time.Time) string {
	if len(points) == 0 || !to.After(from) {
		return ""
	}
	slots := 1
	if n := len(points); n > 1 && points[n-1].At.After(points[0].At) {
		slots = min(1+int(float64(n-1)*float64(to.Sub(from))/float64(points[n-1].At.Sub(points[0].At))+0.5), 300)
	}
	texts := make([]string, slots)
	for _, p := range points {
		i := int(float64(slots-1)*float64(p.At.Sub(from))/float64(to.Sub(from)) + 0.5)
		if i >= 0 && i < slots && !math.IsNaN(p.Value) {
			texts[i] = strconv.FormatFloat(p.Value, 'g', 6, 64)
		}
	}
	return strings.Join(texts, ",")
}

// downsample downsamples points to at most n. Each result is the maximum of the points that it
// replaces, because users look for peaks.
func downsample(points []series.Point, n int) []series.Point {
	if len(points) <= n {
		return points
	}
	out := make([]series.Point, 0, n)
	for i := range n {
		part := points[i*len(points)/n : (i+1)*len(points)/n]
		top := part[len(part)-1]
		top.Value = math.NaN()
		for _, p := range part {
			if !math.IsNaN(p.Value) && !(p.Value <= top.Value) {
				top.Value = p.Value
			}
		}
		out = append(out, top)
	}
	out[0].At = points[0].At
	return out
}

// TrimLeadingUnknown returns points without the leading points of unknown value.
func TrimLeadingUnknown(points []series.Point) []series.Point {
	for i, p := range points {
		if !math.IsNaN(p.Value) {
			return points[i:]
		}
	}
	return nil
}

func maxValue(points []series.Point) (top float64, known bool) {
	for _, p := range points {
		if !math.IsNaN(p.Value) {
			top = max(top, p.Value)
			known = true
		}
	}
	return top, known
}

// A Lane shows when one member was the leader.
type Lane struct {
	Node  string // "" for the lane of the time without a leader
	Now   bool   // it is the current leader
	Share string // of the span: "42 %"
	SVG   template.HTML
}

// Lanes draws a lane for each of nodes and for every other leader in periods. If there was a
// time without a leader, it adds a final lane for that.
func Lanes(periods []series.LeaderPeriod, nodes []string, from, to time.Time) []Lane {
	nodes = slices.Clone(nodes)
	for _, r := range periods {
		if !slices.Contains(nodes, r.Node) {
			nodes = append(nodes, r.Node)
		}
	}
	slices.Sort(nodes)
	if len(nodes) > 0 && nodes[0] == "" {
		nodes = append(nodes[1:], "") // last
	}

	total := float64(to.Sub(from))
	out := make([]Lane, 0, len(nodes))
	for _, node := range nodes {
		l := Lane{Node: node}
		var led time.Duration
		var b strings.Builder
		fmt.Fprintf(&b, `<svg class="lane" viewBox="0 0 %d 14" preserveAspectRatio="none" aria-hidden="true">`+
			`<rect class="bed" width="%[1]d" height="14"/>`, plotWidth)

		for _, r := range periods {
			if r.Node != node {
				continue
			}

			begin, end := r.From, r.To
			if end.IsZero() {
				end = to
			}
			if begin.Before(from) {
				begin = from
			}
			if !end.After(begin) {
				continue
			}

			led += end.Sub(begin)
			x := plotWidth * float64(begin.Sub(from)) / total
			// Elections are short. A minimum width keeps them visible.
			width := max(plotWidth*float64(end.Sub(begin))/total, 1.5)
			fmt.Fprintf(&b, `<rect class="%s" x="%s" width="%s" height="14"><title>%s</title></rect>`,
				periodClass(node), coordinate(x), coordinate(width), template.HTMLEscapeString(periodText(r, to)))
		}

		b.WriteString("</svg>")
		l.Share = strconv.Itoa(int(math.Round(100*float64(led)/total))) + " %"
		l.SVG = template.HTML(b.String())
		out = append(out, l)
	}
	return out
}

func periodClass(node string) string {
	if node == "" {
		return "void"
	}
	return "reign"
}

func periodText(r series.LeaderPeriod, now time.Time) string {
	end, until := r.To, ""
	if end.IsZero() {
		end, until = now, ", until now"
	} else {
		until = ", until " + format.Span(now.Sub(end)) + " ago"
	}
	if r.Node == "" {
		return "no leader for " + format.Span(end.Sub(r.From)) + until
	}
	return fmt.Sprintf("%s led term %d for %s%s", r.Node, r.Term, format.Span(end.Sub(r.From)), until)
}

// StackedBar draws parts as one stacked bar. classes gives the colour of each part.
func StackedBar(parts []int64, classes ...string) template.HTML {
	var total int64
	for _, p := range parts {
		total += p
	}
	if total <= 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString(`<svg class="shares" viewBox="0 0 100 8" preserveAspectRatio="none" aria-hidden="true">`)
	x := 0.0
	for i, p := range parts {
		width := 100 * float64(p) / float64(total)
		fmt.Fprintf(&b, `<rect class="%s" x="%s" width="%s" height="8"/>`, classes[i], coordinate(x), coordinate(width))
		x += width
	}
	b.WriteString("</svg>")
	return template.HTML(b.String())
}
