package compare

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// stepTimeout limits the waits that are not comparisons. It is long because the machine may be busy.
const stepTimeout = time.Minute

// await calls check until it returns nil, and returns its last error after the given time. Unlike
// host.Eventually it backs off, because some waits take seconds and many runs share the machine.
func await(within time.Duration, check func() error) error {
	deadline := time.Now().Add(within)
	for pause := time.Millisecond; ; pause = min(pause*3/2, 100*time.Millisecond) {
		expired := time.Now().After(deadline)
		if err := check(); err == nil || expired {
			return err
		}
		time.Sleep(pause)
	}
}

// A daemon is an nsqd or nsqlookupd process. Unlike harness.Process it returns errors, because
// shrinking expects runs to fail.
type daemon struct {
	host.Process
	tcp, http    string
	reservations []io.Closer
}

// listen reserves the daemon's addresses and adds them to its arguments.
func (d *daemon) listen() error {
	for _, addr := range []*string{&d.tcp, &d.http} {
		reserved, reservation, err := host.ReserveAddress()
		if err != nil {
			return err
		}
		*addr, d.reservations = reserved, append(d.reservations, reservation)
	}
	d.Args = append(d.Args, "--tcp-address="+d.tcp, "--http-address="+d.http, "--broadcast-address=127.0.0.1")
	return nil
}

// start starts the process and waits until it responds to /ping and handles signals.
func (d *daemon) start() error {
	if err := d.Start(); err != nil {
		return err
	}
	var exited error
	err := await(stepTimeout, func() error {
		exited = d.Alive()
		if exited != nil {
			return nil
		}
		if _, err := d.get("/ping"); err != nil {
			return err
		}
		return harness.HandlesSignals(d.Bin, d.http)
	})
	return errors.Join(err, exited)
}

// close kills the process and releases its addresses. It returns any data race in the log.
func (d *daemon) close() error {
	d.Kill()
	for _, r := range d.reservations {
		r.Close()
	}
	log, _ := os.ReadFile(d.Log) // missing if the process never started
	if i := bytes.Index(log, []byte("WARNING: DATA RACE")); i >= 0 {
		return fmt.Errorf("data race in %s:\n%s", d.Name, log[i:min(len(log), i+4000)])
	}
	return nil
}

// get returns the body of a response. A status other than 200 is an error.
func (d *daemon) get(target string) (string, error) {
	a, err := harness.Request("GET", d.http, target, "")
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("GET %s on %s: status %d: %s", target, d.Name, a.Status, a.Body)
	}
	return string(a.Body), err
}

// post sends an operation whose verb is a path, and returns the status and body of the response.
func (d *daemon) post(o operation, body string) (response string, err error) {
	params := url.Values{"topic": {o.Queue.Topic}}
	if o.Queue.Channel != "" {
		params.Set("channel", o.Queue.Channel)
	}
	if o.Delay > 0 {
		params.Set("defer", fmt.Sprint(o.Delay.Milliseconds()))
	}
	a, err := harness.Request("POST", d.http, string(o.Verb)+"?"+params.Encode(), body)
	return strings.TrimSpace(fmt.Sprintf("%d %s", a.Status, a.Body)), err
}

// succeeded is the result of post for a successful request that is not a publish.
const succeeded = "200"

// mustPost is like post, but an unsuccessful request is an error.
func (d *daemon) mustPost(v verb, q queue) error {
	response, err := d.post(operation{Verb: v, Queue: q}, "")
	if err == nil && response != succeeded {
		err = fmt.Errorf("POST %s for %v on %s: %s", v, q, d.Name, response)
	}
	return err
}

// idle returns an error unless an upstream nsqd has completed all work that does not wait for a
// timer. Upstream moves messages and registers names in the background, and its /stats is not a
// snapshot. A goroutine dump is one, because the runtime stops the world for it.
func (d *daemon) idle() error {
	dump, err := d.get("/debug/pprof/goroutine?debug=2")
	if err != nil {
		return err
	}
	for stack := range strings.SplitSeq(strings.TrimSpace(dump), "\n\n") {
		if busy(stack) {
			return fmt.Errorf("%s is busy: %s", d.Name, stack)
		}
	}
	return nil
}

// busy reports whether a goroutine of upstream nsqd has work to do.
func busy(stack string) bool {
	switch {
	case strings.Contains(stack, "created by net/http."), strings.Contains(stack, "os/signal.signal_recv"):
		return false // the request for the dump, and a system call that never returns
	case strings.Contains(stack, "(*lookupPeer)"):
		return true // waits for the nsqlookupd
	}
	_, status, _ := strings.Cut(stack, "[")
	return !strings.HasPrefix(status, "select") && !strings.HasPrefix(status, "chan receive") && !strings.HasPrefix(status, "IO wait")
}
