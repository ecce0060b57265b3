package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/policies"
)

const (
	// maxPolicyBody is the maximum size of the body of /policy/set in bytes.
	maxPolicyBody = 16 << 10
	// maxUser is the maximum length of ?user= in bytes.
	maxUser = 200
	// policyTimeout bounds the time that a change spends behind concurrent changes.
	policyTimeout = 20 * time.Second
)

var (
	errPolicyTooBig = httpapi.NewError(http.StatusRequestEntityTooLarge,
		"BODY_TOO_BIG: the body must be at most "+strconv.Itoa(maxPolicyBody)+" bytes")
	errInvalidDryRun     = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_DRY_RUN: the value must be true or false")
	errInvalidIfRevision = httpapi.NewError(http.StatusBadRequest,
		"INVALID_ARG_IF_REVISION: the value must be a revision from GET /policies")
	errInvalidUser = httpapi.NewError(http.StatusBadRequest,
		"INVALID_ARG_USER: the name must be at most "+strconv.Itoa(maxUser)+" bytes of UTF-8 without control characters")
	errPoliciesBusy = &httpapi.Error{
		Status: http.StatusServiceUnavailable,
		Text:   "POLICIES_BUSY: too many concurrent policy changes; this one was not applied, retry it",
		Header: retrySoon,
	}
)

func (s *Server) policyRoutes(rt *httpapi.Router) {
	rt.V1("GET", "/policies", s.metrics.Timed("/policies", "GET", s.listPolicies))
	rt.V1Body("POST", "/policy/set", s.metrics.Timed("/policy/set", "POST", s.setPolicy))
	rt.V1("POST", "/policy/delete", s.metrics.Timed("/policy/delete", "POST", s.deletePolicy))
	rt.V1Body("POST", policy.IdlePath, s.metrics.Timed(policy.IdlePath, "POST", s.answerIdleCheck))
}

// listPolicies serves GET /policies: a policy.Document.
func (s *Server) listPolicies(r *http.Request) (any, error) {
	q, err := parseQuery(r)
	if err != nil {
		return nil, err
	}
	q.topic = "" // a blocking query would otherwise wait for that topic
	view, header, err := s.read(r.Context(), &q, func(_ *Server, v *fsm.View, _ string) (uint64, time.Time) {
		return v.PolicyRevision(), time.Time{}
	})
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Value: s.encodedPolicies(view), Header: s.rules.WithProtection(header)}, nil
}

// A policyChange is a request to set or delete one policy.
type policyChange struct {
	selector   policy.Selector
	next       *policy.Policy // normalized; nil deletes the policy
	dryRun     bool
	ifRevision *uint64 // nil: any
	user       string  // as the client names itself
}

// setPolicy serves POST /policy/set.
func (s *Server) setPolicy(r *http.Request) (any, error) {
	c, _, err := parsePolicyChange(r)
	if err != nil {
		return nil, err
	}
	p, err := readPolicy(r.Body)
	if err != nil {
		return nil, policyError(err)
	}
	c.selector = p.Selector
	c.next = new(p.Normalized())
	return s.changePolicy(r, c)
}

// deletePolicy serves POST /policy/delete.
func (s *Server) deletePolicy(r *http.Request) (any, error) {
	c, params, err := parsePolicyChange(r, "topic", "channel")
	if err != nil {
		return nil, err
	}
	c.selector = policy.Selector{Topic: params.Get("topic"), Channel: params.Get("channel")}
	if err := c.selector.Validate(); err != nil {
		return nil, policyError(err)
	}
	return s.changePolicy(r, c)
}

// parsePolicyChange parses the parameters that /policy/set and /policy/delete share. more names the additional
// parameters that the caller reads from params. Any other parameter is rejected, because ignoring a misspelled one is
// dangerous: a dry run would take effect, or a deletion meant for a channel would remove its topic's policy.
func parsePolicyChange(r *http.Request, more ...string) (c policyChange, params url.Values, err error) {
	if params, err = httpapi.Query(r); err != nil {
		return c, nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(params)) { // sorted, so that a request always gets the same error
		switch value := params.Get(name); name {
		case "dry_run":
			if c.dryRun, err = strconv.ParseBool(value); err != nil {
				return c, nil, errInvalidDryRun
			}
		case "if_revision":
			revision, err := strconv.ParseUint(value, 10, 64)
			if err != nil {
				return c, nil, errInvalidIfRevision
			}
			c.ifRevision = &revision
		case "user": // the name goes into the audit log
			if len(value) > maxUser || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
				return c, nil, errInvalidUser
			}
			c.user = value
		default:
			if !slices.Contains(more, name) {
				return c, nil, httpapi.NewError(http.StatusBadRequest, fmt.Sprintf("INVALID_REQUEST: unknown parameter %.80q", name))
			}
		}
	}
	return c, params, nil
}

// readPolicy decodes and validates a request body.
func readPolicy(body io.Reader) (p policy.Policy, err error) {
	text, err := io.ReadAll(io.LimitReader(body, maxPolicyBody+1))
	tooBig := len(text) > maxPolicyBody
	text = bytes.TrimPrefix(text, []byte("\ufeff")) // Windows editors write a byte-order mark
	switch {
	case err != nil:
		return p, httpapi.NewError(http.StatusBadRequest, "INVALID_REQUEST")
	case tooBig:
		return p, errPolicyTooBig
	case !json.Valid(text) || bytes.TrimSpace(text)[0] != '{':
		return p, fmt.Errorf("%w: the body must be one JSON object", policy.ErrInvalid)
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&p)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return p, fmt.Errorf("%w: %s must be %s, not the JSON %s",
			policy.ErrInvalid, strings.TrimPrefix(wrong.Field, "Selector."), jsonForm(wrong.Type), wrong.Value)
	} else if errors.Is(err, policy.ErrInvalid) {
		return p, err
	} else if err != nil {
		return p, fmt.Errorf("%w: %s", policy.ErrInvalid, strings.TrimPrefix(err.Error(), "json: "))
	}
	return p, p.Validate()
}

