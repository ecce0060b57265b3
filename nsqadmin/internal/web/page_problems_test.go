package web

import (
	"fmt"
	"html"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/backend"
)

// everyProblem returns one problem of each kind in the test situations of package health. Each
// concerns topic t, its channel c, nsqd a:4151 or the cluster.
func everyProblem(t *testing.T) []health.Problem {
	t.Helper()
	text, err := os.ReadFile("../../../internal/admin/health/testdata/situations.txt")
	if err != nil {
		t.Fatal(err)
	}
	severities := map[string]health.Severity{"note": health.Note, "degraded": health.Degraded, "down": health.Down}
	seen := make(map[health.Kind]bool)
	var problems []health.Problem
	for _, m := range regexp.MustCompile(`(?m)^(note|degraded|down) ([a-z-]+): (.*?\.)( |$)`).FindAllStringSubmatch(string(text), -1) {
		p := health.Problem{Severity: severities[m[1]], Kind: health.Kind(m[2]), What: m[3]}
		if seen[p.Kind] {
			continue
		}
		seen[p.Kind] = true
		switch {
		case strings.Contains(p.What, "t / c"):
			p.Topic, p.Channel = "t", "c"
		case strings.Contains(p.What, "opic t "):
			p.Topic = "t"
		case strings.Contains(p.What, " a:4151"):
			p.NSQD = "a:4151"
		}
		problems = append(problems, p)
	}
	if len(problems) < 40 {
		t.Errorf("found %d kinds of problems, want at least 40", len(problems))
	}
	return problems
}

// The overview lists every problem, and links to a page that lists it too. The banner does not count,
// because it shows only the worst problem.
func TestEveryProblemIsOnTheOverviewAndOnItsDetailPage(t *testing.T) {
	worst := health.Problem{Kind: "worst", Severity: health.Down, What: "Something else is worse."}
	for _, cluster := range []func() *fake{healthyFake, upstreamFake} {
		for _, p := range everyProblem(t) {
			s := siteWithProblems(t, cluster(), worst, p)
			first, what := s.main("/"), html.EscapeString(p.What)
			link := regexp.MustCompile(`<a href="([^"]+)" aria-label="Open: ` + regexp.QuoteMeta(what) + `"`).FindStringSubmatch(first)
			if !strings.Contains(first, "<b>"+what+"</b>") || link == nil {
				t.Errorf("%s: the overview lacks %q or a link to it", p.Kind, p.What)
				continue
			}
			if to := html.UnescapeString(link[1]); !strings.Contains(s.main(to), what) {
				t.Errorf("%s: %s lacks %q", p.Kind, to, p.What)
			}
		}
	}
}

// The overview groups many problems of one kind into one line. Its link leads to a list of their
// subjects.
func TestGroupedProblemsLinkToTheirSubjects(t *testing.T) {
	for _, p := range everyProblem(t) {
		var many []health.Problem
		for i := range 6 {
			one := p
			if one.Topic != "" {
				one.Topic = fmt.Sprint("t", i)
			}
			if one.NSQD != "" {
				one.NSQD = fmt.Sprintf("a%d:4151", i)
			}
			one.What = strings.Replace(p.What, "a:4151", one.NSQD, 1)
			many = append(many, one)
		}
		if groups := health.Grouped(many); len(groups) > 1 || (p.Topic == "" && p.NSQD == "") {
			continue // this kind is not grouped
		}
		s := siteWithProblems(t, healthyFake(), many...)
		link := regexp.MustCompile(`<a href="([^"]+)" aria-label="Open: 6 `).FindStringSubmatch(s.main("/"))
		if link == nil {
			t.Errorf("%s: the overview has no link to the group of 6", p.Kind)
			continue
		}
		to := html.UnescapeString(link[1])
		list := s.main(to)
		for _, one := range many {
			if (one.Topic != "" && !strings.Contains(list, `href="`+path.Join("/topics", one.Topic, one.Channel)+`"`)) || (one.NSQD != "" && !strings.Contains(list, one.What)) {
				t.Errorf("%s: %s lacks the subject of %q", p.Kind, to, one.What)
			}
		}
		if banner := s.get("/").body; !strings.Contains(banner, `<a href="`+link[1]+`">Details</a>`) && p.Severity != health.Note {
			t.Errorf("%s: the banner does not link to %s", p.Kind, to)
		}
	}
}

func TestNotesAreNotCountedAsProblems(t *testing.T) {
	note := health.Problem{Kind: health.KindPaused, Severity: health.Note, Topic: "t0", Channel: "c", What: "This is a note."}
	problem := health.Problem{Kind: health.KindStuck, Severity: health.Degraded, Topic: "t1", Channel: "c", What: "This is a problem."}
	other := health.Problem{Kind: "other", Severity: health.Down, What: "This is another problem."}

	s := siteWithProblems(t, healthyFake(), note)
	got := s.get("/")
	got.want(t, 200, "1 note", "Needs attention No ", "Notes 1 This is a note.")
	if !strings.Contains(got.body, "<title>Overview") {
		t.Errorf("a note marks the title: %.400s", got.body)
	}
	siteWithProblems(t, healthyFake(), problem, note).get("/").want(t, 200, "This is a problem. Details", "Needs attention 1 This is a problem.")

	s = siteWithProblems(t, healthyFake(), other, problem, note)
	s.get("/").want(t, 200, "View all 2 problems", "Needs attention 2 This", "Notes 1 This is a note.")
	for _, list := range []string{"/topics", "/channels"} {
		s.get(list+"?q=/^t[01]/").want(t, 200, "Needs attention 1 Notes 1")
	}

	s.verdict.Known = []backend.SilencedProblem{{Problem: s.verdict.Problems[0]}, {Problem: s.verdict.Notes[0]}}
	s.get("/").want(t, 200, "1 silenced problem and 1 silenced note")
}

// siteWithProblems returns a site whose health check reports these problems. It adds their topics and nsqds to
// the View.
func siteWithProblems(t *testing.T, f *fake, problems ...health.Problem) *site {
	t.Helper()
	for _, p := range problems {
		if p.Topic != "" && f.v.Topic(p.Topic) == nil {
			addTopic(f.v, p.Topic, f.v.Nodes[:1], map[string][2]int64{"c": {0, 1}})
		}
		if p.NSQD != "" && f.v.Node(p.NSQD) == nil {
			n := newNode(7, clusterinfo.Up, 0)
			n.Address = p.NSQD
			f.v.Nodes = append(f.v.Nodes, n)
		}
	}
	slices.SortFunc(f.v.Topics, func(a, b *clusterinfo.Topic) int { return strings.Compare(a.Name, b.Name) })
	found := new(health.Checker).Check(f.v)
	found.Problems = problems
	f.verdict = backend.NewVerdict(f, f.v, found, nil)
	return newSite(t, f, "")
}

// main returns a page from its main element onwards.
func (s *site) main(path string) string {
	s.t.Helper()
	got := s.get(path)
	_, main, _ := strings.Cut(got.body, "<main")
	if got.status != 200 {
		s.t.Errorf("%s: status %d, want 200", path, got.status)
	}
	return main
}
