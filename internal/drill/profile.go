package drill

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// Profiles lists the valid profile names.
var Profiles = []string{"smoke", "standard", "copies", "long"}

// smoke lists the drills that run on every change. They take at most a minute, including
// setup.
var smoke = []string{
	"leader-kill", "leader-pause", "leader-isolated", "rolling-restart", "wiped-node", "replace-all",
	"lost-majority", "rebuilt", "deleted-topics", "nsqd-crash", "kill-all",
}

// A plan is the sequence of drills in a run. next returns nil after the last one.
type plan struct {
	next    func() *Drill
	skipped map[string]string // reason for each skipped drill, by name
}

// newPlan returns the plan for o: the named drills or those of the profile, repeated o.Times
// times. missing returns the reason to skip a drill, or "" to run it.
func newPlan(o Options, rng *rand.Rand, missing func(*Drill) string) (*plan, error) {
	drills, err := chosen(o)
	if err != nil {
		return nil, err
	}

	p := &plan{skipped: map[string]string{}}
	drills = slices.DeleteFunc(drills, func(d *Drill) bool {
		why := missing(d)
		if why != "" {
			p.skipped[d.Name] = why
		}
		return why != ""
	})
	if len(drills) == 0 && !o.Watch {
		return nil, fmt.Errorf("none of the drills can run in this environment: %s", p.why())
	}

	if len(o.Drills) == 0 && o.Profile == "long" {
		until := time.Now().Add(o.Duration)
		p.next = func() *Drill {
			if !time.Now().Before(until) {
				return nil
			}
			return drills[rng.IntN(len(drills))]
		}
		return p, nil
	}

	queue := slices.Repeat(drills, max(1, o.Times))
	p.next = func() *Drill {
		if len(queue) == 0 {
			return nil
		}
		d := queue[0]
		queue = queue[1:]
		return d
	}
	return p, nil
}

// NeedCopies reports whether o selects a message replication drill. If so, all nsqds must run
// with replication; see Options.Copies.
func (o Options) NeedCopies() bool {
	drills, _ := chosen(o) // Run returns the error
	return slices.ContainsFunc(drills, func(d *Drill) bool { return d.Copies })
}

// chosen returns the drills that o selects.
func chosen(o Options) ([]*Drill, error) {
	wanted := o.Drills
	switch {
	case len(wanted) > 0:
	case o.Profile == "smoke":
		wanted = smoke
	case o.Profile == "standard" || o.Profile == "long" || o.Profile == "copies":
		return slices.DeleteFunc(slices.Clone(Catalogue), func(d *Drill) bool { return d.Copies != (o.Profile == "copies") }), nil
	default:
		return nil, fmt.Errorf("unknown profile %q; --profile must be one of %s", o.Profile, strings.Join(Profiles, ", "))
	}
	var drills []*Drill
	for _, name := range wanted {
		d := Named(name)
		if d == nil {
			return nil, Unknown(name)
		}
		drills = append(drills, d)
	}
	return drills, nil
}

func (p *plan) why() string {
	var all []string
	for name, why := range p.skipped {
		all = append(all, name+" ("+why+")")
	}
	slices.Sort(all)
	return strings.Join(all, ", ")
}
