package compare

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// A system is two nsqds, an nsqlookupd and their consumers.
type system struct {
	isUpstream bool
	daemons    map[string]*daemon
	consumers  map[queue]*consumer // the latest consumer of each channel
	probes     int

	ephemeralNames ephemeralNames // after the last operation; only of upstream
}

// start starts the programs in binDir, with their files in dir. flags are passed to the nsqds. The
// caller must call close, also after an error.
func (s *system) start(binDir, dir string, flags []string) error {
	s.daemons, s.consumers = make(map[string]*daemon), make(map[queue]*consumer)
	for _, name := range []string{lookupd, nsqdA, nsqdB} {
		data := filepath.Join(dir, name)
		if err := os.MkdirAll(data, 0o755); err != nil {
			return err
		}
		d := &daemon{Process: host.Process{Name: name, Bin: filepath.Join(binDir, "nsqlookupd"), Log: data + ".log"}}
		s.daemons[name] = d
		if name != lookupd {
			d.Bin = filepath.Join(binDir, "nsqd")
			d.Args = append([]string{"--data-path=" + data, "--lookupd-tcp-address=" + s.daemons[lookupd].tcp, "--msg-timeout=15m"}, flags...)
		}
		if err := d.listen(); err != nil {
			return err
		}
		if err := d.start(); err != nil {
			return err
		}
	}
	return s.synchronize(lookupd)
}

func (s *system) close() error {
	for _, c := range s.consumers {
		c.close()
	}
	var errs []error
	for _, d := range s.daemons {
		errs = append(errs, d.close())
	}
	return errors.Join(errs...)
}

func (s *system) lookupdRuns() bool { return s.daemons[lookupd].Started() }

// apply performs an operation and returns the response. bodies are the messages that it publishes,
// finishes or requeues.
func (s *system) apply(o operation, bodies []string) (response string, err error) {
	d, c := s.daemons[o.Queue.Daemon], s.consumers[o.Queue]
	if d.Started() == (o.Verb == start) {
		return "", nil
	}
	switch o.Verb {
	case pub:
		return publish(d, harness.Pub(o.Queue.Topic, bodies[0]))
	case mpub:
		return publish(d, harness.MPub(o.Queue.Topic, bodies...))
	case dpub:
		return publish(d, harness.WithBody(fmt.Sprintf("DPUB %s %d", o.Queue.Topic, o.Delay.Milliseconds()), bodies[0]))
	case subscribe:
		if !c.connected() {
			if c, err = newConsumer(d.tcp, o.Queue); err != nil {
				return "", err
			}
			s.consumers[o.Queue] = c
		}
		fallthrough
	case ready:
		return c.send(fmt.Sprintf("RDY %d\n", o.Count))
	case finish, requeue:
		return c.respond(o, bodies)
	case disconnect:
		return "", c.disconnect()
	case restart:
		return "", s.restartNSQD(d)
	case stop:
		return "", s.daemons[lookupd].Stop()
	case start:
		return "", s.startLookupd(cmp.Or(o.First, nsqdA))
	}
	if !strings.HasPrefix(string(o.Verb), "/") {
		return "", fmt.Errorf("unknown verb %q", o.Verb)
	}
	return d.post(o, strings.Join(bodies, "\n"))
}

// publish sends one command on a new connection and returns the response.
func publish(d *daemon, command string) (response string, err error) {
	conn, err := harness.DialV2(d.tcp)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, command); err != nil {
		return "", err
	}
	f, err := conn.Next(stepTimeout)
	return string(f.Data), err
}

func (s *system) restartNSQD(d *daemon) error {
	if s.isUpstream {
		if err := s.disconnectEphemeralConsumers(d); err != nil {
			return err
		}
	}
	if err := s.stopNSQD(d); err != nil {
		return err
	}
	if err := d.start(); err != nil {
		return err
	}
	return s.synchronize(d.Name)
}

// disconnectEphemeralConsumers prepares the exit of an upstream nsqd, which would otherwise race
// with the deletion of these consumers' channels.
func (s *system) disconnectEphemeralConsumers(d *daemon) error {
	for q, c := range s.consumers {
		if q.Daemon == d.Name && ephemeral(q.Channel) {
			if err := errors.Join(c.disconnect(), d.awaitIdle(false)); err != nil {
				return err
			}
		}
	}
	return nil
}

