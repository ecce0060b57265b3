package replica

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"
)

// logLines collects the log of all members of a cluster.
type logLines struct {
	mu   sync.Mutex
	text strings.Builder
}

func (h *logLines) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.text.Write(p)
}

// count returns the number of lines that contain all of words.
func (h *logLines) count(words ...string) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
lines:
	for line := range strings.Lines(h.text.String()) {
		for _, w := range words {
			if !strings.Contains(line, w) {
				continue lines
			}
		}
		n++
	}
	return n
}

func TestLeaseExpiryAndRenewalAreLoggedOnce(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		cut := c.followers()[0]
		c.register(c.connect(cut, "nsqd"), "orders", "")
		for round := 1; round <= 2; round++ {
			c.net.Isolate(cut.id)
			time.Sleep(20 * time.Second)
			if got := c.logged.count("member stopped renewing its lease", "member="+cut.id); got != round {
				t.Errorf("partition %d: the expiry was logged %d times in total, want %d", round, got, round)
			}
			c.net.Heal()
			time.Sleep(20 * time.Second)
			if got := c.logged.count("member renewed its lease again", "member="+cut.id); got != round {
				t.Errorf("partition %d: the renewal was logged %d times in total, want %d", round, got, round)
			}
		}
	})
}

// A leader whose disk hangs receives no renewals, because the members renew with its successor. It
// must not report them as expired.
func TestLeaderWhoseDiskHangsLogsNoLeaseExpiry(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		old := c.leader()
		for i, n := range c.followers() {
			c.register(c.connect(n, fmt.Sprintf("nsqd%d", i)), "orders", "")
		}
		resume := sync.OnceFunc(old.disk.hang())
		defer resume()
		c.writable(c.followersOf(old)[0])
		time.Sleep(20 * time.Second)
		for _, n := range c.followersOf(old) {
			if got := c.logged.count("member stopped renewing its lease", "member="+n.id); got != 0 {
				t.Errorf("the lease of the healthy member %s was logged as expired %d times, want never", n.id, got)
			}
		}
		if got := c.logged.count("member stopped renewing its lease", "member="+old.id); got != 1 {
			t.Errorf("the old leader's lease was logged as expired %d times, want once", got)
		}
	})
}
