package report

import (
	"bytes"
	"cmp"
	_ "embed"
	"fmt"
	"html/template"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/drill/history"
)

//go:embed report.tmpl
var pageText string

//go:embed report.css
var pageStyle string

var pageTemplate = template.Must(template.New("report").Parse(pageText))

const (
	// maxEpisodes limits the rows of the episode table. maxCloseups limits the number of
	// drills that get a detailed timeline.
	maxEpisodes = 250
	maxCloseups = 40
)

// A page is the template data of report.html.
type page struct {
	Style      template.CSS
	Title      string
	Run        Conditions
	Started    string
	Verdict    mark
	Ruling     string
	Facts      string
	Broken     string
	Common     string // the summary of the drills that the baseline also made
	Stock      string // the summary of the baseline; "": there is none
	Cards      []card
	Violations []violation // violated invariants and missed bounds
	Undecided  []violation // inconclusive invariants
	Timeline   template.HTML
	Legend     []key
	StockLine  template.HTML // timeline of the baseline
	Closeups   []closeup
	Results    []Result
	Comparison string       // whether any of Results is worse than the baseline's
	Compared   []comparison // with the baseline
	Caveats    []string
	Five       [5]struct{} // lets the template repeat a header for the five compared measures
	Drills     []drillRow
	Groups     []group
	Episodes   []episodeRow
	LeftOut    int // episodes that are not in the table
	Calls      []callRow
	Changes    []Change
	Skipped    []pair
	Conditions []pair
	Command    string
	Files      []file
}

// A mark is a status as an icon, a colour and a word.
type mark struct {
	Class string // ok, bad, warn, info or off; selects the colour and the icon
	Word  string
}

type pair struct{ Name, Value string }

type card struct{ Label, Value, Note, Class string }

// A closeup is the detailed timeline of a drill's most disruptive episode.
type closeup struct {
	Drill, What string
	Picture     template.HTML
}

func (r *Report) html() ([]byte, error) {
	var b bytes.Buffer
	err := pageTemplate.Execute(&b, r.page())
	return b.Bytes(), err
}

func (r *Report) page() *page {
	j := r.document()
	scene := newScene(r.Run, j.Episodes)
	p := &page{
		Style: template.CSS(pageStyle), Title: "nsqdrill " + oneLine(j.Run.ID), Run: j.Run,
		Verdict: r.verdictMark(), Ruling: ruling(r, j), Facts: facts(r, j), Broken: plain(r.Broken),
		Cards: cards(j, leaderless(r.Run, rolePeriodsOf(r.Run, newOutages(r.Run)))), Violations: r.violations(scene),
		Timeline: scene.timeline(window{0, r.Run.Header.Length}), Legend: legend(scene.led), Files: r.files,
		Closeups: closeups(scene), Drills: drillRows(j), Groups: groups(j),
		Calls: callRows(j), Skipped: pairs(j.Run.Skipped), Conditions: conditionPairs(j), Command: shellCommand(j.Run.Command),
	}
	if !j.Run.Started.IsZero() {
		p.Started = j.Run.Started.UTC().Format("2 January 2006, 15:04:05 UTC")
	}

	for i, v := range p.Violations {
		if len(v.Told) == 0 && v.status == history.Inconclusive {
			p.Violations, p.Undecided = p.Violations[:i], p.Violations[i:] // inconclusive ones are sorted last
			break
		}
	}

	p.Episodes, p.LeftOut = episodeRows(j.Episodes)
	for _, c := range j.Changes {
		c.Subject = oneLine(c.Subject)
		p.Changes = append(p.Changes, c)
	}

	if b := r.Baseline; b != nil {
		p.Stock = r.stockFacts()
		p.Compared = comparisons(j)
		p.Caveats = caveats(j)
		p.Common = r.commonFacts()
		p.Results = j.Versus
		p.Comparison = r.versusSentence()
		p.StockLine = newScene(b.Run, j.Baseline.Episodes).timeline(window{0, b.Run.Header.Length})
	}
	return p
}

// verdictMark returns the style and heading of the verdict.
func (r *Report) verdictMark() mark {
	return [...]mark{
		exitHolds:        {"ok", "All invariants hold"},
		exitViolated:     {"bad", r.violatedProperty() + " violated"},
		exitMissed:       {"warn", "Availability bound missed"},
		exitInconclusive: {"info", "Inconclusive"},
	}[r.ExitCode()]
}