// stopNSQD stops an nsqd and waits until the nsqlookupd has removed its registrations.
func (s *system) stopNSQD(d *daemon) error {
	if err := d.Stop(); err != nil || !s.lookupdRuns() {
		return err
	}
	return await(stepTimeout, func() error {
		nodes, err := harness.NodesOf(s.daemons[lookupd].http)
		if _, listed := nodes[d.http]; listed {
			return fmt.Errorf("/nodes lists %s after its exit", d.Name)
		}
		return err
	})
}

// startLookupd starts the nsqlookupd and waits until both nsqds have registered. It suspends the
// other nsqd until first has registered, so that the order does not depend on chance.
func (s *system) startLookupd(first string) error {
	second := s.daemons[otherNSQD(first)]
	if err := second.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	if err := s.daemons[lookupd].start(); err != nil {
		return err
	}
	if err := s.exchange(s.daemons[first]); err != nil {
		return err
	}
	if err := second.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	return s.synchronize(second.Name)
}

// synchronize waits until the nsqlookupd has the registrations of an operation on the named daemon,
// and both nsqds have the resulting channels. It does nothing while the nsqlookupd is stopped.
func (s *system) synchronize(name string) error {
	if !s.lookupdRuns() {
		return nil
	}
	last := otherNSQD(name)
	if err := s.exchange(s.daemons[otherNSQD(last)]); err != nil {
		return err
	}
	return s.exchange(s.daemons[last])
}

// probePrefix starts the names of the topics that exchange creates. A state omits them.
const probePrefix = "probe-"

// exchange waits until an nsqd and the nsqlookupd have processed each other's earlier messages. It
// sends a probe along the same connections. A probe is lost while the nsqd is not connected, but it
// makes upstream reconnect before its next ping.
func (s *system) exchange(d *daemon) (err error) {
	deadline := time.Now().Add(stepTimeout)
	for within := 50 * time.Millisecond; time.Now().Before(deadline); within = min(within*3/2, time.Second) {
		if err = s.probe(d, within); err == nil {
			return nil
		}
		if exited := d.Alive(); exited != nil {
			return exited
		}
	}
	return fmt.Errorf("%s does not communicate with the nsqlookupd: %w", d.Name, err)
}

// probe creates a topic that gets a channel from the nsqlookupd, and deletes it again. The
// nsqlookupd removes the topic when the nsqd unregisters it, because it is ephemeral.
func (s *system) probe(d *daemon, within time.Duration) error {
	s.probes++
	q := queue{d.Name, fmt.Sprintf("%s%d#ephemeral", probePrefix, s.probes), "probe"}
	registry := s.daemons[lookupd]
	if err := registry.mustPost(createChannel, q); err != nil {
		return err
	}
	if err := d.mustPost(createTopic, q.topic()); err != nil {
		return err
	}
	unanswered := await(within, func() error {
		queues, err := d.queues("&topic=" + url.QueryEscape(q.Topic))
		if _, ok := queues[q]; err == nil && !ok {
			err = fmt.Errorf("%v was not created", q)
		}
		return err
	})
	if err := errors.Join(unanswered, d.mustPost(deleteTopic, q.topic())); err != nil {
		return err
	}
	return await(within, func() error {
		topics, err := harness.Names(registry.http, "/topics")
		if slices.Contains(topics, q.Topic) {
			return fmt.Errorf("%v was not unregistered", q.topic())
		}
		return err
	})
}

// logs returns the end of each daemon's log.
func (s *system) logs() string {
	var b strings.Builder
	for _, name := range []string{lookupd, nsqdA, nsqdB} {
		d := s.daemons[name]
		if d == nil {
			continue
		}
		lines := slices.DeleteFunc(strings.Split(string(host.Tail(d.Log, 2000)), "\n"), func(line string) bool {
			return slices.ContainsFunc([]string{probePrefix, "(probe)", " GET /", strings.TrimSpace(harness.Barrier)},
				func(noise string) bool { return strings.Contains(line, noise) })
		})
		fmt.Fprintf(&b, "log of %s:\n%s\n", name, strings.Join(lines[max(0, len(lines)-15):], "\n"))
	}
	return b.String()
}