// jsonForm describes the JSON value that a field of policy.Policy requires.
func jsonForm(t reflect.Type) string {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch {
	case t == reflect.TypeFor[policy.Duration]():
		return `a duration string such as "90s" or "7d"`
	case t.Kind() == reflect.String:
		return "a string"
	case t.Kind() == reflect.Bool:
		return "true or false"
	}
	return "a whole number such as 100"
}

// policyError converts an error of package policy to an HTTP error, and returns others unchanged.
func policyError(err error) error {
	_, cycle := errors.AsType[*policy.CycleError](err)
	switch {
	case cycle:
		return httpapi.NewError(http.StatusConflict, "POLICY_CYCLE: "+err.Error())
	case errors.Is(err, policy.ErrInvalid):
		return httpapi.NewError(http.StatusBadRequest, "INVALID_POLICY: "+strings.TrimPrefix(err.Error(), policy.ErrInvalid.Error()+": "))
	case errors.Is(err, policy.ErrNotFound):
		return httpapi.NewError(http.StatusNotFound, "POLICY_NOT_FOUND: "+err.Error())
	case errors.Is(err, policy.ErrTooMany):
		return httpapi.NewError(http.StatusBadRequest, "TOO_MANY_POLICIES: "+err.Error())
	}
	return err
}

// changePolicy applies c and returns the resulting policy.Document. A dry run only returns the document.
//
// The FSM does not interpret policies, and two valid changes can be invalid together, as in a dead-letter cycle.
// changePolicy therefore validates the whole resulting set against a linearizable read, and commits c by
// compare-and-set on that revision. It starts again if another member has committed a change first.
func (s *Server) changePolicy(r *http.Request, c policyChange) (any, error) {
	ctx, cancel := context.WithTimeout(r.Context(), policyTimeout)
	defer cancel()

	if c.dryRun {
		view, _, after, err := s.planPolicyChange(ctx, c)
		if err != nil {
			return nil, err
		}
		return policy.Document{
			Cluster:  s.member.ClusterID(),
			Revision: view.PolicyRevision(),
			Changed:  view.PoliciesChanged(),
			Policies: after.All(),
		}, nil
	}

	// The changes of one member take turns, because they would defeat each other's compare-and-set. The quorum is
	// checked first, so that without one, all requests fail together instead of one per turn.
	if err := s.awaitConsistent(ctx); err != nil {
		return nil, err
	}
	if !s.policyTurns.begin(ctx) {
		return nil, errPoliciesBusy
	}
	defer s.policyTurns.end()

	for ctx.Err() == nil {
		// ctx only decides whether another attempt begins. An attempt uses the request's context and the timeouts of
		// its own steps.
		view, previous, _, err := s.planPolicyChange(r.Context(), c)
		if err != nil {
			return nil, err
		}

		// The audit log entry is part of the mutation, so it is recorded exactly if the change takes effect.
		entry := newPolicyEvent(c, previous, s.authorOf(r), time.Now())
		update := &fsmpb.UpdatePolicies{Before: view.PolicyRevision(), Audit: entry.record()}
		if c.next != nil {
			update.Set = []*fsmpb.Policy{policies.Stored(*c.next)}
		} else {
			update.Remove = []*fsmpb.Policy{policies.Stored(policy.Policy{Selector: c.selector})}
		}

		result, err := s.commit(r, fsm.UpdatePolicies(update))
		if err != nil {
			return nil, err
		}
		if result == fsm.ResultOK { // otherwise the revision has changed since the read
			s.logger.Info("DB: " + entry.Text)
			return s.policiesAfter(r.Context(), update.Before)
		}
	}
	return nil, errPoliciesBusy
}

// planPolicyChange returns the current state, the policy that c replaces or nil, and the policies
// that result from c. Its errors are *httpapi.Error.
func (s *Server) planPolicyChange(
	ctx context.Context, c policyChange,
) (view *fsm.View, previous *policy.Policy, after *policy.Set, err error) {
	if err := s.awaitConsistent(ctx); err != nil {
		return nil, nil, nil, err
	}
	view = s.reg.View()
	if c.ifRevision != nil && *c.ifRevision != view.PolicyRevision() {
		return nil, nil, nil, httpapi.NewError(http.StatusConflict, fmt.Sprintf(
			"POLICY_CONFLICT: the policies are at revision %d, not %d; read them again",
			view.PolicyRevision(), *c.ifRevision))
	}
	all := policies.Of(view)
	if i := slices.IndexFunc(all, func(p policy.Policy) bool { return p.Selector == c.selector }); i >= 0 {
		previous = new(all[i])
		all = slices.Delete(all, i, i+1)
	}
	if c.next != nil {
		all = append(all, *c.next)
	} else if previous == nil {
		return nil, nil, nil, policyError(fmt.Errorf("%w: %s", policy.ErrNotFound, c.selector))
	}
	after, err = policy.NewSet(all)
	return view, previous, after, policyError(err)
}

// policiesAfter returns the policy.Document once this member has applied a revision after before.
func (s *Server) policiesAfter(ctx context.Context, before uint64) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, s.mutationTimeout)
	defer cancel()
	for {
		view := s.reg.View()
		if view.PolicyRevision() > before {
			return s.encodedPolicies(view), nil
		}
		select {
		case <-s.reg.Changed(view):
		case <-ctx.Done():
			return nil, errUnknownOutcome
		}
	}
}
