package report

import (
	"fmt"
	"html/template"
)

// A key is one legend entry: a symbol of the timeline and its meaning.
type key struct {
	Sign template.HTML
	Name string
}

// keyWidth is the width of a legend symbol, in pixels.
const keyWidth = 16

// legend returns the entries of the timeline's legend. led selects those for the leader lanes.
func legend(led bool) []key {
	var all []key
	add := func(name string, draw func(*drawing)) {
		var d drawing
		draw(&d)
		svg := fmt.Sprintf(`<svg class="key" viewBox="0 0 %d %d" aria-hidden="true">%s</svg>`, keyWidth, stripHeight, d.b.String())
		all = append(all, key{template.HTML(svg), name})
	}
	box := func(class string, y, height float64) func(*drawing) {
		return func(d *drawing) { d.rect(class, 0, y, keyWidth, height, "") }
	}

	if led {
		add("leader", box("reign", 0, stripHeight))
		add("candidate", box("candidate", stripHeight/2, stripHeight/2))
		add("no leader", box("void", 0, stripHeight))
	}

	for _, s := range []struct {
		state state
		name  string
	}{
		{fine, "ok"},
		{waiting, "waiting for a response"},
		{aged, "stale response (older than 1 s)"},
		{lacking, "response omits a live nsqd"},
		{failing, "failed"},
		{offline, "member down"},
	} {
		add(s.name, func(d *drawing) {
			d.path(classes[s.state], strips([]state{s.state}, 0, 0, keyWidth, stripHeight)[s.state])
		})
	}

	for _, c := range [][2]string{{"lookup", "lookups, p99"}, {"write", "writes, p99"}, {"pub", "published"}, {"fin", "received"}} {
		add(c[1], func(d *drawing) { d.path("curve "+c[0], fmt.Sprintf("M0 %dh%d", stripHeight/2, keyWidth)) })
	}
	add("fault active", box("band", 0, stripHeight))
	add("recovering", box("healing", 0, stripHeight))
	return all
}
