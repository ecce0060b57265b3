package nsqadmin

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/judge"
	"nsqraft/internal/phrase"
	"nsqraft/nsqadmin/internal/auth"
)

// silencePage is the form that silences one problem (?id=) or all problems of a kind (?kind=).
type silencePage struct {
	ID, Kind string
	Problems []problem
	Spans    []field // Name is the label of the option
}

// silenceDurations lists the durations that a silence can have.
var silenceDurations = []struct {
	name, label string
	until       func(now time.Time) time.Time
}{
	{"an hour", "1 hour", func(now time.Time) time.Time { return now.Add(time.Hour) }},
	{"a day", "1 day", func(now time.Time) time.Time { return now.AddDate(0, 0, 1) }},
	{"until Monday", "until Monday 06:00 UTC", func(now time.Time) time.Time {
		days := (int(time.Monday-now.Weekday())+6)%7 + 1
		return time.Date(now.Year(), now.Month(), now.Day()+days, 6, 0, 0, 0, time.UTC)
	}},
	{"for good: it is meant to be so", "indefinitely", func(time.Time) time.Time { return time.Time{} }},
}

func (p *pages) problemsOf(id, kind string) []problem {
	w := p.verdicts.evaluate(p.src, p.src.view())
	return filter(w.ungrouped, func(x problem) bool { return id != "" && x.ID() == id || id == "" && kind != "" && x.Kind == kind })
}

func (p *pages) silence(w http.ResponseWriter, r *http.Request) (*page, error) {
	if _, role := p.src.identity(r); role < auth.Operator {
		return nil, errForbidden
	}
	data := &silencePage{ID: r.FormValue("id"), Kind: r.FormValue("kind")}
	data.Problems = p.problemsOf(data.ID, data.Kind)
	for _, span := range silenceDurations {
		data.Spans = append(data.Spans, field{span.label, span.name})
	}
	return &page{Template: "known", Title: "Silence problems", Nav: "overview", Frozen: true, Data: data}, nil
}

func (p *pages) silenceAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	f := r.PostForm
	user, _ := p.src.identity(r)
	a := action{name: "acknowledge_problem"}
	self := p.base + "/"
	if f.Get("action") == "withdraw" {
		a.name, a.problems = "withdraw_notice", []string{f.Get("id")}
		results, err := p.src.execute(r, a)
		return p.finish("Removed the silence", results, nil, self, self), err
	}
	i := slices.IndexFunc(silenceDurations, func(k struct {
		name, label string
		until       func(time.Time) time.Time
	}) bool {
		return k.name == f.Get("for")
	})
	problems := p.problemsOf(f.Get("id"), f.Get("kind"))
	if i < 0 || len(problems) == 0 {
		return nil, errInvalidAction
	}
	a.silence = &judge.Notice{Until: silenceDurations[i].until(p.now().UTC()), By: user, Why: cutText(300, strings.TrimSpace(f.Get("why")))}
	for _, x := range problems {
		a.problems = append(a.problems, x.ID())
		a.silence.Cover([]judge.Problem{x.Problem})
	}
	results, err := p.src.execute(r, a)
	if err != nil {
		return nil, err
	}
	return p.finish("Silenced "+phrase.Count(len(problems), "problem"), results, nil, self, self), nil
}
