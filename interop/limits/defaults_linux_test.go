package limits

import (
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// startDefault starts an nsqd without flags in 128 MiB, with the given channels of topic t. The context ends
// when the nsqd exits.
func startDefault(t *testing.T, w workload, channels ...string) (*container, context.Context) {
	running, exited := context.WithCancelCause(t.Context())
	c := startContainer(t, *binDir, 128, w, nil, exited)
	harness.MustSend(t, "POST", c.http, "/topic/create?topic=t", "")
	for _, channel := range channels {
		harness.MustSend(t, "POST", c.http, "/channel/create?topic=t&channel="+channel, "")
	}
	return c, running
}

// publish returns nil if the nsqd has acknowledged the message.
func (c *container) publish(body string) error {
	r, err := harness.Request("POST", c.http, "/pub?topic=t", body)
	if err == nil && r.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %s", r.Status, r.Body)
	}
	return err
}

// publishUntilFailure publishes messages of 100 KB, and calls each with the number of acknowledged ones. It
// returns those, and the error of the first failed publish.
func (c *container) publishUntilFailure(t *testing.T, each func(acked int)) (acked []string, err error) {
	const most = 2000 // exceeds the memory limit
	for n := range most {
		body := fmt.Sprintf("%-100000d", n)
		if err := c.publish(body); err != nil {
			return acked, err
		}
		acked = append(acked, body)
		each(len(acked))
	}
	t.Fatalf("none of %d publishes has failed", most)
	return nil, nil
}

func (c *container) wantDelivered(t *testing.T, channel string, acked []string) {
	t.Helper()
	got := harness.Consume(t, c.tcp, "t", channel, len(acked), stallTimeout)
	for n, body := range acked {
		if got[body] == 0 {
			t.Fatalf("channel %s has lost message %d of %d", channel, n, len(acked))
		}
	}
}

// nsqd stays within the limit that it has found at its start. The test therefore lowers the limit, and then fills
// an ephemeral topic between the durable publishes.
func TestDefaultNSQDLosesNoAcknowledgedMessageInAnOOMKill(t *testing.T) {
	const beforeKill = 50
	w := workload{Volume: "nsqraft-limits-" + rand.Text()}
	t.Cleanup(func() { docker(nil, "volume", "rm", w.Volume) })
	c, running := startDefault(t, w, "c")

	if _, err := docker(nil, "update", "--memory=32m", "--memory-swap=32m", c.name); err != nil {
		t.Fatal(err)
	}
	filler := strings.Repeat("x", 1_000_000)
	acked, err := c.publishUntilFailure(t, func(acked int) {
		if acked >= beforeKill {
			harness.Request("POST", c.http, "/pub?topic=filler%23ephemeral", filler) // the kill also fails the next publish
		}
	})
	if len(acked) < beforeKill {
		t.Fatalf("publish %d failed before the kill: %v", len(acked)+1, err)
	}
	select {
	case <-running.Done():
	case <-time.After(stallTimeout):
		t.Fatalf("the nsqd was not killed, but a publish returned %v", err)
	}
	if cause := context.Cause(running); !strings.Contains(cause.Error(), "exit status 137") {
		t.Fatal(cause)
	}

	c, _ = startDefault(t, w)
	c.wantDelivered(t, "c", acked)
}

// The files of a tmpfs count towards the memory limit. Its own size is half of the machine's memory.
func TestDefaultNSQDOnTmpfsRefusesPublishesInsteadOfBeingKilled(t *testing.T) {
	channels := []string{"a", "b", "c", "d"}
	c, running := startDefault(t, workload{Tmpfs: "rw"}, channels...)
	acked, err := c.publishUntilFailure(t, func(int) {})
	if running.Err() != nil || !strings.HasPrefix(err.Error(), "status 5") || len(acked) < 50 {
		t.Fatalf("publish %d returned %v; want a refusal after at least 50 publishes; %v", len(acked)+1, err, context.Cause(running))
	}

	for _, channel := range channels {
		c.wantDelivered(t, channel, acked)
	}
	harness.Eventually(t, stallTimeout, "the nsqd accepts publishes again", func() error { return c.publish(acked[0]) })
}
