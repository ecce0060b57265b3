package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// preflightWithin is the timeout for the preflight check of one nsqd.
const preflightWithin = 20 * time.Second

// Fixes for the failures of the preflight check.
const (
	fixHTTP = "check the address; if the nsqd uses TLS or --auth-file, " +
		"give its https:// address, --tls-root-ca-file, and --tls-cert and --tls-key with the role operator"
	fixRegistration = "make the member's TCP port reachable from this host; if the member uses TLS or --auth-file, " +
		"give its https:// address, and credentials with the role operator"
	fixTCP = "make that address reachable from this host; if the nsqd uses TLS, give --tls-root-ca-file, --tls-cert and --tls-key"
)

// Preflight returns an error, which names the fix, unless a simulated nsqd can register with every member
// of e, and the workload can read /stats, publish and consume on every nsqd. It uses a temporary topic, and deletes it even if ctx is canceled.
func Preflight(ctx context.Context, e env.Env) error {
	w := newWorkload(e, noRecorder{}, Options{})
	defer w.closeIdle()
	var errs []error
	for _, n := range w.nodes {
		if err := w.checkRegistration(ctx, n); err != nil {
			errs = append(errs, fmt.Errorf("%s: register a simulated nsqd at %s: %w; %s", n.Name, n.TCP, err, fixRegistration))
		}
	}
	for _, n := range w.nsqds {
		if err := w.preflight(ctx, n); err != nil {
			errs = append(errs, fmt.Errorf("%s at %s: %w; to test without this nsqd, omit its --nsqd-http-address", n.Name, n.HTTP, err))
		}
	}
	return errors.Join(errs...)
}

// noRecorder is the recorder of a Workload that never runs. The message topic needs no clock.
type noRecorder struct{ recorder }

func (noRecorder) Now() time.Duration { return 0 }

// checkRegistration connects a simulated nsqd to member, and disconnects it.
func (w *Workload) checkRegistration(ctx context.Context, member *daemon) error {
	s := &session{w: w, node: member, ours: true, timeout: w.limit(ourTimeout)}
	err := s.dial(ctx, new(history.Op), w.names.tag+member.Name)
	if s.conn != nil {
		s.conn.Close()
	}
	return err
}

func (w *Workload) preflight(ctx context.Context, n *daemon) (err error) {
	ctx, cancel := context.WithTimeout(ctx, w.limit(preflightWithin))
	defer cancel()

	topic := w.names.messages()
	if _, err := statsOf(ctx, n, topic); err != nil {
		return fmt.Errorf("read the statistics: %w; %s", err, fixHTTP)
	}
	if err := w.reach.learn(ctx, n); err != nil {
		return fmt.Errorf("read /info: %w; %s", err, fixHTTP)
	}
	if n.TCP == "" {
		return errors.New("/info reported no TCP port; start the nsqd with --tcp-address=HOST:PORT")
	}

	// Create nothing that cannot be deleted. The topic does not exist yet.
	for _, daemons := range [][]*daemon{{n}, w.nodes} {
		if err := remove(ctx, daemons, topic); err != nil {
			return fmt.Errorf("%w; give credentials with the role operator", err)
		}
	}

	defer func() { err = errors.Join(err, w.removePreflightTopic(context.WithoutCancel(ctx), n)) }()
	if err := postOK(ctx, n, "/topic/create?topic="+url.QueryEscape(topic), ""); err != nil {
		return fmt.Errorf("create a topic: %w; %s", err, fixHTTP)
	}
	if !w.awaitListed(ctx, n, true) {
		return fmt.Errorf("the members did not list its new topic within %s; check the nsqd's --lookupd-tcp-address", listedWithin)
	}

	return w.roundTrip(ctx, n)
}

// roundTrip publishes one message to n by TCP and one by HTTP, and consumes both. This also shows
// that n's two addresses belong to the same nsqd.
func (w *Workload) roundTrip(ctx context.Context, n *daemon) error {
	topic := w.names.messages()
	body := messageBody("preflight")
	q, err := w.dialQueue(ctx, n.TCP, true, w.consumerTLS())
	if err != nil {
		return fmt.Errorf("connect to %s: %w; %s", n.TCP, err, fixTCP)
	}
	defer q.close()

	if err := postOK(ctx, n, "/pub?topic="+url.QueryEscape(topic), string(body)); err != nil {
		return fmt.Errorf("publish by HTTP: %w; see the nsqd's log", err)
	}
	if err := q.do(nsq.Publish(topic, body)); err != nil {
		return fmt.Errorf("publish at %s: %w; %s", n.TCP, err, fixTCP)
	}

	err = q.do(nsq.Subscribe(topic, ownChannel))
	if err == nil {
		err = q.send(nsq.Ready(publishers))
	}
	for i := 0; i < publishers && err == nil; i++ {
		var m *nsq.Message
		if m, err = q.nextMessage(); err == nil {
			err = q.send(nsq.Finish(m.ID)) // a policy could move an unfinished message to a dead-letter topic
		}
	}
	if err != nil {
		return fmt.Errorf("consume at %s: %w; %s", n.TCP, err, fixTCP)
	}
	return nil
}

// removePreflightTopic deletes the message topic from n and from the registry.
func (w *Workload) removePreflightTopic(ctx context.Context, n *daemon) error {
	if err := remove(ctx, []*daemon{n}, w.names.messages()); err != nil {
		return err
	}
	w.awaitListed(ctx, n, false) // a registration that is still in transit would create the topic again
	return remove(ctx, w.nodes, w.names.messages())
}

// awaitListed waits up to listedWithin until the members list n for the message topic, or, if want
// is false, until none does. It reports whether that happened.
func (w *Workload) awaitListed(ctx context.Context, n *daemon, want bool) bool {
	ctx, cancel := context.WithTimeout(ctx, w.limit(listedWithin))
	defer cancel()
	lists := func(member *daemon) bool { return slices.Contains(w.find(ctx, member), n.TCP) }
	for slices.ContainsFunc(w.nodes, lists) != want {
		if !ctxtime.Sleep(ctx, 50*time.Millisecond) {
			return false
		}
	}
	return true
}

// postOK sends a POST request and returns an error unless the status is 200.
func postOK(ctx context.Context, d *daemon, path, body string) error {
	r, err := d.api.do(ctx, http.MethodPost, path, body)
	if err == nil && r.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %.200s", r.Status, r.Body)
	}
	return err
}
