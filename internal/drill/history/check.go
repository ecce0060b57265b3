package history

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Limits bounds the time and memory of Check. Zero values mean the defaults.
type Limits struct {
	Time   time.Duration // for each Porcupine search; default 60 s
	Total  time.Duration // for all searches together; default 10 min
	Memory int64         // approximate limit for Porcupine, in bytes; default 1 GiB
	Dir    string        // directory for Porcupine's visualizations; "": none are written
}

func (l Limits) withDefaults() Limits {
	l.Time = cmp.Or(l.Time, time.Minute)
	l.Total = cmp.Or(l.Total, 10*time.Minute)
	l.Memory = cmp.Or(l.Memory, 1<<30)
	return l
}

// Check evaluates every invariant for run and returns the results in a fixed order. The
// checkers are in the check_*.go files.
func Check(run *Run, l Limits) []Claim { return CheckContext(context.Background(), run, l) }

// CheckContext is like Check, but stops the linearizability searches when ctx is done. The
// invariants with an unfinished search are then inconclusive.
func CheckContext(ctx context.Context, run *Run, l Limits) []Claim {
	e := newEvidence(run, l.withDefaults())
	checkers := []func(*evidence) []*finding{
		checkRecord,
		checkRegistry,
		checkRealTopics,
		func(e *evidence) []*finding { return checkLinear(ctx, e) },
		checkReads,
		checkAge,
		checkOverlay,
		checkFences,
		checkDelayedWrites,
		checkAvailable,
		checkRegistrations,
		checkDeadline,
		checkCluster,
		checkMembers,
		checkExits,
		checkMessages,
		checkPublishing,
		checkRefusals,
		checkProbes,
		checkBounds,
	}

	saturation := e.overloadedLive()
	var claims []Claim
	for _, check := range checkers {
		start := time.Now()
		found := check(e)
		took := time.Since(start).Seconds() / float64(max(1, len(found)))
		for _, f := range found {
			if len(e.customs) > 0 {
				f.limitToSafety()
			}
			if saturation != nil {
				f.attributeTo(saturation)
			}
			c := f.claim()
			c.Took = took
			claims = append(claims, c)
		}
	}
	return claims
}

// maxViolations is the maximum number of violations that a Claim lists.
const maxViolations = 20

// A finding accumulates a checker's observations for one invariant. Its claim method turns them
// into a Claim.
type finding struct {
	Claim
	violations int      // number of failures, including missed bounds
	missed     int      // number of violations that a slow machine can explain
	late       []string // their texts, which the Claim lists after the others
	required   bool     // a violation that is not a missed bound makes the invariant Violated
	seen       int      // number of observations that could have revealed a violation
	doubt      string   // reason for an inconclusive result despite the observations; "": none
	untested   string   // reason why the invariant could not be tested

	starved     int    // number of missed bounds that starvation explains; violations excludes them
	starvedText string // describes the first of them
}

// newFinding returns the finding of a safety invariant or, if safety is false, of a bound whose
// failure is Missed.
func newFinding(id string, safety bool, title string) *finding {
	return &finding{Claim: Claim{ID: id, Title: title, Safety: safety}, required: safety}
}

// newAvailabilityFinding returns the finding of an invariant whose failure is Violated, although
// no data is lost or wrong.
func newAvailabilityFinding(id, title string) *finding {
	return &finding{Claim: Claim{ID: id, Title: title}, required: true}
}

// violate records a violation. The report package parses the text to find related calls: "at"
// or "since" before a time, "fault N", "session N" and ConsistentLookupTerm.
func (f *finding) violate(format string, args ...any) {
	f.violations++
	if len(f.Violations) < maxViolations {
		f.Violations = append(f.Violations, fmt.Sprintf(format, args...))
	}
}

// exceed records that a time bound was exceeded. If slow is true, a slow machine can explain
// this, and exceed is like miss. Otherwise it records a violation, whatever s is.
func (f *finding) exceed(slow bool, s *starvation, format string, args ...any) {
	if slow {
		f.miss(s, format, args...)
	} else {
		f.violate(format, args...)
	}
}

