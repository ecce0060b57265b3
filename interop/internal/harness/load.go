package harness

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// A Load creates topics on nsqlookupds as fast as its clients can, and records the acknowledged
// topics. Read Topics and Failed only after End.
type Load struct {
	t    testing.TB
	name string
	stop func()
	wg   sync.WaitGroup

	mu     sync.Mutex
	Topics []string    // acknowledged
	at     []time.Time // when each of Topics was acknowledged
	ended  time.Time   // zero until End
	Failed []error     // errors of the unacknowledged attempts
}

// loadClients is the number of concurrent clients per node.
const loadClients = 2

// StartLoad starts a Load that creates topics over HTTP on each of nodes. The topic names have the
// prefix name. The load runs until End is called or the test ends.
func StartLoad(t testing.TB, name string, nodes []*Node) *Load {
	return beginLoad(t, name, nodes, func(ctx context.Context, l *Load, n *Node, name string) {
		l.run(ctx, name, func(topic string) error {
			a, err := Request("POST", n.HTTP, "/topic/create?topic="+topic, "")
			if err == nil && a.Status != http.StatusOK {
				err = fmt.Errorf("status %d: %s", a.Status, a.Body)
			}
			return err
		})
	})
}

// StartRegistrations is like StartLoad, but registers the topics over TCP. Each client acts as an
// nsqd and reconnects after a failed command.
func StartRegistrations(t testing.TB, name string, nodes []*Node) *Load {
	return beginLoad(t, name, nodes, func(ctx context.Context, l *Load, n *Node, name string) {
		r := &Registrar{Addr: n.TCP, Name: name}
		defer r.Close()
		l.run(ctx, name, r.Register)
	})
}

func beginLoad(t testing.TB, name string, nodes []*Node, client func(context.Context, *Load, *Node, string)) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{t: t, name: name, stop: cancel}
	for _, n := range nodes {
		for i := range loadClients {
			l.wg.Go(func() { client(ctx, l, n, fmt.Sprintf("%s-%s-%d", name, n.ID, i)) })
		}
	}
	t.Cleanup(func() { l.End() })
	return l
}

func (l *Load) run(ctx context.Context, name string, create func(topic string) error) {
	for i := 0; ctx.Err() == nil; i++ {
		topic := fmt.Sprintf("%s-%06d", name, i)
		err := create(topic)
		l.mu.Lock()
		now := time.Now() // under the lock, so that l.at is sorted
		if err == nil {
			l.Topics, l.at = append(l.Topics, topic), append(l.at, now)
		} else {
			l.Failed = append(l.Failed, fmt.Errorf("%s %s: %w", now.Format("15:04:05.000"), topic, err))
		}
		l.mu.Unlock()
		if err != nil {
			time.Sleep(5 * time.Millisecond) // the node is down or cannot commit
		}
	}
}

// Count returns the number of topics acknowledged so far.
func (l *Load) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.Topics)
}

// AwaitMore waits until n more topics have been acknowledged.
func (l *Load) AwaitMore(n int, within time.Duration) {
	l.t.Helper()
	want := l.Count() + n
	Eventually(l.t, within, fmt.Sprintf("%d more topics of %s acknowledged", n, l.name), func() error {
		if got := l.Count(); got < want {
			return fmt.Errorf("%d are missing", want-got)
		}
		return nil
	})
}

// Failures returns the errors of the attempts that were not acknowledged so far.
func (l *Load) Failures() []error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.Failed)
}

// End stops the load, waits for its clients and returns the acknowledged topics.
func (l *Load) End() []string {
	l.stop()
	l.wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ended.IsZero() {
		l.ended = time.Now()
	}
	return l.Topics
}

// Gap returns the longest interval without an acknowledgement from since until now, or until End
// if the load has ended.
func (l *Load) Gap(since time.Time) (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, at := range l.at {
		if at.After(since) {
			longest, since = max(longest, at.Sub(since)), at
		}
	}
	return max(longest, cmp.Or(l.ended, time.Now()).Sub(since))
}

// MissingTopics returns the elements of topics that are missing from a consistent read of /topics on n.
func MissingTopics(n *Node, topics []string) (lost []string, err error) {
	known, err := Names(n.HTTP, "/topics?consistent=true")
	if err != nil {
		return nil, err
	}
	for _, topic := range topics {
		if _, ok := slices.BinarySearch(known, topic); !ok {
			lost = append(lost, topic)
		}
	}
	return lost, nil
}

// NothingLost returns a check that a consistent read on each of nodes lists all of topics.
func NothingLost(nodes []*Node, topics []string) func() error {
	return func() error {
		var errs []error
		for _, n := range nodes {
			lost, err := MissingTopics(n, topics)
			if err == nil && len(lost) > 0 {
				err = fmt.Errorf("%s lacks %d of %d acknowledged topics, such as %s", n.ID, len(lost), len(topics), lost[0])
			}
			errs = append(errs, err)
		}
		return errors.Join(errs...)
	}
}

