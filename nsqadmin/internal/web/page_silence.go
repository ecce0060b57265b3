package web

import (
	"cmp"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/units"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// silencePage is the form that silences one problem (?id=), all problems of a kind (?kind=), or, without
// either, the future problems of a subject.
type silencePage struct {
	ID, Kind string
	Problems []backend.Problem
	Spans    []field // Name is the label of the option

	InAdvance bool
	Form      url.Values        // the values to show
	Refusal   string            // why the form was not accepted
	Planned   []health.Silenced // the silences that were set in advance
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

var (
	errSilenceLimit = httpapi.NewError(http.StatusBadRequest,
		"INVALID_LIMIT: give a number of messages such as 5000, or an age such as 26h")
	errLimitExceeded = httpapi.NewError(http.StatusBadRequest, "INVALID_LIMIT: the problem already exceeds this limit")
)

// setLimits parses the optional limits of a silence into n.
func setLimits(n *health.Silence, messages, age string) (err error) {
	messages = strings.TrimSpace(messages)
	if messages != "" {
		if n.MaxMessages, err = strconv.ParseInt(messages, 10, 64); err != nil || n.MaxMessages < 0 {
			return errSilenceLimit
		}
	}
	age = strings.TrimSpace(age)
	if age != "" {
		if n.MaxAge, err = units.ParseDuration(age); err != nil || n.MaxAge < 0 {
			return errSilenceLimit
		}
	}
	return nil
}

func (p *Pages) problemsOf(id, kind string) []backend.Problem {
	w := p.src.Verdict(p.src.View())
	return filter(w.Ungrouped, func(x backend.Problem) bool {
		if id != "" {
			return x.ID() == id
		}
		return kind != "" && x.Kind == health.Kind(kind)
	})
}

func (p *Pages) silence(w http.ResponseWriter, r *http.Request) (*page, error) {
	if err := backend.Authorize(r, auth.Operator); err != nil {
		return nil, err
	}
	return p.silenceForm(r, ""), nil
}

// silenceForm returns the form with the values of r. refusal may be empty.
func (p *Pages) silenceForm(r *http.Request, refusal string) *page {
	data := &silencePage{ID: r.FormValue("id"), Kind: r.FormValue("kind"), Refusal: refusal}
	data.Problems = p.problemsOf(data.ID, data.Kind)
	data.Form = r.Form
	for _, span := range silenceDurations {
		data.Spans = append(data.Spans, field{span.label, span.name})
	}
	pg := &page{Template: "known", Title: "Silence problems", Nav: "overview", Frozen: true, Data: data}
	data.InAdvance = data.ID == "" && data.Kind == ""
	if data.InAdvance {
		pg.Title = "Silence planned work"
		data.Planned = p.src.Verdict(p.src.View()).Planned
	}
	if refusal != "" {
		pg.Status = http.StatusBadRequest
	}
	return pg
}

func (p *Pages) silenceAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	f := r.PostForm
	if f.Get("action") == "withdraw" {
		return p.withdrawSilence(r, f.Get("id"))
	}

	n, err := p.noticeOf(r)
	if err != nil {
		return nil, err
	}
	if f.Has("subject") {
		return p.silenceInAdvance(r, n)
	}

	problems := p.problemsOf(f.Get("id"), f.Get("kind"))
	if len(problems) == 0 {
		return nil, backend.ErrInvalidAction
	}

	a := backend.Action{Name: "acknowledge_problem", Silence: n}
	for _, x := range problems {
		if n.Exceeded(&x.Problem, p.now()) {
			return nil, errLimitExceeded
		}
		a.Problems = append(a.Problems, x.ID())
		n.Cover([]health.Problem{x.Problem})
	}

	outcome, err := p.src.Execute(r, a)
	if err != nil {
		return nil, err
	}
	return p.finish("Silenced "+format.Count(len(problems), "problem"), outcome, nil, p.base+"/", p.base+"/"), nil
}

// noticeOf returns the silence that the form of r describes, without a severity.
func (p *Pages) noticeOf(r *http.Request) (*health.Silence, error) {
	f := r.PostForm
	user, _ := auth.UserOf(r)
	for _, span := range silenceDurations {
		if span.name == f.Get("for") {
			n := &health.Silence{Until: span.until(p.now().UTC()), By: user, Why: cutText(300, strings.TrimSpace(f.Get("why")))}
			return n, setLimits(n, f.Get("max_messages"), f.Get("max_age"))
		}
	}
	return nil, backend.ErrInvalidAction
}

// silenceInAdvance applies n to the future problems of the form's subject, or shows the form again.
func (p *Pages) silenceInAdvance(r *http.Request, n *health.Silence) (*page, error) {
	future, err := health.FindSubject(p.src.View(), health.ParseSubject(cutText(300, r.PostForm.Get("subject"))))
	if e, unknown := errors.AsType[*health.UnknownSubjectError](err); unknown {
		refusal := "There is no " + cmp.Or(e.Subject, "subject") + "."
		if e.Meant != "" {
			refusal += " Did you mean " + e.Meant + "?"
		}
		return p.silenceForm(r, refusal), nil
	}
	if errors.Is(n.Plan(&future), health.ErrEndlessPlan) {
		return p.silenceForm(r, "A silence in advance requires a duration or a limit."), nil
	}
	a := backend.Action{Name: "acknowledge_problem", Problems: []string{future.ID()}, Silence: n, Planned: future.Subject()}
	outcome, err := p.src.Execute(r, a)
	if err != nil {
		return nil, err
	}
	return p.finish("Silenced future problems of "+future.Subject(), outcome, nil, p.base+"/known", p.base+"/known"), nil
}

// withdrawSilence removes the silence that covers the problem id, or that has id as its key.
func (p *Pages) withdrawSilence(r *http.Request, id string) (*page, error) {
	verdict := p.src.Verdict(p.src.View())
	next := p.base + "/"
	a := backend.Action{Name: "withdraw_notice", Problems: []string{id}}
	if i := slices.IndexFunc(verdict.Known, func(k backend.SilencedProblem) bool { return k.ID() == id }); i >= 0 {
		a.Problems[0] = verdict.Known[i].Key
	}
	if i := slices.IndexFunc(verdict.Planned, func(k health.Silenced) bool { return k.Key == a.Problems[0] }); i >= 0 {
		a.Planned = verdict.Planned[i].Subject()
	}
	outcome, err := p.src.Execute(r, a)
	return p.finish("Removed the silence", outcome, nil, next, next), err
}
