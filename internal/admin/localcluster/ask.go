package localcluster

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/httpclient"
	"nsqraft/internal/api/cluster"
)

const (
	askWithin = 3 * time.Second // timeout of one request
	maxAnswer = 4 << 20         // bytes
	pollPause = 5 * time.Millisecond
)

// Probe is a topic that never exists. Deleting it is a write that is committed normally but
// has no visible effect.
const Probe = "nsqraft-probe"

// ErrNoLeader is returned when no member is the leader.
var ErrNoLeader = errors.New("the cluster has no leader")

// An Answer is a daemon's HTTP response.
type Answer = httpclient.Response

func (c *Config) requestTimeout() time.Duration { return max(askWithin, c.MinTimeout) }

// newHTTPClient returns a client that reuses connections and ignores proxy settings. secure
// may be nil.
func newHTTPClient(secure *tls.Config, dialTimeout time.Duration) *http.Client {
	return &http.Client{Transport: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: dialTimeout}).DialContext,
		TLSClientConfig:     secure,
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     time.Minute,
	}}
}

// Ask sends one HTTP request to p. target is a path with an optional query. The request times
// out after 3 s or Config.MinTimeout, and the body is truncated at 4 MiB.
func (c *Cluster) Ask(ctx context.Context, p *Process, method, target string) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.requestTimeout())
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, c.URL(p)+target, nil)
	if err != nil {
		return Answer{}, err
	}
	resp, err := httpclient.Fetch(c.http.Do, req, maxAnswer)
	if err != nil {
		return Answer{}, fmt.Errorf("request to %s: %w", p.Name, err)
	}
	return *resp, nil
}

// ok is like Ask but returns only the body, and fails unless the status is 200.
func (c *Cluster) ok(ctx context.Context, p *Process, method, target string) ([]byte, error) {
	a, err := c.Ask(ctx, p, method, target)
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("%s answered %s with status %d %s", p.Name, target, a.Status, firstLine(a.Body))
	}
	return a.Body, err
}

func firstLine(text []byte) string {
	line, _, _ := bytes.Cut(bytes.TrimSpace(text), []byte("\n"))
	return string(line[:min(len(line), 200)])
}

// Write sends a no-op write through the member p and returns nil once it is committed.
func (c *Cluster) Write(ctx context.Context, p *Process) error {
	_, err := c.ok(ctx, p, http.MethodPost, "/topic/delete?topic="+Probe)
	return err
}

// Status is a member's own view of its Raft state.
type Status struct {
	Leads bool
	Term  uint64
}

// Status returns the local Raft state of the member p, which contacts no other member for it.
func (c *Cluster) Status(ctx context.Context, p *Process) (Status, error) {
	text, err := c.ok(ctx, p, http.MethodGet, "/metrics")
	if err != nil {
		return Status{}, err
	}
	var s Status
	lines := bufio.NewScanner(bytes.NewReader(text))
	for lines.Scan() {
		name, value, _ := strings.Cut(lines.Text(), " ")
		switch name {
		case "nsqlookupd_raft_is_leader":
			s.Leads = value == "1"
		case "nsqlookupd_raft_term":
			term, err := strconv.ParseFloat(value, 64)
			if err != nil {
				return Status{}, fmt.Errorf("parse the Raft term of %s: %w", p.Name, err)
			}
			s.Term = uint64(term)
		}
	}
	return s, lines.Err()
}

// Leader returns the current leader, or ErrNoLeader. A partitioned leader may not have stepped
// down yet, so if several members claim leadership, the highest term wins.
func (c *Cluster) Leader(ctx context.Context) (*Process, error) {
	members := c.Lookupds()
	statuses := make([]Status, len(members))
	var wg sync.WaitGroup
	for i, p := range members {
		if p.State() == Running {
			wg.Go(func() { statuses[i], _ = c.Status(ctx, p) })
		}
	}
	wg.Wait()
	leader := -1
	for i, s := range statuses {
		if s.Leads && (leader < 0 || s.Term > statuses[leader].Term) {
			leader = i
		}
	}
	if leader < 0 {
		return nil, ErrNoLeader
	}
	return members[leader], nil
}

