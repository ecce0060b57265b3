package clusterinfo

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/ctxtime"
)

// policiesLimit is the maximum size of a policy.Document. It admits policy.MaxPolicies policies.
const policiesLimit = 16 << 20

var (
	// ErrNoPolicies is returned for the daemons of upstream NSQ, which have no policies.
	ErrNoPolicies = errors.New("this version does not support policies")
	// ErrPolicyConflict is returned if the policies have changed since a PolicyChange was planned.
	ErrPolicyConflict = errors.New("the policies were changed by someone else in the meantime")
)

// Policies returns the policies from the first of lookupds that responds. The error is ErrNoPolicies
// if none of them supports policies.
func (c *Client) Policies(ctx context.Context, lookupds []string) (*policy.Document, error) {
	return c.firstPolicyResponse(lookupds, func(address string) (*policy.Document, error) {
		return c.policyRequest(ctx, address, &request{path: "/policies"})
	})
}

// NSQDPolicies returns the policies that one nsqd enforces. The error wraps ErrNoPolicies if the nsqd
// does not support policies.
func (c *Client) NSQDPolicies(ctx context.Context, nsqd string) (*policy.Document, error) {
	doc, err := c.policyRequest(ctx, nsqd, &request{path: "/policies"})
	return doc, wrapDaemonError(nsqd, err)
}

// ApplyPolicyChange commits change in the cluster of lookupds, and returns the new policies. With dry,
// the cluster only checks the change and the client's role. The error wraps ErrPolicyConflict if the
// policies are no longer at change.Revision, and ErrUnknownOutcome if the change may still take effect.
func (c *Client) ApplyPolicyChange(ctx context.Context, lookupds []string, change *PolicyChange, dry bool) (*policy.Document, error) {
	path, query := "/policy/set", make(url.Values)
	var body []byte
	if change.New == nil {
		path, query = "/policy/delete", object{change.Topic, change.Channel}.query()
	} else {
		var err error
		if body, err = json.Marshal(change.New); err != nil {
			return nil, err
		}
	}

	query.Set("if_revision", strconv.FormatUint(change.Revision, 10))
	if change.User != "" {
		query.Set("user", change.User)
	}
	if dry {
		query.Set("dry_run", "true")
	}

	for begun := time.Now(); ; {
		doc, err := c.firstPolicyResponse(lookupds, func(address string) (*policy.Document, error) {
			return c.policyRequest(ctx, address, &request{method: http.MethodPost, path: path, query: query, body: body})
		})
		// A member that has just started has not yet reported which features it supports.
		if errorCode(err) != "OLDER_MEMBER" || time.Since(begun) > youngTimeout || !ctxtime.Sleep(ctx, youngRetry) {
			return doc, err
		}
	}
}

// firstPolicyResponse calls ask for each of lookupds in order. It stops at a success, at a refusal that
// every member would repeat, and at a change that may have taken effect.
func (c *Client) firstPolicyResponse(lookupds []string, ask func(address string) (*policy.Document, error)) (*policy.Document, error) {
	var failed []*DaemonError
	for _, address := range distinct(lookupds) {
		c.isLookupd(address, "/cluster") // nsqd has /policies too, so that path does not select the token
		doc, err := ask(address)
		status, answered := errors.AsType[*StatusError](err)
		switch {
		case err == nil:
			return doc, nil
		case errors.Is(err, ErrNoPolicies):
		case errors.Is(err, ErrUnknownOutcome), errors.Is(err, ErrPolicyConflict),
			answered && status.Status < http.StatusInternalServerError:
			return nil, wrapDaemonError(address, err)
		default:
			failed = append(failed, &DaemonError{address, err})
		}
	}
	if len(failed) == 0 {
		return nil, ErrNoPolicies
	}
	return nil, failure(failed, len(failed))
}

// policyRequest sends q, whose response is a policy.Document.
func (c *Client) policyRequest(ctx context.Context, address string, q *request) (*policy.Document, error) {
	doc := new(policy.Document)
	q.limit = policiesLimit
	q.read = func(body io.Reader, h http.Header) error {
		text, err := io.ReadAll(body)
		if err != nil {
			return err
		}
		return decodePolicies(text, h, doc)
	}
	err := c.do(ctx, address, q)
	switch code := errorCode(err); {
	case code == "NOT_FOUND":
		return nil, ErrNoPolicies
	case code == "POLICY_CONFLICT":
		return nil, ErrPolicyConflict
	case err != nil:
		return nil, err
	}
	if doc.Policies == nil {
		doc.Policies = []policy.Policy{}
	}
	return doc, nil
}

// decodePolicies decodes a response into doc, including doc.Unknown.
func decodePolicies(text []byte, h http.Header, doc *policy.Document) (err error) {
	if err := decodeText(text, h, doc); err != nil {
		return err
	}
	doc.Unknown, err = policy.UnknownSettings(text)
	return err
}

// errorCode returns the code of the error response in err, such as OLDER_MEMBER, without the
// explanation that follows it. It returns "" for other errors.
func errorCode(err error) string {
	e, ok := errors.AsType[*StatusError](err)
	if !ok {
		return ""
	}
	code, _, _ := strings.Cut(e.Text, ":")
	return code
}
