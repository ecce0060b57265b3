package replication

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/wire"
)

// A client speaks the protocol to a replica as primary P, with the right to publish to some topics.
type client struct {
	*Session
	key      string
	number   uint64
	revision int
}

func newClient(to *process, key string, topics ...string) *client {
	return &client{key: key, revision: revision, Session: to.replica.NewSession(func(topic string) error {
		if !slices.Contains(topics, topic) {
			return &wire.Error{Code: codeUnauthorized, Text: "unauthorized"}
		}
		return nil
	})}
}

func (c *client) send(kind requestKind, payload []byte) ([]byte, error) {
	c.number++
	return c.Handle(append(binary.BigEndian.AppendUint64([]byte{byte(kind)}, c.number), payload...))
}

func (c *client) greet(readOnly bool) ([]byte, error) {
	text, _ := json.Marshal(hello{Primary: "P", Key: c.key, Instance: "process", Address: "p:4151", ReadOnly: readOnly, Revision: c.revision})
	return c.send(requestHello, text)
}

func TestSessionProtectsTheCopy(t *testing.T) {
	m := numbered(1)
	finish := finishRecord("orders:c", m).appendTo(nil)
	for name, c := range map[string]struct {
		key      string
		topic    string
		readOnly bool
		prepare  func(*process)
		kind     requestKind
		payload  []byte
		want     string // in the error; empty if the message is finished
	}{
		"the primary":                      {"key", "orders", false, nil, requestRecords, finish, ""},
		"another key":                      {"guess", "orders", false, nil, requestRecords, finish, "copies.key"},
		"another topic":                    {"key", "logs", false, nil, requestRecords, finish, "unauthorized"},
		"a read-only put to another topic": {"key", "orders", true, nil, requestRecords, putRecord(m.batch("orders:c", "logs")).appendTo(nil), "unauthorized"},
		"a read-only session":              {"key", "orders", true, nil, requestSync, finish, "read-only"},
		"a truncated record":               {"key", "orders", false, nil, requestRecords, finish[:len(finish)-1], "truncated"},
		"a path as the queue":              {"key", "orders", false, nil, requestRecords, finishRecord("../x", m).appendTo(nil), "not a valid"},
		"an unknown request":               {"key", "orders", false, nil, 99, finish, "later version"},
		"an unhealthy replica":             {"key", "orders", false, func(p *process) { p.unhealthy = errors.New("EIO") }, requestRecords, finish, "unhealthy"},
		"a hand-over to a leaving nsqd":    {"key", "orders", false, func(p *process) { p.replica.Drain(true) }, requestHandOff, nil, "draining"},
		"a sync with a gap":                {"key", "orders", false, nil, requestSync, record{kind: recordUnfinished, queues: []string{"orders:c"}, keys: numbered(2).keys()}.appendTo(nil), "lacks 1 messages"},
		"a sync of a removed copy":         {"key", "orders", false, func(p *process) { p.host.disk.RemoveFiles(anyFile) }, requestSync, nil, "missing"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSimulation(0, profile{}, 1)
			s.boot(s.hosts[0])
			p := s.hosts[0].process
			owner := newClient(p, "key", "orders")
			owner.greet(false)
			if _, err := owner.send(requestRecords, putRecord(m.batch("orders:c")).appendTo(nil)); err != nil {
				t.Fatal(err)
			}
			owner.Close(true)
			other := newClient(p, c.key, c.topic)
			_, err := other.greet(c.readOnly)
			if c.prepare != nil {
				c.prepare(p)
			}
			if err == nil {
				_, err = other.send(c.kind, c.payload)
			}
			kept := p.replica.List()[0]
			if c.want == "" && (err != nil || kept.Messages != 0) {
				t.Errorf("error %v with %d messages left, want neither", err, kept.Messages)
			}
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || kept.HandedOver || (kept.Messages != 1 && c.want != "missing")) {
				t.Errorf("error %v and status %+v, want an error with %q and an unchanged copy", err, kept, c.want)
			}
		})
	}
}

// newGreetedClient returns a client and its holder.
func newGreetedClient(t *testing.T, readOnly bool) (*client, *simulation) {
	s := newSimulation(0, profile{}, 1)
	s.boot(s.hosts[0])
	c := newClient(s.hosts[0].process, "key", "orders")
	if readOnly {
		owner := newClient(s.hosts[0].process, "key", "orders")
		owner.greet(false)
		owner.Close(true)
	}
	if _, err := c.greet(readOnly); err != nil {
		t.Fatal(err)
	}
	return c, s
}

