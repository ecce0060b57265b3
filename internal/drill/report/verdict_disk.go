package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/drill/history"
)

// An adjustedBound is a drill's bound on its write outage or recovery, raised for a slow disk. Times are
// in seconds.
type adjustedBound struct {
	drill                 string
	usual, raised, actual float64
}

// slowDiskText names a slow disk and the bounds that it has raised. These are the bounds that the drills
// needed, or else the shortest one. It returns "" if no bound was raised.
func slowDiskText(r *Report, j *JSON) string {
	h := &r.Run.Header
	var all []adjustedBound
	for _, d := range j.Drills {
		usual, _ := history.BoundOf(d.Name)
		raised, _ := h.BoundOf(d.Name)
		switch {
		case h.Against == "stock": // it has no bounds
		case raised.WriteGap > usual.WriteGap:
			all = append(all, adjustedBound{d.Name, sec(usual.WriteGap), sec(raised.WriteGap), d.WriteGap.Max})
		case raised.Recovery > usual.Recovery:
			all = append(all, adjustedBound{d.Name, sec(usual.Recovery), sec(raised.Recovery), d.Recovery.Max})
		}
	}
	if len(all) == 0 {
		return ""
	}

	named := slices.DeleteFunc(slices.Clone(all), func(b adjustedBound) bool { return b.actual <= b.usual })
	if len(named) == 0 {
		named = append(named, slices.MinFunc(all, func(a, b adjustedBound) int { return cmp.Compare(a.usual, b.usual) }))
	}
	var phrases []string
	for _, b := range named {
		phrases = append(phrases, fmt.Sprintf("%s instead of %s for %s", short(b.raised), short(b.usual), oneLine(b.drill)))
	}
	return fmt.Sprintf("The disk of %s takes %s for an fsync, so the bounds include the necessary fsyncs: %s.",
		oneLine(h.Disk), short(sec(h.Fsync)), strings.Join(phrases, ", "))
}
