package faults

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestUnsyncedNSQDDeliversOnADiskThatAnotherProgramFills(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for _, which := range []string{"stock", "ours"} {
		t.Run(which, func(t *testing.T) {
			v := harness.NewTmpfs(t, "32m")
			flags := []string{"--data-path=" + v.Dir, harness.Unsynced}
			d := harness.StartNSQDWith(t, which, flags)
			const messages = 100
			publish := func(topic string) {
				for i := range messages {
					d.Publish(topic, fmt.Sprint(i, strings.Repeat("x", 10_000)))
				}
			}
			consume := func(topic string) {
				if got := harness.Consume(t, d.TCP, topic, "c", messages, harness.PropagationTimeout); len(got) != messages {
					t.Fatalf("topic %s delivered %d messages, want %d", topic, len(got), messages)
				}
			}
			publish("before")
			v.Fill()
			publish("during")
			consume("during")
			if a, err := harness.Request("GET", d.HTTP, "/ping", ""); err != nil || a.Status != http.StatusOK {
				t.Errorf("/ping returned %+v, %v, want status 200", a, err)
			}
			if which == "stock" {
				return // upstream loses the messages at shutdown
			}
			publish("unconsumed")
			d.MustStop()
			d = harness.StartNSQDWith(t, which, flags)
			publish("after")
			for _, topic := range []string{"before", "unconsumed", "after"} {
				consume(topic)
			}
		})
	}
}