func statusMark(s history.Status) mark {
	switch s {
	case history.Holds:
		return mark{"ok", "holds"}
	case history.Violated:
		return mark{"bad", "violated"}
	case history.Missed:
		return mark{"warn", "missed"}
	case history.Inconclusive:
		return mark{"info", "inconclusive"}
	}
	return mark{"off", oneLine(string(s))}
}

// closeups draws the most disruptive episode of each drill, sorted by drill name.
func closeups(s *scene) []closeup {
	worst := make(map[string]Episode)
	for _, ep := range s.episodes {
		if old, ok := worst[ep.Drill]; !ok || cost(ep) > cost(old) {
			worst[ep.Drill] = ep
		}
	}
	names := slices.Sorted(maps.Keys(worst))
	var all []closeup
	for _, name := range names[:min(len(names), maxCloseups)] {
		ep := worst[name]
		what := fmt.Sprintf("%s %s at %s: write outage of %s", oneLine(ep.Kind), oneLine(ep.Target), at(ep.Begin), short(ep.WriteGap))
		if ep.LookupsFailed > 0 {
			what += fmt.Sprintf(", %s failed", format.Count(ep.LookupsFailed, "lookup"))
		}
		all = append(all, closeup{Drill: oneLine(name), What: what, Picture: s.closeup(ep)})
	}
	return all
}

// closeup draws an episode from 1 s before its start to 2 s after it healed, limited to one
// minute.
func (s *scene) closeup(ep Episode) template.HTML {
	end := s.run.Header.Length
	if ep.Healed > 0 {
		end = min(end, dur(max(ep.Healed, ep.End))+2*time.Second)
	}
	begin := max(0, dur(ep.Begin)-time.Second)
	return s.timeline(window{begin, min(end, begin+time.Minute)})
}

// cost ranks episodes by disruption. Any episode with failed lookups ranks above all those
// without.
func cost(ep Episode) float64 { return ep.WriteGap + 1000*float64(ep.LookupsFailed) }

// omissionsInDrillsOf counts the responses of j that omitted a live nsqd in the drills that other also made.
func omissionsInDrillsOf(j, other *JSON) (n int) {
	for _, d := range j.Drills {
		if other.ran(d.Name) {
			n += d.LookupsLacking
		}
	}
	return n
}

// cards returns the headline measurements. noLeader are the periods without a leader.
func cards(j *JSON, noLeader []window) []card {
	made, failed := lookups(j)
	cards := []card{
		{Label: "Fault episodes", Value: format.Integer(len(j.Episodes)), Note: fmt.Sprintf("in %s", format.Count(len(j.Drills), "drill"))},
		{Label: "Failed lookups", Value: format.Integer(failed), Note: fmt.Sprintf("of %s on members that were up", format.Integer(made)),
			Class: ifBad(failed > 0, "warn")},
	}

	lacking := card{Label: "Incomplete lookups", Value: format.Integer(j.Missing.Lookups), Note: "omitted a live nsqd"}
	if j.Missing.Lookups > 0 {
		lacking.Class, lacking.Note = "warn", lacking.Note+", for up to "+short(j.Missing.Longest)
	}
	cards = append(cards, lacking)

	if b := j.Baseline; b != nil {
		stock := card{
			Label: "Incomplete in upstream NSQ", Value: format.Integer(b.Missing.Lookups), Note: "in " + format.Count(len(b.Drills), "drill"),
		}
		if b.Missing.Lookups > 0 {
			stock.Note += ", for up to " + short(b.Missing.Longest)
		}
		stock.Note += "; nsqraft in the same drills: " + format.Integer(omissionsInDrillsOf(j, b))
		cards = append(cards, stock)
	}

	var longest Drill
	for _, d := range j.Drills {
		if leavesMajority(d.Name) && d.WriteGap.Max > longest.WriteGap.Max {
			longest = d
		}
	}
	outage := card{
		Label: "Longest write outage",
		Value: short(longest.WriteGap.Max),
		Note:  "during " + cmp.Or(oneLine(longest.Name), "the drills"),
	}
	if slices.ContainsFunc(j.Drills, func(d Drill) bool { return !leavesMajority(d.Name) }) {
		outage.Note += "; excludes drills without a quorum"
	}
	cards = append(cards, outage)

	if len(j.Leaders) > 0 {
		cards = append(cards, leaderlessCard(j, noLeader))
	}

	for _, x := range []struct {
		kind      history.Kind
		id, label string
	}{{history.Register, "registry/no-lost-registration", "Registrations lost"}, {history.Publish, "messages/delivered", "Messages lost"}} {
		for _, c := range j.Claims {
			n := acknowledged(j, x.kind)
			if c.ID != x.id || n == 0 {
				continue
			}
			card := card{Label: x.label, Value: "0", Note: fmt.Sprintf("of %s acknowledged", format.Integer(n))}
			switch c.Status {
			case history.Holds:
				if c.Stated > 0 {
					card.Value, card.Class = format.Integer(c.Stated), "warn"
					card.Note = fmt.Sprintf("tolerated: %s; %s messages acknowledged", toleratedLosses(c), format.Integer(n))
				}
			case history.Violated:
				card.Value, card.Class = format.Integer(len(c.Violations)), "bad"
				if len(c.Violations) >= 20 {
					card.Value += " +"
				}
			case history.Inconclusive, history.NotTested:
				card.Value, card.Note = noValue, oneLine(string(c.Status))
			}
			cards = append(cards, card)
		}
	}
	return cards
}

