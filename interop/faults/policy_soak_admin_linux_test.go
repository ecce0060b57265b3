//go:build long

package faults

import (
	"fmt"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

const (
	tailedTopic  = "tailed"
	tailsPerStep = 10
	openTails    = 3 * tailsPerStep // a channel lives for three steps, so that nsqadmin sees its depth change
)

// An adminLoad runs an nsqadmin, and creates short-lived ephemeral channels, as nsq_tail does.
type adminLoad struct {
	t       *testing.T
	address string              // of nsqadmin
	tails   []*harness.V2Client // the oldest first
	created int
	listed  int // closed channels that nsqadmin listed shortly before
}

func startAdminLoad(t *testing.T, registry *harness.Cluster) *adminLoad {
	return &adminLoad{t: t, address: harness.StartNSQRaftAdmin(t, harness.HTTPAddrs(registry.Nodes)...)}
}

func tailName(number int) string { return fmt.Sprintf("tail%d#ephemeral", number) }

// step replaces the oldest channels with new ones on b, publishes to all of them, and loads some pages.
func (a *adminLoad) step(b *broker) {
	if len(a.tails) == openTails {
		a.closeOldest()
	}
	for range tailsPerStep {
		a.subscribe(b)
	}
	harness.MustSend(a.t, "POST", b.HTTP, "/pub?topic="+tailedTopic, "line")

	for _, page := range []string{"/", "/nodes"} {
		harness.MustSend(a.t, "GET", a.address, page, "")
	}
}

func (a *adminLoad) subscribe(b *broker) {
	c, err := harness.DialV2(b.TCP)
	if err != nil {
		a.t.Fatal(err)
	}
	a.tails = append(a.tails, c)
	if err := c.Do("SUB " + tailedTopic + " " + tailName(a.created) + "\n"); err != nil {
		a.t.Fatal(err)
	}
	a.created++
}

func (a *adminLoad) closeOldest() {
	channels := harness.MustSend(a.t, "GET", a.address, "/api/topics/"+tailedTopic, "")
	for i, c := range a.tails[:tailsPerStep] {
		if strings.Contains(channels, tailName(a.created-len(a.tails)+i)) {
			a.listed++
		}
		c.Close()
	}
	a.tails = a.tails[tailsPerStep:]
}

// finish closes the remaining channels. It fails the test if nsqadmin has missed most channels, because
// its use of resources would then prove nothing.
func (a *adminLoad) finish() {
	for _, c := range a.tails {
		c.Close()
	}

	closed := a.created - len(a.tails)
	a.t.Logf("nsqadmin listed %d of %d ephemeral channels", a.listed, closed)
	if a.listed <= closed/2 {
		a.t.Error("nsqadmin must list most of the ephemeral channels")
	}
}
