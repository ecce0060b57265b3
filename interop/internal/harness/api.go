package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"
)

// RequestTimeout limits one HTTP request of a test, other than a blocking query. It is long because
// the machine may be busy.
const RequestTimeout = 15 * time.Second

// Client sends the tests' HTTP requests. It does not follow redirects.
var Client = &http.Client{
	Timeout:       time.Minute, // Request sets a shorter deadline
	CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
}

// A Response is an HTTP response whose body has been read.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// Request sends one HTTP request for target (path and query) to addr (host:port) and reads up to 64
// MiB of the response, within RequestTimeout. No HTTP status is an error.
func Request(method, addr, target, body string) (Response, error) {
	ctx, cancel := context.WithTimeout(context.Background(), RequestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+target, strings.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	// go-nsq and nsqadmin send the same header.
	req.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	resp, err := Client.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, 64<<20))
	if err != nil {
		return Response{}, fmt.Errorf("%s %s: read body: %w", method, target, err)
	}
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: b}, nil
}

// Get sends a GET request and decodes the JSON response into v. A status other than 200 is an
// error.
func Get(addr, target string, v any) error {
	a, err := Request("GET", addr, target, "")
	if err != nil {
		return err
	}
	if a.Status != http.StatusOK {
		return fmt.Errorf("GET %s%s: status %d: %s", addr, target, a.Status, a.Body)
	}
	if err := json.Unmarshal(a.Body, v); err != nil {
		return fmt.Errorf("GET %s%s: %w in %q", addr, target, err, a.Body)
	}
	return nil
}

// MustSend sends a request and returns the response body. It fails the test unless the status is
// 200.
func MustSend(t testing.TB, method, addr, target, body string) string {
	t.Helper()
	a, err := Request(method, addr, target, body)
	if err != nil {
		t.Fatal(err)
	}
	if a.Status != http.StatusOK {
		t.Fatalf("%s %s%s: status %d: %s", method, addr, target, a.Status, a.Body)
	}
	return string(a.Body)
}

// Snapshot asks the member at addr to take a Raft snapshot and returns the last response. On a busy
// machine a snapshot can outlast the request, so Snapshot retries after status 504 or
// SNAPSHOT_IN_PROGRESS, for up to ReadyTimeout.
func Snapshot(addr string) (a Response, err error) {
	for begun := time.Now(); time.Since(begun) < ReadyTimeout; time.Sleep(100 * time.Millisecond) {
		a, err = Request("POST", addr, "/cluster/snapshot", "")
		if err != nil || (a.Status != http.StatusGatewayTimeout && !bytes.Contains(a.Body, []byte("SNAPSHOT_IN_PROGRESS"))) {
			break
		}
	}
	return a, err
}

// MustSnapshot makes the member at addr take a snapshot, or fails the test.
func MustSnapshot(t testing.TB, addr string) {
	t.Helper()
	if a, err := Snapshot(addr); err != nil || a.Status != http.StatusOK {
		t.Fatalf("snapshot request: status %d: %s, %v; want status 200", a.Status, a.Body, err)
	}
}

// A Producer is an nsqd as /lookup and /nodes list it.
type Producer struct {
	BroadcastAddress string   `json:"broadcast_address"`
	TCPPort          int      `json:"tcp_port"`
	HTTPPort         int      `json:"http_port"`
	Topics           []string `json:"topics"`     // only in /nodes
	Tombstones       []bool   `json:"tombstones"` // only in /nodes, one for each of Topics
}

// Addr returns the nsqd's HTTP address, which identifies it in the tests.
func (p Producer) Addr() string { return fmt.Sprintf("%s:%d", p.BroadcastAddress, p.HTTPPort) }

// A Lookup is a decoded response of /lookup.
type Lookup struct {
	Channels  []string   `json:"channels"`
	Producers []Producer `json:"producers"`
}

// Lists returns an error unless the HTTP addresses of the producers are exactly want, in any order.
func (l Lookup) Lists(want ...string) error {
	var got []string
	for _, p := range l.Producers {
		got = append(got, p.Addr())
	}
	slices.Sort(got)
	want = slices.Sorted(slices.Values(want))
	if !slices.Equal(got, want) {
		return fmt.Errorf("producers %v, want %v", got, want)
	}
	return nil
}

