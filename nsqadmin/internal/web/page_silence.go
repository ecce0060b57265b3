package web

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// silencePage is the form that silences one problem (?id=) or all problems of a kind (?kind=).
type silencePage struct {
	ID, Kind string
	Problems []backend.Problem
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

var (
	errSilenceLimit  = httpapi.NewError(http.StatusBadRequest, "INVALID_LIMIT: give a number of messages such as 5000, or an age such as 26h")
	errLimitExceeded = httpapi.NewError(http.StatusBadRequest, "INVALID_LIMIT: the problem already exceeds this limit")
)

// setLimits parses the optional limits of a silence into n.
func setLimits(n *health.Notice, messages, age string) (err error) {
	if messages = strings.TrimSpace(messages); messages != "" {
		if n.MaxMessages, err = strconv.ParseInt(messages, 10, 64); err != nil || n.MaxMessages < 0 {
			return errSilenceLimit
		}
	}
	if age = strings.TrimSpace(age); age != "" {
		if n.MaxAge, err = time.ParseDuration(age); err != nil || n.MaxAge < 0 {
			return errSilenceLimit
		}
	}
	return nil
}

func (p *Pages) problemsOf(id, kind string) []backend.Problem {
	w := p.src.Verdict(p.src.View())
	return filter(w.Ungrouped, func(x backend.Problem) bool {
		return id != "" && x.ID() == id || id == "" && kind != "" && x.Kind == kind
	})
}

func (p *Pages) silence(w http.ResponseWriter, r *http.Request) (*page, error) {
	if _, role := auth.UserOf(r); role < auth.Operator {
		return nil, backend.ErrForbidden
	}
	data := &silencePage{ID: r.FormValue("id"), Kind: r.FormValue("kind")}
	data.Problems = p.problemsOf(data.ID, data.Kind)
	for _, span := range silenceDurations {
		data.Spans = append(data.Spans, field{span.label, span.name})
	}
	return &page{Template: "known", Title: "Silence problems", Nav: "overview", Frozen: true, Data: data}, nil
}

func (p *Pages) silenceAct(w http.ResponseWriter, r *http.Request) (*page, error) {
	f := r.PostForm
	user, _ := auth.UserOf(r)
	a := backend.Action{Name: "acknowledge_problem"}
	self := p.base + "/"
	if f.Get("action") == "withdraw" {
		a.Name, a.Problems = "withdraw_notice", []string{f.Get("id")}
		results, err := p.src.Execute(r, a)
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
		return nil, backend.ErrInvalidAction
	}
	a.Silence = &health.Notice{Until: silenceDurations[i].until(p.now().UTC()), By: user, Why: cutText(300, strings.TrimSpace(f.Get("why")))}
	if err := setLimits(a.Silence, f.Get("max_messages"), f.Get("max_age")); err != nil {
		return nil, err
	}
	for _, x := range problems {
		if a.Silence.Exceeded(&x.Problem, p.now()) {
			return nil, errLimitExceeded
		}
		a.Problems = append(a.Problems, x.ID())
		a.Silence.Cover([]health.Problem{x.Problem})
	}
	results, err := p.src.Execute(r, a)
	if err != nil {
		return nil, err
	}
	return p.finish("Silenced "+format.Count(len(problems), "problem"), results, nil, self, self), nil
}
