package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/drill/history"
)

// sentence returns the verdict as quotable text: the result and the most important
// measurements.
func sentence(r *Report, j *JSON) string {
	return ruling(r, j) + " " + facts(r, j)
}

// ruling returns the result with the circumstances that qualify it.
func ruling(r *Report, j *JSON) string { return strings.Join(rulingParts(r, j), " ") }

// rulingParts returns the statements of the ruling.
func rulingParts(r *Report, j *JSON) []string {
	overload := overloadText(r.Run)
	parts := []string{seriesText(r), verdictText(r), customText(r), repetitionText(r), overload}
	if r.ExitCode() == exitInconclusive && slices.ContainsFunc(r.Claims, starved) { // the overload is then a cause
		parts = []string{seriesText(r), overload, verdictText(r), customText(r), repetitionText(r)}
	}
	parts = append(parts, slowDiskText(r, j))
	return slices.DeleteFunc(parts, func(part string) bool { return part == "" })
}

// customText states whether the custom faults had an effect. It returns "" for other drills.
func customText(r *Report) string {
	i := slices.IndexFunc(r.Claims, func(c history.Claim) bool { return c.ID == "faults/effective" })
	if i < 0 || !slices.ContainsFunc(r.Run.Faults, func(f history.Fault) bool { return f.Kind == "custom" }) {
		return ""
	}
	switch c := r.Claims[i]; {
	case c.Status != history.NotTested:
		return fmt.Sprintf("The custom fault had an effect: %s.", oneLine(c.Observed))
	case r.ExitCode() == exitViolated: // the violation, such as a lost message, may be the only effect
		return ""
	default:
		return fmt.Sprintf("Warning: %s; check that the commands reach their targets.", oneLine(c.Evidence))
	}
}

// overloadText states that other programs overloaded the machine, or returns "" if they did not.
func overloadText(run *history.Run) string {
	h := &run.Header
	share, overloaded := run.Overloaded()
	if !overloaded {
		return ""
	}
	return fmt.Sprintf("The machine was overloaded: other programs used %.0f %% of its %s, "+
		"and an average of %.1f threads were runnable; this can cause missed bounds and timeouts.",
		100*share, format.Count(h.Cores, "core"), h.Runnable)
}

// naming returns a clause that names the first of headlines, which must not be empty.
func naming(headlines []string) string {
	if len(headlines) == 1 {
		return fmt.Sprintf(": “%s”", headlines[0])
	}
	return fmt.Sprintf(", including “%s”", headlines[0])
}

// verdictText states the verdict and names the first invariant that caused it.
func verdictText(r *Report) string {
	byStatus := make(map[history.Status][]string)
	tested := 0
	bySafety := slices.Clone(r.Claims) // safety invariants first, because they decide the verdict
	slices.SortStableFunc(bySafety, func(a, b history.Claim) int { return cmp.Compare(rank(a), rank(b)) })
	for _, c := range bySafety {
		byStatus[c.Status] = append(byStatus[c.Status], headline(c))
		if c.Status != history.NotTested {
			tested++
		}
	}

	switch r.ExitCode() {
	case exitViolated:
		n := len(byStatus[history.Violated])
		return fmt.Sprintf("%s is violated: of %d tested invariants, %s%s.",
			r.violatedProperty(), tested, counted(n, "does not hold", "do not hold"), naming(byStatus[history.Violated]))
	case exitMissed:
		return fmt.Sprintf("No safety invariant is violated, but %s.", missed(byStatus[history.Missed]))
	case exitInconclusive:
		if m := byStatus[history.Missed]; len(m) > 0 {
			return undecided(r, byStatus[history.Inconclusive]) + " In addition, " + missed(m) + "."
		}
		return undecided(r, byStatus[history.Inconclusive])
	}

	if r.Run.Header.Against == "stock" {
		return fmt.Sprintf("The guarantees of upstream NSQ hold (%s tested).", format.Count(tested, "invariant"))
	}
	if tested == 1 {
		return "The only tested invariant holds."
	}
	return fmt.Sprintf("All %d tested invariants hold.", tested)
}

// rank puts safety claims before the others.
func rank(c history.Claim) int {
	if c.Safety {
		return 0
	}
	return 1
}

// missed describes the missed bounds. bounds must not be empty.
func missed(bounds []string) string {
	return fmt.Sprintf("%s missed%s", counted(len(bounds), "availability bound was", "availability bounds were"), naming(bounds))
}

