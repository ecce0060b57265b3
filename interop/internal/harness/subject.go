package harness

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Reachable is a flag for StartSubject that replaces the unresolvable default broadcast address, so
// that nsqd can query the nsqlookupd's /channels.
const Reachable = "--broadcast-address=127.0.0.1"

const (
	// ReplyTimeout limits the wait for one reply, and for the connection to close
	// after a fatal error.
	ReplyTimeout = 3 * time.Second
	// MaxReply is the maximum size of a reply in bytes.
	MaxReply = 1 << 20
)

// A Subject is an nsqlookupd or nsqd against which test scenarios run. Its methods normalise
// responses, so that those of upstream NSQ and nsqraft can be compared.
type Subject struct {
	*Process
	T       testing.TB
	TCP     string
	HTTP    string
	Version string // the daemon's version; NewSubject leaves it empty if /info requires TLS
	Conns   map[string]net.Conn

	// Set only for an nsqd.
	Data string            // data path
	IDs  map[string]string // IDs of the delivered messages, keyed by body

	// IgnoreSyncing makes Normalise omit what an nsqd that syncs its publishes reports differently: the number
	// of messages on disk, and the keys of nsqd.dat that describe its further files.
	IgnoreSyncing bool
}

// StartSubject starts a standalone nsqlookupd and waits until it responds. which is "stock" or
// "ours". Apart from flags, it passes only flags that upstream NSQ supports.
func StartSubject(t testing.TB, which string, flags ...string) *Subject {
	t.Helper()
	bin := UpstreamBin("nsqlookupd")
	if which == "ours" {
		bin = NSQRaftBin("nsqlookupd")
	}
	tcp, http := FreeAddr(t), FreeAddr(t)
	p := NewProcess(t, which+"-nsqlookupd", bin, append([]string{
		"--tcp-address=" + tcp, "--http-address=" + http, "--broadcast-address=subject.example"}, flags...)...)
	p.MustStart()
	AwaitPing(t, p, http)
	return NewSubject(t, p, tcp, http)
}

// NewSubject returns a Subject for a running process that listens on the given TCP and HTTP
// addresses.
func NewSubject(t testing.TB, p *Process, tcp, http string) *Subject {
	t.Helper()
	s := &Subject{Process: p, T: t, TCP: tcp, HTTP: http, Conns: make(map[string]net.Conn)}
	var info struct {
		Version string `json:"version"`
	}
	if a, err := Request("GET", http, "/info", ""); err != nil || a.Status != 403 {
		if err := Get(http, "/info", &info); err != nil {
			t.Fatal(err)
		}
	}
	s.Version = info.Version
	t.Cleanup(func() {
		for _, conn := range s.Conns {
			conn.Close()
		}
	})
	return s
}

// Conn returns the TCP connection with the given name, and opens it on first use.
func (s *Subject) Conn(name string) net.Conn {
	s.T.Helper()
	if conn := s.Conns[name]; conn != nil {
		return conn
	}
	conn, err := net.DialTimeout("tcp", s.TCP, ReplyTimeout)
	if err != nil {
		s.T.Fatalf("dial %s: %v", s.Name, err)
	}
	s.Conns[name] = conn
	return conn
}

// Replies reads up to n V1 replies from the named connection and returns them separated by spaces.
// A read error is appended and ends the result. An E_ reply is fatal: Replies appends the outcome
// of one more read, normally "closed", and drops the connection.
func (s *Subject) Replies(name string, n int) string {
	conn := s.Conns[name]
	var got []string
	for range n {
		reply, err := s.Reply(conn)
		if err != nil {
			return strings.Join(append(got, ClosedOr(err).Error()), " ")
		}
		got = append(got, reply)
		if strings.HasPrefix(reply, `"E_`) {
			if reply, err = s.Reply(conn); err == nil {
				got = append(got, "and then", reply)
			} else {
				got = append(got, ClosedOr(err).Error())
			}
			s.Drop(name)
			break
		}
	}
	return strings.Join(got, " ")
}

// Drop closes the named connection and waits until /debug no longer lists its producer. The wait is
// needed because nsqraft commits the end of the session after the connection closes.
func (s *Subject) Drop(name string) {
	s.T.Helper()
	local := s.Conns[name].LocalAddr().String()
	s.Conns[name].Close()
	delete(s.Conns, name)
	Eventually(s.T, ReplyTimeout, s.Name+" removes the producer "+local, func() error {
		a, err := Request("GET", s.HTTP, "/debug", "")
		if err == nil && bytes.Contains(a.Body, []byte(local)) {
			err = fmt.Errorf("/debug: %s", a.Body)
		}
		return err
	})
}