// miss records a missed time bound. It makes the invariant Missed, or Inconclusive if the
// starvation s explains it. s may be nil.
func (f *finding) miss(s *starvation, format string, args ...any) {
	if s != nil && s.drill != "" {
		if f.starved == 0 {
			f.starvedText = fmt.Sprintf("%s (%s)", s, fmt.Sprintf(format, args...))
		}
		f.starved++
		if !slices.Contains(f.Starved, s.drill) {
			f.Starved = append(f.Starved, s.drill)
		}
		return
	}

	f.violations++
	f.missed++
	if f.missed <= maxViolations {
		f.late = append(f.late, fmt.Sprintf(format, args...))
	}
}

func (f *finding) markInconclusive(format string, args ...any) {
	if f.doubt == "" {
		f.doubt = fmt.Sprintf(format, args...)
	}
}

// onlyMeasure marks f as not tested for the given reason, and discards its violations.
func (f *finding) onlyMeasure(why string) {
	f.untested = why
	f.violations = 0
	f.missed = 0
	f.Violations = nil
	f.late = nil
	f.Narrow = false
	f.starved, f.Starved = 0, nil
}

// setEvidence sets the evidence, which describes the observations that were checked.
func (f *finding) setEvidence(format string, args ...any) { f.Evidence = fmt.Sprintf(format, args...) }

// claim determines the status and returns the Claim. A violation takes precedence over any
// reason for an inconclusive result. A missed bound does so only if safety is not in doubt.
func (f *finding) claim() Claim {
	c := f.Claim
	c.Violations = append(c.Violations, f.late[:min(len(f.late), maxViolations-len(c.Violations))]...)

	switch {
	case f.violations > f.missed && f.required:
		c.Status = Violated
	case f.violations > 0 && (!f.Safety || f.doubt == ""):
		c.Status = Missed
	case f.untested != "":
		c.Status, c.Evidence = NotTested, f.untested
	case f.doubt != "":
		c.Status, c.Starved = Inconclusive, nil
	case f.starved > 0:
		c.Status = Inconclusive
		f.doubt = fmt.Sprintf("missed %s on a busy machine: %s", numbered(f.starved, "time"), f.starvedText)
	case f.seen == 0:
		c.Status = Inconclusive
		f.doubt = "the history contains nothing to check"
	default:
		c.Status = Holds
	}

	if c.Status == Inconclusive {
		if c.Evidence != "" {
			c.Evidence += "; "
		}
		c.Evidence += "inconclusive: " + f.doubt
	}
	if c.Status == Missed && c.Safety {
		c.Evidence += "; changes were late, but none was found to be lost or wrong"
	}
	if f.violations > maxViolations {
		c.Unlisted = f.violations - maxViolations
		c.Evidence += fmt.Sprintf("; %d violations, of which the first %d are listed", f.violations, maxViolations)
	}
	return c
}