// A Registrar simulates one nsqd's connection to one nsqlookupd. Each command times out after
// commandTimeout.
type Registrar struct {
	Addr string
	Name string // host name of the simulated nsqd; see Peer
	conn net.Conn
}

// commandTimeout is how long upstream nsqd waits for each response.
const commandTimeout = time.Second

// Register sends REGISTER for topic. If there is no connection, it first connects and sends
// IDENTIFY. On an error, including a response other than OK, it closes the connection.
func (r *Registrar) Register(topic string) (err error) {
	defer func() {
		if err != nil {
			r.Close()
		}
	}()
	if r.conn == nil {
		if r.conn, err = net.DialTimeout("tcp", r.Addr, commandTimeout); err != nil {
			return err
		}
		if _, err := r.exchange(Magic + string(Identify(Peer(r.Name)))); err != nil {
			return fmt.Errorf("IDENTIFY: %w", err)
		}
	}
	response, err := r.exchange("REGISTER " + topic + "\n")
	if err == nil && response != "OK" {
		err = errors.New(response)
	}
	return err
}

// exchange sends a command and returns the response.
func (r *Registrar) exchange(command string) (string, error) {
	r.conn.SetDeadline(time.Now().Add(commandTimeout))
	if _, err := io.WriteString(r.conn, command); err != nil {
		return "", err
	}
	return ReadFrame(r.conn)
}

// Close closes the connection, if there is one.
func (r *Registrar) Close() {
	if r.conn != nil {
		r.conn.Close()
		r.conn = nil
	}
}

// ReadFrame reads one length-prefixed response of the V1 protocol.
func ReadFrame(r io.Reader) (string, error) {
	var size [4]byte
	if _, err := io.ReadFull(r, size[:]); err != nil {
		return "", err
	}
	n := binary.BigEndian.Uint32(size[:])
	if n > 1<<20 {
		return "", fmt.Errorf("response of %d bytes exceeds the limit of 1 MiB", n)
	}
	b := make([]byte, n)
	_, err := io.ReadFull(r, b)
	return string(b), err
}

// Magic starts a connection of nsqlookupd's V1 protocol.
const Magic = "  V1"

// Peer returns an IDENTIFY body for a simulated nsqd with the broadcast address host+".example".
// All fields have different values, so that tests detect swapped fields.
func Peer(host string) string {
	return `{"broadcast_address":"` + host + `.example","hostname":"` + host + `-os","tcp_port":4150,"http_port":4151,"version":"9.8.7"}`
}

// registerBatchSize is the number of commands that RegisterMany pipelines.
const registerBatchSize = 200

// errRejected reports a response that a slow nsqlookupd does not explain.
var errRejected = errors.New("nsqlookupd rejected the command")

// RegisterMany registers topics with long names at the TCP address addr, over a connection that it
// closes before returning. The number of topics is rounded up to a multiple of 200. Each topic is
// acknowledged with OK. After a connection error, a timeout or a PENDING response, it reconnects
// and repeats the batch. Any other response fails the test.
func RegisterMany(t *testing.T, addr string, topics int) {
	t.Helper()
	done := 0
	Eventually(t, 2*time.Minute, "all topics are registered", func() (err error) {
		if done, err = registerRange(addr, done, topics); errors.Is(err, errRejected) {
			t.Fatal(err)
		}
		return err
	})
}

// registerRange registers the topics numbered from first up to end over one connection. It returns
// the number of the first topic whose batch was not acknowledged.
func registerRange(addr string, first, end int) (next int, err error) {
	conn, err := net.DialTimeout("tcp", addr, commandTimeout)
	if err != nil {
		return first, err
	}
	defer conn.Close()
	response, err := (&Registrar{conn: conn}).exchange(Magic + string(Identify(Peer("many"))))
	if err == nil && !strings.HasPrefix(response, "{") {
		err = fmt.Errorf("%w: %s", errRejected, response)
	}
	if err != nil {
		return first, fmt.Errorf("IDENTIFY: %w", err)
	}
	for next = first; next < end; next += registerBatchSize {
		if err := registerBatch(conn, next); err != nil {
			return next, fmt.Errorf("REGISTER after %d topics: %w", next, err)
		}
	}
	return next, nil
}

// registerBatch pipelines one batch of commands, starting with topic number first, and returns an
// error unless all responses are OK.
func registerBatch(conn net.Conn, first int) error {
	var commands bytes.Buffer
	for i := range registerBatchSize {
		fmt.Fprintf(&commands, "REGISTER %s-%06d\n", strings.Repeat("long", 13), first+i)
	}
	conn.SetDeadline(time.Now().Add(StartTimeout))
	if _, err := conn.Write(commands.Bytes()); err != nil {
		return err
	}
	for range registerBatchSize {
		switch response, err := ReadFrame(conn); {
		case err != nil:
			return err
		case response == "PENDING":
			return errors.New("the response is PENDING")
		case response != "OK":
			return fmt.Errorf("%w: %s", errRejected, response)
		}
	}
	return nil
}
