package replication

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
)

// A client speaks the protocol to a replica as primary P, with the right to publish to some topics.
type client struct {
	*Session
	key    string
	number uint64
}

func newClient(to *process, key string, topics ...string) *client {
	return &client{key: key, Session: to.replica.NewSession(func(topic string) error {
		if !slices.Contains(topics, topic) {
			return errors.New("unauthorized")
		}
		return nil
	})}
}

func (c *client) send(kind requestKind, payload []byte) ([]byte, error) {
	c.number++
	return c.Handle(append(binary.BigEndian.AppendUint64([]byte{byte(kind)}, c.number), payload...))
}

func (c *client) greet(readOnly bool) ([]byte, error) {
	text, _ := json.Marshal(hello{Primary: "P", Key: c.key, Instance: "process", ReadOnly: readOnly})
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
		"the primary":                   {"key", "orders", false, nil, requestRecords, finish, ""},
		"another key":                   {"guess", "orders", false, nil, requestRecords, finish, "copies.key"},
		"another topic":                 {"key", "logs", false, nil, requestRecords, finish, "unauthorized"},
		"a put to another topic":        {"key", "orders", false, nil, requestRecords, putRecord(m.batch("orders:c", "logs")).appendTo(nil), "unauthorized"},
		"a read-only session":           {"key", "orders", true, nil, requestRecords, finish, "read-only"},
		"a truncated record":            {"key", "orders", false, nil, requestRecords, finish[:len(finish)-1], "truncated"},
		"a path as the queue":           {"key", "orders", false, nil, requestRecords, finishRecord("../x", m).appendTo(nil), "not a valid"},
		"an unknown request":            {"key", "orders", false, nil, 99, finish, "later version"},
		"an unhealthy replica":          {"key", "orders", false, func(p *process) { p.unhealthy = errors.New("EIO") }, requestRecords, finish, "unhealthy"},
		"a hand-over to a leaving nsqd": {"key", "orders", false, func(p *process) { p.replica.Drain(true) }, requestHandOff, nil, "draining"},
		"a sync with a gap":             {"key", "orders", false, nil, requestSync, record{kind: recordUnfinished, queues: []string{"orders:c"}, keys: numbered(2).keys()}.appendTo(nil), "lacks 1 messages"},
		"a sync of a removed copy":      {"key", "orders", false, func(p *process) { clear(p.host.disk.files) }, requestSync, nil, "missing"},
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
			if c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want) || kept.HandedOver || kept.Messages != 1 && c.want != "missing") {
				t.Errorf("error %v and status %+v, want an error with %q and an unchanged copy", err, kept, c.want)
			}
		})
	}
}