// undecided explains an inconclusive verdict. claims are the headlines of the inconclusive
// invariants.
func undecided(r *Report, claims []string) string {
	switch {
	case r.Run.Header.Interrupted:
		return "Interrupted: no safety violation was found before the interruption."
	case r.recoveryStarved():
		return "Inconclusive because the machine was busy: while other programs held the CPUs, the cluster did not recover in time. " +
			"No safety violation was found up to that point. Repeat the run on an idle machine."
	case r.Broken != "":
		return "Inconclusive: the run did not finish normally. No safety violation was found up to that point."
	case r.onlyStarved():
		return starvedText(r, claims)
	case len(claims) == 0:
		return "Inconclusive: no invariant was tested."
	}
	return fmt.Sprintf("Inconclusive: no safety violation was found, but %s could not be verified%s.",
		format.Count(len(claims), "invariant"), naming(claims))
}

// headline returns the title of c without its final period and without any details after a
// colon. If a safety invariant has only missed a deadline, it names the late change instead.
func headline(c history.Claim) string {
	switch {
	case c.Safety && starved(c):
		return "late change in " + oneLine(c.ID)
	case c.Safety && c.Status == history.Missed && len(c.Violations) > 0:
		cause, _, _ := strings.Cut(c.Violations[0], ":")
		return oneLine(cause + " in " + c.ID)
	}

	text := strings.TrimSuffix(oneLine(c.Title), ".")
	if strings.HasPrefix(c.ID, "drill/") {
		return strings.TrimSuffix(title(c), ".")
	}
	before, _, _ := strings.Cut(text, ":")
	return before
}

// facts summarizes the injected faults and their effects on clients.
func facts(r *Report, j *JSON) string {
	what, seen := factParts(r, j)
	if len(j.Episodes) == 0 {
		return what + "."
	}
	return what + ": " + strings.Join(seen, "; ") + "."
}

// factParts returns a phrase about the injected faults, and one for each of their effects.
func factParts(r *Report, j *JSON) (what string, seen []string) {
	if len(j.Episodes) == 0 {
		return "No fault was injected", nil
	}

	seen = gaps(j)
	if made, failed := lookups(j); made > 0 {
		seen = append(seen, fmt.Sprintf("%s of %s lookups failed on members that were up%s",
			format.Integer(failed), format.Integer(made), failedLookupShares(j, failed)))
		seen = append(seen, omissions(j))
	}
	seen = append(seen, lost(r, "registry/no-lost-registration", acknowledged(j, history.Register), "acknowledged registrations")...)
	seen = append(seen, lost(r, "messages/delivered", acknowledged(j, history.Publish), "acknowledged messages")...)
	seen = append(seen, noBacklogPhrase(r)...)
	seen = append(seen, duplicatesPhrase(r)...)

	what = fmt.Sprintf("%s injected faults %s in %s",
		format.Count(len(j.Drills), "drill"), format.Count(len(j.Episodes), "time"), short(j.Run.Length))
	if len(j.Drills) == 1 {
		d := j.Drills[0]
		times := cmp.Or(r.Run.Header.Ran[d.Name], d.Times)
		what = fmt.Sprintf("%s, %s", oneLine(d.Name), format.Count(times, "time"))
		if times != d.Times {
			what += ", with " + format.Count(d.Times, "episode")
		}
	}
	return what, seen
}

// failedLookupShares attributes the total of failed lookups to the drills, which count only the
// members that their faults did not target. It returns "" if total is 0.
func failedLookupShares(j *JSON, total int) string {
	if total == 0 {
		return ""
	}
	var shares []string
	for _, d := range j.Drills {
		if d.LookupsFailed > 0 {
			shares = append(shares, format.Integer(d.LookupsFailed)+" in "+oneLine(d.Name))
			total -= d.LookupsFailed
		}
	}
	if total > 0 {
		shares = append(shares, format.Integer(total)+" on the target of a fault or between drills")
	}
	return " (" + strings.Join(shares, ", ") + ")"
}

// omissions describes the responses that omitted a live nsqd. It names the rollbacks that explain
// some of them, because available/never-loses-live-nsqd does not count those.
func omissions(j *JSON) string {
	m := j.Missing
	if m.Lookups == 0 {
		return "none omitted a live nsqd"
	}
	text := fmt.Sprintf("%s a live nsqd, for up to %s", counted(m.Lookups, "response omitted", "responses omitted"), short(m.Longest))
	if m.Empty > 0 {
		text += fmt.Sprintf(", and %s of them listed no nsqd at all", format.Integer(m.Empty))
	}
	if m.AfterRollback == 0 {
		return text
	}
	share := format.Integer(m.AfterRollback)
	if m.AfterRollback == m.Lookups {
		share = "all"
	}
	var names []string
	for _, d := range rollbackDrills(j) {
		names = append(names, oneLine(d.Name))
	}
	return fmt.Sprintf("%s (%s while nsqds reconnected after a rollback of the registry in %s)", text, share, strings.Join(names, ", "))
}