// checkRecord checks the validity of the run: the history is complete, every drill completed,
// and every fault had an effect and healed.
func checkRecord(e *evidence) []*finding {
	whole := newFinding("record/complete", true, "The recorded history is complete.")
	whole.seen = len(e.run.Ops)
	whole.setEvidence("%d ops, %d samples, %s", len(e.run.Ops), len(e.run.Samples), numbered(len(e.run.Faults), "fault"))
	if n := e.run.Header.Dropped; n > 0 {
		whole.markInconclusive("%d operations exceeded the recording limit and were dropped", n)
	}
	busy := make(map[int]*Op)
	for i := range e.run.Ops {
		op := &e.run.Ops[i]
		if op.Return < op.Call {
			whole.violate("invalid history: client %d: %s returned before it was called", op.Client, op)
		}
		if last := busy[op.Client]; last != nil && op.Client != 0 && op.Call < last.Return {
			whole.violate("invalid history: client %d made two calls at a time: %s and %s", op.Client, last, op)
		}
		busy[op.Client] = op
	}

	effective := newFinding("faults/effective", true, "Every injected fault had an observable effect.")
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		effective.seen++
		if !f.Verified {
			effective.markInconclusive("fault %d, %s of %s, had no observable effect", f.ID, f.Kind, f.Target)
		}
	}
	if len(e.customs) > 0 {
		e.checkCustomEffects(effective)
	}
	made := newFinding("faults/made", true, "Every drill ran to completion.")
	made.seen = len(e.run.Faults)
	for _, why := range e.run.Header.Failed {
		made.markInconclusive("a drill did not complete: %s", why)
	}
	made.setEvidence("%s", numbered(len(e.run.Header.Failed), "drill")+" did not complete")
	healed := newAvailabilityFinding("faults/healed", "The cluster recovers after every fault.")
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		healed.seen++
		switch {
		case f.Healed > 0:
		case f.End == 0:
			healed.markInconclusive("fault %d, %s of %s, was never undone: %s", f.ID, f.Kind, f.Target, f.Note)
		case e.run.Header.Interrupted:
			healed.markInconclusive("fault %d, %s of %s: the recovery was not checked when the run was interrupted",
				f.ID, f.Kind, f.Target)
		case e.run.Header.Ended != "" && !strings.HasPrefix(f.Note, NotWell):
			healed.markInconclusive("fault %d, %s of %s: the recovery was not checked, because the run ended early",
				f.ID, f.Kind, f.Target)
		default:
			busy := e.starvedRecovery(f)
			healed.exceed(busy != nil, busy,
				"no recovery: fault %d, %s of %s, ended at %s, but the cluster did not become healthy again: %s",
				f.ID, f.Kind, f.Target, seconds(f.End), f.DisplayNote())
		}
	}
	for _, f := range []*finding{effective, healed} {
		f.Evidence = numbered(len(e.run.Faults), "fault")
	}
	for _, f := range []*finding{made, effective, healed} {
		if len(e.run.Faults) == 0 && f.doubt == "" {
			f.untested = "no fault was injected"
		}
	}
	return []*finding{whole, made, effective, healed}
}

func (op *Op) String() string {
	s := fmt.Sprintf("%s at %s [%s, ", op.Kind, op.Node, seconds(op.Call))
	if op.Outcome == Unknown {
		s += "...]"
	} else {
		s += seconds(op.Return) + "]"
	}

	for _, word := range []string{op.Topic, op.Channel, op.Producer, op.Message} {
		if word != "" {
			s += " " + word
		}
	}
	if op.Session != 0 {
		s += fmt.Sprintf(" session %d", op.Session)
	}

	if op.Pending {
		s += " pending"
	} else if op.Outcome != Done {
		s += " " + string(op.Outcome)
	}
	if op.Status != 0 {
		s += fmt.Sprintf(" %d", op.Status)
	}

	if a := op.Answer; a != nil {
		s += fmt.Sprintf(" = known %v, channels %v, producers %v", a.Known, a.Channels, a.Producers)
		if a.Uncommitted {
			s += ", uncommitted"
		}
	}
	return s
}

// seconds formats a time offset or a duration with millisecond precision.
func seconds(d time.Duration) string {
	if d == never {
		return "never"
	}
	return fmt.Sprintf("%.3fs", d.Seconds())
}

// A spread collects durations and summarizes them as quantiles.
type spread struct {
	values []time.Duration
}

func (s *spread) add(d time.Duration) { s.values = append(s.values, d) }

// quantile returns the q-quantile of the values, or 0 if there are none.
func (s *spread) quantile(q float64) time.Duration {
	if len(s.values) == 0 {
		return 0
	}
	slices.Sort(s.values)
	return Quantile(s.values, q)
}

// Quantile returns the smallest element of sorted that a fraction q of the elements do not
// exceed. sorted must be in ascending order and not empty.
func Quantile(sorted []time.Duration, q float64) time.Duration {
	i := int(q*float64(len(sorted))+0.999999) - 1
	return sorted[min(max(i, 0), len(sorted)-1)]
}

func (s *spread) String() string {
	if len(s.values) == 0 {
		return "none"
	}
	return fmt.Sprintf("p50 %s, p99 %s, max %s of %d",
		seconds(s.quantile(0.5)), seconds(s.quantile(0.99)), seconds(s.quantile(1)), len(s.values))
}