// An EndedError reports that a process exited while Ready was waiting.
type EndedError struct {
	Name   string // of the process
	LogEnd string // last lines of its log
}

func (e *EndedError) Error() string {
	return fmt.Sprintf("%s exited before the cluster was ready; last log lines:\n%s", e.Name, e.LogEnd)
}

// Ready waits until a write is committed and replicated to every member, every member lists
// every nsqd, every nsqd accepts publishes, and every daemon is healthy. If ctx expires first,
// it returns the unmet condition. It returns an EndedError as soon as a process exits.
func (c *Cluster) Ready(ctx context.Context) error {
	var why error // latest error that was not caused by the expiry of ctx
	for {
		err := c.ready(ctx)
		if err == nil {
			return nil
		}
		if why == nil || ctx.Err() == nil {
			why = err
		}
		for _, p := range c.processes {
			if p.State() == Down {
				return &EndedError{p.Name, p.LogEnd(logEndLines)}
			}
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("not ready: %w", why)
		case <-time.After(pollPause):
		}
	}
}

// ready returns the first readiness condition that is not met, or nil.
func (c *Cluster) ready(ctx context.Context) error {
	if !c.cfg.Unreplicated {
		if err := c.Write(ctx, c.processes[0]); err != nil {
			return err
		}
	}
	for _, p := range c.processes {
		var err error
		switch {
		case p.Role == Lookupd:
			err = c.ReadyMember(ctx, p)
		case p.Role == NSQD && !c.cfg.Unreplicated: // upstream nsqd lacks this route
			_, err = c.ok(ctx, p, http.MethodGet, "/readyz?publish=true")
		default:
			_, err = c.ok(ctx, p, http.MethodGet, "/ping")
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// ReadyMember returns nil if the nsqlookupd p has applied everything committed before the
// call, lists every running nsqd, and passes /readyz. Until /readyz passes, p may serve only
// consistent reads.
func (c *Cluster) ReadyMember(ctx context.Context, p *Process) error {
	body, err := c.ok(ctx, p, http.MethodGet, "/nodes?consistent=true")
	if err != nil {
		return err
	}
	listed, err := parseProducers(body)
	if err != nil {
		return fmt.Errorf("invalid /nodes response from %s: %w", p.Name, err)
	}
	for _, d := range c.NSQDs() {
		if d.State() == Running && !listed[d.TCP] {
			return fmt.Errorf("%s does not list %s", p.Name, d.Name)
		}
	}
	if c.cfg.Unreplicated {
		return nil
	}
	_, err = c.ok(ctx, p, http.MethodGet, "/readyz")
	return err
}

// Producers returns the TCP addresses of the producers that the nsqlookupd p lists at target,
// such as /nodes or /lookup?topic=orders.
func (c *Cluster) Producers(ctx context.Context, p *Process, target string) (map[string]bool, error) {
	body, err := c.ok(ctx, p, http.MethodGet, target)
	if err != nil {
		return nil, err
	}
	return parseProducers(body)
}

func parseProducers(body []byte) (map[string]bool, error) {
	var answer cluster.Nodes
	if err := json.Unmarshal(body, &answer); err != nil {
		return nil, err
	}
	listed := make(map[string]bool)
	for _, p := range answer.Producers {
		listed[net.JoinHostPort(p.BroadcastAddress, strconv.Itoa(p.TCPPort))] = true
	}
	return listed, nil
}

// Topics asks the nsqlookupd p for the names of all topics.
func (c *Cluster) Topics(ctx context.Context, p *Process) ([]string, error) {
	body, err := c.ok(ctx, p, http.MethodGet, "/topics")
	if err != nil {
		return nil, err
	}
	var answer cluster.Topics
	if err := json.Unmarshal(body, &answer); err != nil {
		return nil, fmt.Errorf("invalid /topics response from %s: %w", p.Name, err)
	}
	return answer.Topics, nil
}
