package main

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
)

// tolerance is the largest loss against the baseline that is not listed.
const tolerance = 0.05

// A change compares one figure of nsqraft with that of the earlier release in -baseline.
type change struct {
	Group   string `json:"group"`
	Trial   string `json:"trial"`
	What    string `json:"what"`
	Smaller bool   `json:"smaller,omitempty"` // the smaller number is the better one
	Error   string `json:"error,omitempty"`   // why the baseline has no result

	// The results of each round, and their formatted medians.
	Now        rates  `json:"now,omitempty"`
	Before     rates  `json:"before,omitempty"`
	NowText    string `json:"now_text,omitempty"`
	BeforeText string `json:"before_text,omitempty"`
}

// change compares the rounds of f.
func (f figure) change(group, trial string, now, before rates) change {
	if f.summed {
		now, before = rates{now.sum()}, rates{before.sum()}
	}
	show := f.show
	if show == nil {
		show = rates.String
	}
	return change{Group: group, Trial: trial, What: f.what, Smaller: f.smaller, Now: now, Before: before, NowText: show(now), BeforeText: show(before)}
}

// losses returns the share of the baseline's result that each round lost. A gain is negative, and a
// cost that was zero before is an infinite loss.
func (c change) losses() rates {
	losses := make(rates, len(c.Now))
	for i, now := range c.Now {
		worsening := c.Before[i] - now
		if c.Smaller {
			worsening = -worsening
		}
		if worsening != 0 {
			losses[i] = worsening / max(c.Before[i], -c.Before[i])
		}
	}
	return losses
}

// lost reports whether the median loss exceeds the tolerance.
func (c change) lost() bool { return c.losses().median() > tolerance }

// cells returns the columns of c in changeTable.
func (c change) cells() []string {
	if c.Error != "" {
		return []string{c.Group, c.What, "", notMeasured + ": " + strings.ReplaceAll(c.Error, "\n", " "), "", "", ""}
	}
	losses, beyond := c.losses(), 0
	for _, loss := range losses {
		if loss > tolerance {
			beyond++
		}
	}
	spread := ""
	if len(losses) > 1 {
		spread = fmt.Sprintf("%+.1f to %+.1f %%", 100*slices.Min(losses), 100*slices.Max(losses))
	}
	return []string{c.Group, c.What, c.NowText, c.BeforeText, fmt.Sprintf("%+.1f %%", 100*losses.median()), spread, fmt.Sprintf("%d of %d", beyond, len(losses))}
}

// compare appends c to the report and prints it to stderr.
func (r *report) compare(c change) {
	r.Changes = append(r.Changes, c)
	fmt.Fprintf(os.Stderr, "  baseline: %s\n", strings.Join(nonEmpty(c.cells()[1:]...), " | "))
}

// suspects returns the names of the trials with a loss or without a baseline result, by group.
func (r *report) suspects() map[string][]string {
	trials := make(map[string][]string)
	for _, c := range r.Changes {
		if c.lost() || c.Error != "" {
			trials[c.Group] = append(trials[c.Group], c.Trial)
		}
	}
	return trials
}

// baselineMarkdown lists the losses, largest first, and then all other figures.
func (r *report) baselineMarkdown() string {
	var lost, missing, others []change
	for _, c := range r.Changes {
		switch {
		case c.Error != "":
			missing = append(missing, c)
		case c.lost():
			lost = append(lost, c)
		default:
			others = append(others, c)
		}
	}
	slices.SortStableFunc(lost, func(a, b change) int { return cmp.Compare(b.losses().median(), a.losses().median()) })
	text := fmt.Sprintf("\n## Losses of more than %g %% against %s\n\n", 100*tolerance, r.Baseline)
	text += fmt.Sprintf("%d of %d figures lost. A loss is the median of the rounds, and a gain is negative.\n", len(lost), len(lost)+len(others))
	text += changeTable(append(lost, missing...))
	return text + "\n## Other figures against the baseline\n" + changeTable(others)
}

func changeTable(changes []change) string {
	if len(changes) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n| Group | Figure | nsqraft | Baseline | Loss | Range | Rounds that lost |\n|---|---|---|---|---|---|---|\n")
	for _, c := range changes {
		fmt.Fprintf(&b, "| %s |\n", strings.Join(c.cells(), " | "))
	}
	return b.String()
}
