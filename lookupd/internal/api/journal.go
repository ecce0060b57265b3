package api

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/httpapi"
)

var (
	errMissingID = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_ID")
	errInvalidID = httpapi.NewError(http.StatusBadRequest,
		"INVALID_ARG_ID: the id must be 1 to "+strconv.Itoa(fsm.MaxNoteID)+" bytes of UTF-8")
	errInvalidAfter = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_AFTER")
	errInvalidNote  = httpapi.NewError(http.StatusBadRequest, "INVALID_BODY: the body must be a JSON object")
	errNoteEncoding = httpapi.NewError(http.StatusBadRequest, "INVALID_BODY: the body must be valid UTF-8")

	errTooManySilences = httpapi.NewError(http.StatusConflict,
		"TOO_MANY_SILENCES: the registry cannot store another silence; remove one with nsqctl silence delete")
)

// journalRoutes adds the routes of the audit log (journal) and silences (notices); see fsm.Note.
func (s *Server) journalRoutes(rt *httpapi.Router) {
	for _, route := range []struct {
		method, path string
		handle       func(method, path string, h httpapi.Handler)
		handler      httpapi.Handler
	}{
		{"GET", "/journal", rt.V1, s.listJournal},
		{"POST", "/journal", rt.V1Body, s.record},
		{"GET", "/notices", rt.V1, s.listNotices},
		{"POST", "/notices", rt.V1Body, s.acknowledge},
		{"POST", "/notices/withdraw", rt.V1, s.withdrawNotice},
	} {
		route.handle(route.method, route.path, s.metrics.Timed(route.path, route.method, route.handler))
	}
}

// listJournal returns the audit log, oldest entry first. ?after= selects the entries after that
// index.
func (s *Server) listJournal(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	var after uint64
	if params.Has("after") {
		if after, err = strconv.ParseUint(params.Get("after"), 10, 64); err != nil {
			return nil, errInvalidAfter
		}
	}
	view, header, err := s.read(r.Context(), &q, func(_ *Server, v *fsm.View, _ string) (uint64, time.Time) {
		return v.JournalChanged(), time.Time{}
	})
	if err != nil {
		return nil, err
	}
	answer := cluster.Journal{Index: view.Index(), Entries: []cluster.JournalEntry{}}
	for _, n := range view.Journal() {
		if n.Index > after {
			answer.Entries = append(answer.Entries, cluster.JournalEntry{Index: n.Index, ID: n.ID, Text: n.Text})
		}
	}
	return &httpapi.Response{Value: answer, Header: header}, nil
}

// listNotices returns one silence per problem, oldest first.
func (s *Server) listNotices(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	view, header, err := s.read(r.Context(), &q, func(_ *Server, v *fsm.View, _ string) (uint64, time.Time) {
		return v.NoticesChanged(), time.Time{}
	})
	if err != nil {
		return nil, err
	}
	answer := cluster.Notices{Index: view.Index(), Notices: []cluster.Notice{}}
	for _, n := range view.Notices() {
		answer.Notices = append(answer.Notices, cluster.Notice{Problem: n.ID, Text: n.Text})
	}
	return &httpapi.Response{Value: answer, Header: header}, nil
}

// record adds an audit log entry. It succeeds without effect if the ID already exists.
func (s *Server) record(r *http.Request) (any, error) {
	id, entry, err := noteArgs(r, fsm.MaxEntry)
	if err != nil {
		return nil, err
	}
	entry, err = s.authorOf(r).signEntry(entry)
	if err != nil {
		return nil, err
	}
	return nil, s.commitNote(r, fsm.Record(id, entry))
}

func (s *Server) acknowledge(r *http.Request) (any, error) {
	id, notice, err := noteArgs(r, fsm.MaxNotice)
	if err != nil {
		return nil, err
	}
	notice, err = s.authorOf(r).signSilence(notice)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), s.mutationTimeout)
	defer cancel()
	r = r.WithContext(ctx)
	concurrent := s.silencing.Add(1)
	defer s.silencing.Add(-1)
	if err := s.makeSpaceForSilence(r, id, int(concurrent)); err != nil {
		return nil, err
	}
	if err := s.commitNote(r, fsm.Acknowledge(id, notice)); err != nil {
		return nil, err
	}
	s.logger.Info("a warning was silenced", "problem", id, "silence", string(notice))
	return nil, nil
}

// makeSpaceForSilence returns nil if the registry can store a silence of the problem id without evicting another. It
// removes expired silences if necessary. concurrent is the number of silences that this member is adding.
func (s *Server) makeSpaceForSilence(r *http.Request, id string, concurrent int) error {
	s.reg.Consistent(r.Context()) // without a leader, the commit waits longer for one, and reports the failure
	view := s.reg.View()
	if slices.ContainsFunc(view.Notices(), func(n fsm.Note) bool { return n.ID == id }) {
		return nil // it replaces that silence
	}
	lacking := concurrent - view.NoticeCapacity()
	for _, n := range view.Notices() {
		if lacking <= 0 {
			break
		}
		var silence struct {
			Until time.Time `json:"until"`
		}
		if json.Unmarshal(n.Text, &silence) != nil || silence.Until.IsZero() || silence.Until.After(time.Now()) {
			continue
		}
		if err := s.commitNote(r, fsm.Acknowledge(n.ID, nil)); err != nil {
			return err
		}
		lacking--
	}
	if lacking > 0 {
		return errTooManySilences
	}
	return nil
}

// withdrawNotice removes a silence. It also succeeds if there is none.
func (s *Server) withdrawNotice(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	id, err := idArg(params)
	if err != nil {
		return nil, err
	}
	if err := s.commitNote(r, fsm.Acknowledge(id, nil)); err != nil {
		return nil, err
	}
	by := s.authorOf(r)
	s.logger.Info("a silence was removed", "problem", id, "user", by.user, "remote", by.address)
	return nil, nil
}

func (s *Server) commitNote(r *http.Request, m *fsmpb.Mutation) error {
	_, err := s.commit(r, m)
	return err
}

// noteArgs returns the id parameter and the compacted request body, which must be a JSON object
// no larger than most bytes.
func noteArgs(r *http.Request, most int) (id string, text []byte, err error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return "", nil, err
	}
	if id, err = idArg(params); err != nil {
		return "", nil, err
	}
	body, err := io.ReadAll(io.LimitReader(r.Body, int64(most)+1))
	if err != nil {
		return "", nil, httpapi.NewError(http.StatusBadRequest, "INVALID_REQUEST")
	}
	if len(body) > most {
		return "", nil, httpapi.NewError(http.StatusRequestEntityTooLarge,
			"BODY_TOO_BIG: the body must be at most "+strconv.Itoa(most)+" bytes")
	}
	if !utf8.Valid(body) {
		return "", nil, errNoteEncoding
	}
	var compact bytes.Buffer
	if json.Compact(&compact, body) != nil || compact.Bytes()[0] != '{' {
		return "", nil, errInvalidNote
	}
	return id, compact.Bytes(), nil
}

func idArg(params url.Values) (string, error) {
	if !params.Has("id") {
		return "", errMissingID
	}
	id := params.Get("id")
	if id == "" || len(id) > fsm.MaxNoteID || !utf8.ValidString(id) {
		return "", errInvalidID
	}
	return id, nil
}
