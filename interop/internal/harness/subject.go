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

// Reachable has a nsqlookupd of one node say where it answers /channels.
const Reachable = "--broadcast-address=127.0.0.1"

const (
	// ReplyTimeout bounds the wait for one V1 reply, and for the close that
	// follows a fatal one.
	ReplyTimeout = 3 * time.Second
	// MaxReply bounds one V1 reply.
	MaxReply = 1 << 20
)

// A Subject is one nsqlookupd, or nsqd, that stories are told to.
type Subject struct {
	*Process
	T       testing.TB
	TCP     string
	HTTP    string
	Version string // its own, from /info; empty if it answers over TLS only
	Conns   map[string]net.Conn

	// Of an nsqd alone.
	Data string            // its data path
	IDs  map[string]string // the ids of the messages that it has sent, by their bodies
}

// StartSubject starts a single nsqlookupd, stock or ours, with none but stock's flags.
func StartSubject(t testing.TB, which string, flags ...string) *Subject {
	t.Helper()
	bin := StockBin("nsqlookupd")
	if which == "ours" {
		bin = OurBin("nsqlookupd")
	}
	tcp, http := FreeAddr(t), FreeAddr(t)
	p := NewProcess(t, which+"-nsqlookupd", bin, append([]string{
		"--tcp-address=" + tcp, "--http-address=" + http, "--broadcast-address=subject.example"}, flags...)...)
	p.MustStart()
	AwaitPing(t, p, http)
	if which == "stock" {
		time.Sleep(200 * time.Millisecond) // it answers before it minds signals, and nothing shows when it does
	}
	return NewSubject(t, p, tcp, http)
}

// NewSubject returns the subject for a process that answers at the two addresses.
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

// Conn returns the connection with that name, and opens it the first time.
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

// Replies reads n replies. A fatal one has to be followed by a close, and what
// comes instead, or with it, is shown.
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

// Drop closes a connection and waits until the subject has forgotten its producer.
// Stock has by the time it closes; ours commits the end of the session after that.
func (s *Subject) Drop(name string) {
	s.T.Helper()
	local := s.Conns[name].LocalAddr().String()
	s.Conns[name].Close()
	delete(s.Conns, name)
	Eventually(s.T, ReplyTimeout, s.Name+" forgets "+local, func() error {
		a, err := Request("GET", s.HTTP, "/debug", "")
		if err == nil && bytes.Contains(a.Body, []byte(local)) {
			err = fmt.Errorf("/debug: %s", a.Body)
		}
		return err
	})
}

// Reply reads one V1 reply: a length and so many bytes.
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

// Identify returns an IDENTIFY with the given body.
func Identify(body string) string {
	b := binary.BigEndian.AppendUint32([]byte("IDENTIFY\n"), uint32(len(body)))
	return string(b) + body
}

// ErrClosed stands for a connection that the server has closed.
var ErrClosed = errors.New("closed")

// ClosedOr returns ErrClosed for the ways in which a connection may be found
// closed, since which of them it is depends on who was faster.
func ClosedOr(err error) error {
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, syscall.ECONNRESET), errors.Is(err, syscall.EPIPE):
		return ErrClosed
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errors.New("silence")
	}
	return err
}

// additive are the fields that ours answers with and v1.3.0 does not. Stock's clients
// ignore them.
var additive = []string{"topology_zone", "topology_region"}

// Normalise returns JSON with its keys sorted, its arrays sorted (stock's are in
// random order) and what differs from run to run replaced by a word. Anything else
// is returned as it is.
func (s *Subject) Normalise(body []byte) string {
	var v any
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.UseNumber()
	if err := dec.Decode(&v); err != nil {
		return fmt.Sprintf("%q", s.PlainText(string(body)))
	}
	b, err := marshal(s.plain("", v))
	if err != nil {
		s.T.Fatalf("normalise %q: %v", body, err)
	}
	return b
}

// plain replaces what is volatile in v, which is the value of key.
func (s *Subject) plain(key string, v any) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range additive {
			delete(v, name)
		}
		s.pairTombstones(v)
		if key == "memory" {
			return slices.Sorted(maps.Keys(v))
		}
		for k, e := range v {
			v[k] = s.plain(k, e)
		}
		return v
	case []any:
		for i, e := range v {
			v[i] = s.plain(key, e)
		}
		slices.SortFunc(v, func(a, b any) int {
			x, _ := marshal(a)
			y, _ := marshal(b)
			return cmp.Compare(x, y)
		})
		return v
	case string:
		return s.word(key, v)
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
			// Stock shows the nanoseconds of Go's zero time, out of range, for never.
			if ns, err := v.Int64(); err == nil && ns > 0 {
				return "TIME"
			}
			return "NEVER"
		}
	}
	return v
}

// pairTombstones turns the two arrays topics and tombstones of /nodes, which go
// together, into one map, so that sorting does not part them.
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

// word replaces a string that differs from run to run.
func (s *Subject) word(key, v string) string {
	host, _, err := net.SplitHostPort(v)
	own, _ := os.Hostname()
	switch {
	case (key == "remote_address" || key == "id") && err == nil && host == "127.0.0.1":
		return "ADDR"
	case key == "version" && v == s.Version:
		return "OWN VERSION"
	case key == "tls_cipher_suite" && v == "Unknown 4865": // stock does not know the names of TLS 1.3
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
