package report

import (
	"maps"
	"slices"
	"strings"

	"nsqraft/internal/drill/history"
)

// drillResults returns a row for each drill, sorted by name, with the skipped drills last. A row
// names the drill's most severe failure, or else gives its write outage.
func (r *Report) drillResults() (rows []resultRow) {
	results := make(map[string]resultRow)
	for _, d := range r.document().Drills {
		results[d.Name] = resultRow{string(history.Holds), oneLine(d.Name), r.outageText(d)}
	}
	fail := func(drill string, status history.Status, text string) {
		if drill != "" && severity(status) > severity(history.Status(results[drill].status)) {
			results[drill] = resultRow{string(status), oneLine(drill), text}
		}
	}

	for _, failure := range r.Run.Header.Failed {
		drill, _, _ := strings.Cut(failure, ":")
		fail(drill, history.Inconclusive, "did not complete")
	}
	for _, f := range r.Run.Faults {
		if f.Healed == 0 {
			fail(f.Drill, history.Inconclusive, "did not complete")
		}
	}
	for _, c := range r.Claims {
		if severity(c.Status) < severity(history.Inconclusive) {
			continue
		}
		fail(drillOf(r.Run, c), c.Status, oneLine(c.ID))
		for i := range c.Violations {
			fail(drillOf(r.Run, history.Claim{ID: c.ID, Violations: c.Violations[i:]}), c.Status, oneLine(c.ID))
		}
		if c.Unlisted > 0 && drillOf(r.Run, history.Claim{ID: c.ID}) == "" {
			for drill := range results {
				fail(drill, history.Inconclusive, "possibly "+oneLine(c.ID))
			}
		}
		for _, drill := range c.Starved {
			fail(drill, history.Inconclusive, oneLine(c.ID))
		}
	}

	for _, drill := range slices.Sorted(maps.Keys(results)) {
		rows = append(rows, results[drill])
	}
	for _, skipped := range pairs(r.Run.Header.Skipped) {
		rows = append(rows, resultRow{"skipped", skipped.Name, skipped.Value})
	}
	return rows
}

// outageText returns the longest write outage or recovery time of a drill that passed, with its bound.
func (r *Report) outageText(d Drill) string {
	id, text := "drill/"+d.Name+"/writes", "write outage "+short(d.WriteGap.Max)
	if b, _ := history.BoundOf(d.Name); b.Recovery > 0 {
		id, text = "drill/"+d.Name+"/recovery", "writes resumed in "+short(d.Recovery.Max)
	}
	i := slices.IndexFunc(r.Claims, func(c history.Claim) bool { return c.ID == id && c.Bound != "" })
	if i < 0 {
		return text
	}
	if r.Claims[i].Narrow || len(r.Claims[i].Starved) > 0 {
		text = "bound met when repeated"
	}
	return text + " (" + formatMeasurement(r.Claims[i].Bound) + ")"
}