// Reply reads one length-prefixed V1 reply within ReplyTimeout. It returns a JSON object
// normalised, and any other reply quoted.
func (s *Subject) Reply(conn net.Conn) (string, error) {
	conn.SetDeadline(time.Now().Add(ReplyTimeout))
	var size [4]byte
	if _, err := io.ReadFull(conn, size[:]); err != nil {
		return "", err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > MaxReply {
		return "", fmt.Errorf("reply of %d bytes", n)
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(conn, b); err != nil {
		return "", err
	}
	if bytes.HasPrefix(b, []byte("{")) {
		return s.Normalise(b), nil
	}
	return fmt.Sprintf("%q", b), nil
}

// Identify returns an encoded IDENTIFY command with the given body.
func Identify(body string) string {
	b := binary.BigEndian.AppendUint32([]byte("IDENTIFY\n"), uint32(len(body)))
	return string(b) + body
}

// ErrClosed stands for a connection that the server has closed.
var ErrClosed = errors.New("closed")

// ClosedOr returns ErrClosed for EOF, ECONNRESET and EPIPE, because timing decides which of them a
// closed connection reports. It returns the error "silence" for a timeout, and any other error
// unchanged.
func ClosedOr(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ErrClosed
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("silence")
	}
	return err
}

// additive lists the response fields that nsqraft has and upstream NSQ v1.3.0 lacks. Upstream
// clients ignore them.
var additive = []string{"topology_zone", "topology_region", "progress", "refusals", "crashes", "durability", "damage", "disk_hung_seconds", "last_finish_ts", "finish_rate", "oldest_in_flight_seconds", "last_publish_ts", "untrusted_lookupds", "unapplied_files", "ignored_flags", "client_access", "paused_ts", "retention"}

// Normalise returns a JSON body in a comparable form. It sorts keys and arrays (upstream's order is
// random), removes the additive fields and replaces values that vary between runs with
// placeholders. A body that is not JSON is passed through PlainText and quoted.
func (s *Subject) Normalise(body []byte) string {
	var v any
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.UseNumber()
	if err := dec.Decode(&v); err != nil {
		return fmt.Sprintf("%q", s.PlainText(string(body)))
	}
	b, err := marshal(s.normaliseValue("", v))
	if err != nil {
		s.T.Fatalf("normalise %q: %v", body, err)
	}
	return b
}

// normaliseValue normalises the decoded JSON value v of the field key, as Normalise describes. It modifies
// maps and slices in place.
func (s *Subject) normaliseValue(key string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range additive {
			delete(v, name)
		}
		if s.IgnoreSyncing {
			for _, name := range []string{"backend_depth", "checksums", "checksums_marker", "format", "message_log"} {
				delete(v, name)
			}
		}
		s.pairTombstones(v)
		if key == "memory" {
			return slices.Sorted(maps.Keys(v))
		}
		for k, e := range v {
			v[k] = s.normaliseValue(k, e)
		}
		return v
	case []any:
		for i, e := range v {
			v[i] = s.normaliseValue(key, e)
		}
		slices.SortFunc(v, func(a, b any) int {
			x, _ := marshal(a)
			y, _ := marshal(b)
			return cmp.Compare(x, y)
		})
		return v
	case string:
		return s.normaliseString(key, v)
	case json.Number:
		switch {
		case key == "tcp_port" && v.String() == PortOf(s.TCP):
			return "OWN TCP PORT"
		case key == "http_port" && v.String() == PortOf(s.HTTP):
			return "OWN HTTP PORT"
		case key == "last_update", key == "start_time", key == "connect_ts":
			return "TIME"
		case key == "https_port" && v.String() != "0":
			return "HTTPS PORT"
		case key == "value": // of a percentile
			return "NUMBER"
		case key == "tombstoned_at":
			// Without a tombstone, upstream reports the overflowed UnixNano of the zero time.
			if ns, err := v.Int64(); err == nil && ns > 0 {
				return "TIME"
			}
			return "NEVER"
		}
	}
	return v
}

// pairTombstones merges the parallel arrays topics and tombstones of /nodes into one map, so that
// sorting keeps each topic with its flag.
func (s *Subject) pairTombstones(v map[string]any) {
	topics, ok := v["topics"].([]any)
	tombstones, ok2 := v["tombstones"].([]any)
	if !ok || !ok2 || len(topics) != len(tombstones) {
		return
	}
	pairs := make(map[string]any)
	for i, topic := range topics {
		pairs[fmt.Sprint(topic)] = tombstones[i]
	}
	v["topics"] = pairs
	delete(v, "tombstones")
}

// normaliseString returns the string value v of the field key, with the parts that vary between
// runs replaced by placeholders.
func (s *Subject) normaliseString(key, v string) string {
	host, _, err := net.SplitHostPort(v)
	own, _ := os.Hostname()
	switch {
	case (key == "remote_address" || key == "id") && err == nil && host == "127.0.0.1":
		return "ADDR"
	case key == "version" && v == s.Version:
		return "OWN VERSION"
	case key == "tls_cipher_suite" && v == "Unknown 4865": // upstream has no names for TLS 1.3 cipher suites
		return tls.CipherSuiteName(tls.TLS_AES_128_GCM_SHA256)
	case key == "hostname" && v == own:
		return "OWN HOSTNAME"
	}
	return s.PlainText(v)
}

// marshal encodes v as JSON on one line, without HTML escapes.
func marshal(v any) (string, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return "", err
	}
	return strings.TrimSuffix(b.String(), "\n"), nil
}