// Lookup decodes a response of /lookup. It does not check the status.
func (r Response) Lookup() (Lookup, error) {
	var l Lookup
	if err := json.Unmarshal(r.Body, &l); err != nil {
		return l, fmt.Errorf("%w in %q", err, r.Body)
	}
	return l, nil
}

// LookupOf queries /lookup for topic on the nsqlookupd at addr. An unknown topic is an error.
func LookupOf(addr, topic string) (Lookup, error) {
	var l Lookup
	err := Get(addr, "/lookup?topic="+topic, &l)
	return l, err
}

// Listed returns a check that every nsqlookupd in addrs lists exactly the producers in want for
// topic. Both addrs and want are HTTP addresses.
func Listed(addrs []string, topic string, want ...string) func() error {
	return func() error {
		var errs []error
		for _, addr := range addrs {
			l, err := LookupOf(addr, topic)
			if err == nil {
				err = l.Lists(want...)
			}
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: /lookup of %s: %w", addr, topic, err))
			}
		}
		return errors.Join(errs...)
	}
}

// Names decodes a response of /topics or /channels and returns the sorted names. A status other
// than 200 is an error.
func (r Response) Names() ([]string, error) {
	if r.Status != http.StatusOK {
		return nil, fmt.Errorf("status %d: %s", r.Status, r.Body)
	}
	var v struct {
		Topics   []string `json:"topics"`
		Channels []string `json:"channels"`
	}
	if err := json.Unmarshal(r.Body, &v); err != nil {
		return nil, fmt.Errorf("%w in %q", err, r.Body)
	}
	all := append(v.Topics, v.Channels...)
	slices.Sort(all)
	return all, nil
}

// Names requests target, which is /topics or /channels with a query, from the nsqlookupd at addr
// and returns the sorted names.
func Names(addr, target string) ([]string, error) {
	a, err := Request("GET", addr, target, "")
	if err != nil {
		return nil, err
	}
	all, err := a.Names()
	if err != nil {
		return nil, fmt.Errorf("%s%s: %w", addr, target, err)
	}
	return all, nil
}

// NodesOf returns the producers in /nodes of the nsqlookupd at addr, keyed by HTTP address. It
// returns an error if a producer is listed twice or does not have one tombstone flag per topic.
func NodesOf(addr string) (map[string]Producer, error) {
	var v struct {
		Producers []Producer `json:"producers"`
	}
	if err := Get(addr, "/nodes", &v); err != nil {
		return nil, err
	}
	nodes := make(map[string]Producer)
	for _, p := range v.Producers {
		if _, twice := nodes[p.Addr()]; twice {
			return nil, fmt.Errorf("%s: /nodes lists %s twice", addr, p.Addr())
		}
		if len(p.Topics) != len(p.Tombstones) {
			return nil, fmt.Errorf("%s: /nodes: %d topics and %d tombstones of %s", addr, len(p.Topics), len(p.Tombstones), p.Addr())
		}
		nodes[p.Addr()] = p
	}
	return nodes, nil
}

// PropagationTimeout limits the time until a change is visible on every nsqlookupd. It includes nsqd's own
// delay, because nsqd registers a change after acknowledging it. It is shorter than the 15 to 30 s
// that upstream nsqd needs to detect a lost connection.
const PropagationTimeout = 10 * time.Second

// Named returns a check that every nsqlookupd in addrs responds to target with exactly the names in
// want, which must be sorted.
func Named(addrs []string, target string, want ...string) func() error {
	return func() error {
		for _, addr := range addrs {
			got, err := Names(addr, target)
			if err != nil {
				return err
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("%s%s: %v, want %v", addr, target, got, want)
			}
		}
		return nil
	}
}

// Zeros is an endless reader of zero bytes.
type Zeros struct{}

func (Zeros) Read(b []byte) (int, error) { clear(b); return len(b), nil }