// commonHeading introduces the result of commonFacts.
const commonHeading = "nsqraft, in the drills that upstream NSQ also ran:"

// commonFacts returns the facts of the drills that the baseline also made. r must have a baseline.
func (r *Report) commonFacts() string { return facts(r, r.inCommonWith(r.Baseline)) }

// stockFacts is like commonFacts, for the baseline run. r must have a baseline.
func (r *Report) stockFacts() string {
	s := facts(r.Baseline, r.Baseline.inCommonWith(r))
	if r.Baseline.Broken != "" {
		s += " That run did not finish normally: " + oneLine(r.Baseline.Broken) + "."
	}
	return s
}

// gaps describes the longest write outage of the drills that leave a quorum, and the longest
// recovery time of those that do not.
func gaps(j *JSON) []string {
	longest, back := "", ""
	most, latest := -1.0, -1.0
	for _, d := range j.Drills {
		switch {
		case !leavesMajority(d.Name):
			if d.Recovery.Count > 0 && d.Recovery.Max > latest {
				latest, back = d.Recovery.Max, fmt.Sprintf("after quorum loss, writes resumed within %s", short(d.Recovery.Max))
			}
		case d.WriteGap.Max > most && d.Writes > 0:
			most, longest = d.WriteGap.Max, fmt.Sprintf("the longest write outage was %s (%s)", short(d.WriteGap.Max), oneLine(d.Name))
			if len(j.Drills) == 1 && d.Times > 1 {
				longest = fmt.Sprintf("the median write outage was %s and the longest %s", short(d.WriteGap.P50), short(d.WriteGap.Max))
			}
		}
	}
	return slices.DeleteFunc([]string{longest, back}, func(phrase string) bool { return phrase == "" })
}

func lookups(j *JSON) (made, failed int) {
	for _, c := range j.Calls {
		if c.Class == "lookup" {
			made += c.OK + c.Reachable
			failed += c.Reachable
		}
	}
	return made, failed
}

// acknowledged counts the successful calls of a kind.
func acknowledged(j *JSON, kind history.Kind) (n int) {
	for _, c := range j.Calls {
		if c.Class == string(kind) {
			n += c.OK
		}
	}
	return n
}

// duplicatesPhrase returns a phrase about duplicate deliveries if the run used message replication, and
// nil otherwise.
func duplicatesPhrase(r *Report) []string {
	i := slices.IndexFunc(r.Claims, func(c history.Claim) bool { return c.ID == "messages/duplicates" && c.Observed != "" })
	if i < 0 || !r.Run.Header.Replicates() {
		return nil
	}
	return []string{formatMeasurement(r.Claims[i].Observed) + " of the deliveries"}
}

// lost returns a phrase that says whether any of n things was lost, according to invariant id.
// It returns nil if n is 0 or the invariant is untested or inconclusive.
func lost(r *Report, id string, n int, things string) []string {
	for _, c := range r.Claims {
		switch {
		case c.ID != id || n == 0:
		case c.Status == history.Holds && c.Stated > 0:
			return []string{fmt.Sprintf("none of %s %s was lost, except %s", format.Integer(n), things, toleratedLosses(c))}
		case c.Status == history.Holds:
			return []string{fmt.Sprintf("none of %s %s was lost", format.Integer(n), things)}
		case c.Status == history.Violated && id == "messages/delivered":
			missing := len(c.Violations) + c.Unlisted + c.Stated
			return []string{fmt.Sprintf("some of %s %s were lost (%s)", format.Integer(n), things, format.Count(missing, "delivery"))}
		case c.Status == history.Violated:
			return []string{fmt.Sprintf("some of %s %s were lost", format.Integer(n), things)}
		}
	}
	return nil
}

// toleratedLosses names the cause and the number of each loss that c tolerates.
func toleratedLosses(c history.Claim) string {
	var phrases []string
	for _, l := range c.Losses {
		phrases = append(phrases, fmt.Sprintf("from %s (%s)", oneLine(l.From), format.Count(l.Deliveries, "delivery")))
	}
	return strings.Join(phrases, " and ")
}

// noBacklogPhrase returns a phrase about the drills that tested no queued messages on a killed nsqd, or nil
// if there are none.
func noBacklogPhrase(r *Report) []string {
	for _, c := range r.Claims {
		if len(c.NoBacklog) > 0 {
			return []string{"no backlog on a killed nsqd was tested in " + oneLine(strings.Join(c.NoBacklog, ", "))}
		}
	}
	return nil
}
