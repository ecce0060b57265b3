package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"nsqraft/cmd/nsqdrill/drill/history"
)

// sentence is the verdict in words that can be quoted: what it is, and the figures that
// matter most.
func sentence(r *Report, j *JSON) string {
	parts := []string{ruling(r)}
	if facts := facts(r, j); facts != "" {
		parts = append(parts, facts)
	}
	return strings.Join(parts, " ")
}

// ruling says what the verdict is, and names what it is for.
func ruling(r *Report) string {
	byStatus := make(map[history.Status][]string)
	tested := 0
	bySafety := slices.Clone(r.Claims) // safety first: it decides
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
		return fmt.Sprintf("Safety is violated: of %d tested invariants, %s, including “%s”.",
			tested, plural(n, "does not hold", "do not hold"), byStatus[history.Violated][0])
	case exitMissed:
		return fmt.Sprintf("No safety invariant is violated, but %s.", missed(byStatus[history.Missed]))
	case exitInconclusive:
		if m := byStatus[history.Missed]; len(m) > 0 {
			return undecided(r, byStatus[history.Inconclusive]) + " In addition, " + missed(m) + "."
		}
		return undecided(r, byStatus[history.Inconclusive])
	}
	if r.Run.Header.Against == "stock" {
		return fmt.Sprintf("The guarantees of upstream NSQ hold (%s tested).", plural(tested, "invariant", "invariants"))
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

// missed says which bounds were; there must be one.
func missed(bounds []string) string {
	return fmt.Sprintf("%s missed, including “%s”", plural(len(bounds), "availability bound was", "availability bounds were"), bounds[0])
}

// undecided says why the verdict is: claims are those that are inconclusive.
func undecided(r *Report, claims []string) string {
	switch {
	case r.Run.Header.Interrupted:
		return "Interrupted: no safety violation was found before the interruption."
	case r.Broken != "":
		return "Inconclusive: the run did not finish normally. No safety violation was found up to that point."
	case len(claims) == 0:
		return "Inconclusive: no invariant was tested."
	}
	return fmt.Sprintf("Inconclusive: no safety violation was found, but %s could not be verified, including “%s”.", plural(len(claims), "invariant", "invariants"), claims[0])
}

// headline is what a claim is about, in few words.
func headline(c history.Claim) string {
	text := strings.TrimSuffix(oneLine(c.Title), ".")
	if strings.HasPrefix(c.ID, "drill/") {
		return strings.TrimSuffix(title(c), ".")
	}
	before, _, _ := strings.Cut(text, ":")
	return before
}

// facts are what was done, and what clients saw of it.
func facts(r *Report, j *JSON) string {
	if len(j.Episodes) == 0 {
		return "No fault was injected."
	}
	var seen []string
	if s := gaps(j); s != "" {
		seen = append(seen, s)
	}
	if made, failed := lookups(j); made > 0 {
		seen = append(seen, fmt.Sprintf("%s of %s lookups failed on members that were up", count(failed), count(made)))
		if m := j.Missing; m.Lookups > 0 {
			seen = append(seen, fmt.Sprintf("%s a live nsqd, for up to %s", plural(m.Lookups, "response omitted", "responses omitted"), short(m.Longest)))
			if m.Empty > 0 {
				seen[len(seen)-1] += fmt.Sprintf(", and %s no nsqd at all", plural(m.Empty, "of them listed", "of them listed"))
			}
		} else {
			seen = append(seen, "none omitted a live nsqd")
		}
	}
	seen = append(seen, lost(r, "registry/no-lost-registration", acknowledged(j, history.Register), "acknowledged registrations")...)
	seen = append(seen, lost(r, "messages/delivered", acknowledged(j, history.Publish), "acknowledged messages")...)
	seen = append(seen, twice(r)...)
	what := fmt.Sprintf("%s injected faults %s in %s", plural(len(j.Drills), "drill", "drills"), plural(len(j.Episodes), "time", "times"), short(j.Run.Length))
	if len(j.Drills) == 1 {
		what = fmt.Sprintf("%s, %s", oneLine(j.Drills[0].Name), plural(j.Drills[0].Times, "time", "times"))
	}
	return what + ": " + strings.Join(seen, "; ") + "."
}

// stockFacts are what the baseline came to; there must be one.
func (r *Report) stockFacts() string {
	s := facts(r.Baseline, r.document().Baseline)
	if r.Baseline.Broken != "" {
		s += " That run did not finish normally: " + oneLine(r.Baseline.Broken) + "."
	}
	return s
}

// gaps says how long there was no write: of drills that leave a majority, and after the
// end of those that do not.
func gaps(j *JSON) string {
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
	if longest != "" && back != "" {
		return longest + "; " + back
	}
	return longest + back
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

// acknowledged counts the calls of a kind that were.
func acknowledged(j *JSON, kind history.Kind) (n int) {
	for _, c := range j.Calls {
		if c.Class == string(kind) {
			n += c.OK
		}
	}
	return n
}

// twice says how much was delivered again where nsqds have copies of their messages; nothing
// elsewhere.
func twice(r *Report) []string {
	i := slices.IndexFunc(r.Claims, func(c history.Claim) bool { return c.ID == "messages/duplicates" && c.Observed != "" })
	if i < 0 || !r.Run.Header.Copies {
		return nil
	}
	return []string{measured(r.Claims[i].Observed) + " of the deliveries"}
}

// lost says whether any of n things was, as the claim id has it; nothing if it was not
// tested.
func lost(r *Report, id string, n int, things string) []string {
	for _, c := range r.Claims {
		switch {
		case c.ID != id || n == 0:
		case c.Status == history.Holds && c.Stated > 0:
			return []string{fmt.Sprintf("none of %s %s was lost, except from the memory of a killed nsqd (%s)", count(n), things, plural(c.Stated, "delivery", "deliveries"))}
		case c.Status == history.Holds:
			return []string{fmt.Sprintf("none of %s %s was lost", count(n), things)}
		case c.Status == history.Violated:
			return []string{fmt.Sprintf("some of %s %s were lost", count(n), things)}
		}
	}
	return nil
}