func TestOldPrimaryIsRefusedAndItsCopyStays(t *testing.T) {
	for old := range revision {
		c, s := newGreetedClient(t, false)
		if _, err := c.send(requestRecords, putRecord(numbered(1).batch("orders:c")).appendTo(nil)); err != nil {
			t.Fatal(err)
		}
		c.Close(true)

		c = newClient(s.hosts[0].process, "key", "orders")
		c.revision = old
		if _, err := c.greet(false); !hasCode(err, CodeFailed) || !strings.Contains(err.Error(), TooOld("p:4151").Error()) {
			t.Errorf("revision %d: the greeting returned %v, want a request to upgrade", old, err)
		}
		if kept := s.hosts[0].process.replica.List()[0]; kept.Connected || kept.Messages != 1 {
			t.Errorf("revision %d: the copy is %+v, want one message and no session", old, kept)
		}
	}
}

func TestReadOnlySessionCannotAddMessages(t *testing.T) {
	c, s := newGreetedClient(t, true)
	_, err := c.send(requestRecords, putRecord(numbered(1).batch("orders:c")).appendTo(nil))
	if kept := s.hosts[0].process.replica.List()[0]; err == nil || kept.Messages != 0 {
		t.Errorf("error %v and %d messages, want a refusal", err, kept.Messages)
	}
}

func TestPutToAnAllowedAndARefusedTopicIsNotStored(t *testing.T) {
	c, s := newGreetedClient(t, false)
	response, err := c.send(requestRecords, putRecord(numbered(1).batch("orders:c", "logs")).appendTo(nil))
	if kept := s.hosts[0].process.replica.List()[0]; err != nil || !strings.Contains(string(response), "unauthorized") || kept.Messages != 0 {
		t.Errorf("response %q, error %v and %d messages; want a refusal of the topic", response, err, kept.Messages)
	}
}

func TestRefusedTopicLeavesTheCopyIncompleteUntilItIsEmpty(t *testing.T) {
	c, s := newGreetedClient(t, false)
	dead := record{kind: recordUnfinished, queues: []string{"dead"}, keys: numbered(2).keys()}
	for i, step := range []struct {
		kind    requestKind
		records []record
		refused bool
	}{
		{requestRecords, []record{putRecord(numbered(2).batch("dead")), putRecord(numbered(1).batch("orders:c"))}, true},
		{requestSync, nil, true},
		{requestRecords, []record{dead}, true},
		{requestSync, nil, true},
		{requestSync, nil, false},
	} {
		response, err := c.send(step.kind, encodeRecords(step.records))
		if err != nil {
			t.Fatal(err)
		}
		kept := s.hosts[0].process.replica.List()[0]
		if refused := response[8]&flagRefused != 0; refused != step.refused || kept.Complete == refused || kept.Messages != 1 {
			t.Errorf("step %d: the response is %q and the copy is %+v; want a refusal: %v", i, response, kept, step.refused)
		}
	}
}

func TestSessionReportsProgressOnlyWhileARequestArrives(t *testing.T) {
	c, s := newGreetedClient(t, false)
	for range 20 {
		c.Receiving()
		s.advance(receiveTime / 2)
		if c.Progress() == nil || !s.hosts[0].process.replica.List()[0].Connected {
			t.Fatal("a slow request does not count as progress")
		}
	}
	s.advance(sessionTimeout + time.Second)
	if c.Progress() != nil || s.hosts[0].process.replica.List()[0].Connected {
		t.Error("a stalled request counts as progress")
	}
}

func TestFirstBytesCutsBetweenMessages(t *testing.T) {
	two := numbered(1).batch("t")
	two.Frames = append(two.Frames, numbered(2).batch("t").Frames...)
	for limit, want := range map[int64]int{-1: 1, 0: 1, 2*simMessageSize - 1: 1, 2 * simMessageSize: 2, 2*simMessageSize + 1: 2, 3 * simMessageSize: 3, 1 << 20: 4} {
		got := 0
		for _, b := range firstBytes([]Batch{two, two}, limit) {
			got += len(unpackBatch(b))
		}
		if got != want {
			t.Errorf("%d bytes hold %d messages, want %d", limit, got, want)
		}
	}
}
