package ops

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

func awaitRegistration(t *testing.T, d *harness.NSQD) {
	t.Helper()
	harness.Eventually(t, harness.ReadyTimeout, "nsqd is registered", func() error {
		a, err := harness.Request("GET", d.HTTP, "/readyz", "")
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("%d %s", a.Status, a.Body)
		}
		return err
	})
}

// alertsOnLibraries confirms the client model of TestVerdictFollowsTheHandler with go-nsq.
func alertsOnLibraries(d *alertTest) {
	const messages = 10
	lookupd, nsqds := d.startWithPolicies(1)
	q, defaults, failure := nsqds[0], nsq.NewConfig(), errors.New("the handler fails")
	var calls atomic.Int64
	serve := func(topic string, handle nsq.HandlerFunc, settings ...string) {
		counted := func(m *nsq.Message) error {
			calls.Add(1)
			return handle(m)
		}
		if err := harness.Consumer(d.t, topic, counted, append(settings, fmt.Sprint("max_attempts=", defaults.MaxAttempts))...).ConnectToNSQD(q.TCP); err != nil {
			d.t.Fatal(err)
		}
		harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic="+topic, strings.Repeat("x\n", messages))
	}
	wantAttempts := func(topic string, attempts int64) {
		d.t.Helper()
		harness.Eventually(d.t, alertLimit, "the library has finished all messages", func() error {
			if got := calls.Load(); got != attempts*messages {
				return fmt.Errorf("the handler was called %d times", got)
			}
			return q.Empty(topic, "c", messages)()
		})
		calls.Store(0)
	}
	serve("retries", func(m *nsq.Message) error {
		if m.Attempts < 3 {
			return failure
		}
		return nil
	})
	wantAttempts("retries", 3)
	d.wantAlertsAndStatus(lookupd)

	serve("fails", func(*nsq.Message) error { return failure })
	wantAttempts("fails", 5)
	d.wantAlertsAndStatus(lookupd, "NSQConsumersFail")

	serve("late", func(m *nsq.Message) error {
		m.DisableAutoResponse()
		return nil
	}, "msg_timeout=1s", "max_in_flight=100")
	wantAttempts("late", 5)
	d.wantAlertsAndStatus(lookupd, "NSQConsumersFail", "NSQTimeouts")

	serve("backs-off", func(*nsq.Message) error { return failure }, "max_backoff_duration=2m", "default_requeue_delay=90s")
	d.awaitAlerts(time.Minute, "NSQConsumersFail", "NSQConsumersFail", "NSQTimeouts")

	setPolicy(d.t, lookupd, `{"topic":"fails","loss_limit":100}`)
	d.awaitAlerts(time.Minute, "NSQConsumersFail", "NSQTimeouts")
}

func alertsOnOpenFiles(d *alertTest) {
	lookupd, nsqds := d.startWithPolicies(1)
	q := nsqds[0]
	q.MustStop()
	q.Bin, q.Args = "/bin/sh", append([]string{"-c", `ulimit -n 128 && exec "$0" "$@"`, q.Bin}, q.Args...)
	q.MustStart()
	awaitRegistration(d.t, q)
	var conns []net.Conn
	for range 140 {
		conn, err := harness.DialV2(q.TCP)
		if err != nil {
			d.t.Fatal(err)
		}
		conns = append(conns, conn)
	}
	d.wantAlertsAndStatus(lookupd, "NSQDConnectionsFull")
	for _, conn := range conns {
		conn.Close()
	}
	d.wantAlertsAndStatus(lookupd)
}
