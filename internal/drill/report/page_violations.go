package report

import (
	"cmp"
	"html/template"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/drill/history"
)

const (
	// maxShownViolations limits the violations shown for each invariant. maxExcerpts limits the excerpts
	// and timelines shown for violations in the whole report.
	maxShownViolations = 5
	maxExcerpts        = 12
)

// A violation is a failed or inconclusive invariant, with its evidence.
type violation struct {
	mark
	status                                        history.Status
	ID, Title, Bound, Observed, Evidence, Picture string
	Told                                          []shownViolation
	More                                          int    // number of violations omitted from Told
	drill                                         string // of the first violation; "": unknown
	Again                                         string // the command that may reproduce it; "": unknown
}

// Heading states the failure. The title alone would read like a success.
func (v violation) Heading() string { return failureHeading(v.status) }

// failureHeading returns the heading of an invariant that is violated, missed or inconclusive.
func failureHeading(s history.Status) string {
	switch s {
	case history.Violated:
		return "Invariant violated"
	case history.Missed:
		return "Bound missed"
	}
	return "Not verified"
}

// A shownViolation is one displayed violation, with its related calls or else a timeline of its episode.
type shownViolation struct {
	Text    string
	Excerpt *excerpt
	Open    bool // the excerpt is initially expanded
	Picture template.HTML
}

// violations returns the failed and inconclusive invariants, most severe first. If s is not
// nil, it adds up to maxExcerpts excerpts and timelines.
func (r *Report) violations(s *scene) []violation {
	claims := slices.DeleteFunc(slices.Clone(r.Claims), func(c history.Claim) bool {
		return severity(c.Status) < severity(history.Inconclusive)
	})
	slices.SortStableFunc(claims, func(a, b history.Claim) int { return cmp.Compare(severity(b.Status), severity(a.Status)) })

	show := &violationRenderer{scene: s, dir: r.Dir}
	var all []violation
	for _, c := range claims {
		v := violation{mark: statusMark(c.Status), status: c.Status, ID: oneLine(c.ID), Title: title(c), Bound: formatMeasurement(c.Bound),
			Observed: formatMeasurement(c.Observed), Evidence: formatCounts(c.Evidence), Picture: c.Picture,
			drill: drillOf(r.Run, c)}
		v.Again = reproduceCommand(r.Run, v.drill)
		for i, text := range c.Violations {
			if i == maxShownViolations {
				v.More = len(c.Violations) + c.Unlisted - maxShownViolations
				break
			}
			t := shownViolation{Text: plain(text)}
			if s != nil && i < 2 {
				show.what(&t, text, strings.HasPrefix(c.ID, "cluster/"))
				t.Open = i == 0 && c.Status == history.Violated
			}
			v.Told = append(v.Told, t)
		}
		all = append(all, v)
	}
	return all
}

// A violationRenderer adds excerpts and timelines to violations.
type violationRenderer struct {
	*scene
	dir    string // of the run
	finder *finder
	shown  int
	drawn  map[int]bool // episodes, by their first fault
}

// faultNumber matches the fault ID in a violation.
var faultNumber = regexp.MustCompile(`\bfault (\d+)`)

// what adds to t the calls related to text or, if there are none, a timeline of the episode
// that text names. It draws each episode only once.
func (r *violationRenderer) what(t *shownViolation, text string, cluster bool) {
	if r.shown >= maxExcerpts {
		return
	}

	if r.finder == nil {
		r.finder = newFinder(r.run, newNodeLogs(r.dir, r.run.Header.Started))
		r.drawn = make(map[int]bool)
	}
	t.Excerpt = r.finder.about(text, cluster)
	if t.Excerpt != nil {
		r.shown++
		return
	}

	found := faultNumber.FindStringSubmatch(text)
	if found == nil {
		return
	}
	id, err := strconv.Atoi(found[1])
	i := slices.IndexFunc(r.episodes, func(ep Episode) bool { return slices.Contains(ep.Faults, id) })
	if err != nil || i < 0 || r.drawn[r.episodes[i].Fault] {
		return
	}

	r.drawn[r.episodes[i].Fault] = true
	r.shown++
	t.Picture = r.closeup(r.episodes[i])
}

// title returns the title of c, prefixed with the drill's name if c is a bound of one drill.
func title(c history.Claim) string {
	if of, ok := strings.CutPrefix(c.ID, "drill/"); ok {
		drill, _, _ := strings.Cut(of, "/")
		return oneLine(drill + ": " + c.Title)
	}
	return oneLine(c.Title)
}