// leaderlessCard returns the card for the longest of periods, which the timeline also shows.
// Its note names the drill that the period overlaps.
func leaderlessCard(j *JSON, periods []window) card {
	c := card{Label: "Longest without a leader", Value: short(0), Note: "in the whole run"}
	if len(periods) == 0 {
		return c
	}
	w := slices.MaxFunc(periods, func(a, b window) int { return cmp.Compare(a.to-a.from, b.to-b.from) })
	c.Value, c.Note = short(sec(w.to-w.from)), "at "+at(sec(w.from))+", while no fault was active"
	for _, ep := range j.Episodes {
		if dur(ep.Begin) <= w.to && (ep.Healed == 0 || w.from <= dur(ep.Healed)) {
			c.Note = "at " + at(sec(w.from)) + ", during " + oneLine(ep.Drill)
			break
		}
	}
	return c
}

// leavesMajority reports whether writes are expected to continue during a drill. The other
// drills have no bound on their write outage.
func leavesMajority(drill string) bool {
	b, ok := history.BoundOf(drill)
	return !ok || b.WriteGap > 0
}

func ifBad(is bool, class string) string {
	if is {
		return class
	}
	return ""
}

// pairs returns the entries of m, sorted by name.
func pairs(m map[string]string) []pair {
	var all []pair
	for _, name := range slices.Sorted(maps.Keys(m)) {
		all = append(all, pair{oneLine(name), oneLine(m[name])})
	}
	return all
}

// conditionPairs returns the conditions that are needed to repeat the run.
func conditionPairs(j *JSON) []pair {
	c := j.Run
	system := map[string]string{"stock": "upstream NSQ", "ours": "nsqraft"}[c.Against]
	all := []pair{
		{"Cluster", fmt.Sprintf("%s, %s, %s",
			system, format.Count(len(c.Nodes), "nsqlookupd"), format.Count(len(c.NSQDs), "nsqd"))},
		{"Environment", oneLine(c.Env)},
		{"Profile", cmp.Or(oneLine(c.Profile), "none (drills selected by name)")},
		{"Seed", fmt.Sprint(c.Seed)},
		{"Started", c.Started.UTC().Format(time.RFC3339)},
		{"Duration", fmt.Sprintf("%s; the final reads started after %s", short(c.Length), short(c.Quiet))},
		{"Time scale", fmt.Sprint(c.TimeScale)},
		{"Session grace period", short(c.Grace)},
		{"Inactive timeout", short(c.Inactive)},
		{"Tombstone lifetime", short(c.Tombstone)},
	}

	if c.Dropped > 0 {
		all = append(all, pair{"Not recorded", format.Integer(int(c.Dropped)) + " operations"})
	}
	for _, p := range pairs(c.Versions) {
		all = append(all, pair{"Version of " + p.Name, p.Value})
	}
	for _, p := range pairs(c.Machine) {
		all = append(all, pair{"Machine: " + p.Name, p.Value})
	}
	return all
}
