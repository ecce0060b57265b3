package main

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestTopicDescribeShowsAnActiveRetention(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		n := nsqdtest.Start(t, l.TCP)
		l.AwaitProducers("orders", 0) // its lookup is that of a waiting consumer
		n.Post("/topic/create?topic=orders", "")
		n.Post("/channel/create?topic=orders&channel=billing", "")
		n.Publish("orders", "one", "two")
		l.AwaitProducers("orders", 1)
		time.Sleep(time.Second)
		if out := outputOf(t, l.HTTP, "topic describe orders"); !strings.Contains(out, " retains 2 messages ") {
			t.Errorf("during the retention:\n%s", out)
		}

		time.Sleep(wire.RetentionPeriod)
		if out := outputOf(t, l.HTTP, "topic describe orders"); strings.Contains(out, "retains") {
			t.Errorf("after the retention:\n%s", out)
		}
	})
}

func TestAbortedRetentionIsTimedByTheClockOfItsNSQD(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		skew, age time.Duration
		reported  bool
	}{
		{-time.Hour, 9 * time.Minute, true},
		{time.Hour, 9 * time.Minute, true},
		{time.Hour, 11 * time.Minute, false},
	} {
		nsqtest.Simulate(t, func(t *testing.T) {
			nsqd := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				clock := time.Now().Add(tt.skew)
				w.Header().Set("Date", clock.UTC().Format(http.TimeFormat))
				fmt.Fprintf(w, `{"version":"1.3.0","health":"OK","topics":[{"topic_name":"orders","retention":{"aborted_ts":%d}}]}`,
					clock.Add(-tt.age).Unix())
			}))
			p := newProgram(new(console))
			*p.daemons = daemonClient{timeout: nsqtest.Timeout, dialTCP: nsqtest.Dial(t)}
			p.daemons.client = p.daemons.newClient()
			v, err := p.daemons.viewOfNSQDs(t.Context(), []string{strings.TrimPrefix(nsqd.URL, "http://")})
			if err != nil {
				t.Fatal(err)
			}
			problems := p.health.checker.Check(v).Problems
			reported := slices.ContainsFunc(problems, func(p health.Problem) bool {
				return p.Kind == health.KindRetentionAborted && time.Since(p.Since).Round(time.Minute) == tt.age
			})
			if reported != tt.reported {
				t.Errorf("%+v: got the problems %+v", tt, problems)
			}
		})
	}
}
