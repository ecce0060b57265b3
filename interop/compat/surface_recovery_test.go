package compat

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A recoverySet is a member that reports a loss, and a backup whose policy has changed since. It is
// separate, because a loss would change the responses of the other sets.
type recoverySet struct {
	daemonSet
	nsqdTCP, backup string
}

func startRecoverySet(t *testing.T) *recoverySet {
	t.Helper()
	n := harness.NewSingleNode(t, t.TempDir())
	n.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "nsqlookupd is ready", n.Ready)
	s := &recoverySet{daemonSet: daemonSet{http: map[string]string{"nsqlookupd": n.HTTP}}, backup: filepath.Join(t.TempDir(), "backup")}

	harness.MustSend(t, "POST", n.HTTP, "/policy/set", `{"topic":"orders","max_depth":10}`)
	harness.NSQCtl(t, []string{n.HTTP}, "cluster", "backup", s.backup)
	harness.MustSend(t, "POST", n.HTTP, "/policy/set", `{"topic":"orders","max_depth":20}`)

	d := harness.StartNSQDOf(t, "ours", n.TCP)
	d.Publish("orders", "lost")
	harness.Eventually(t, harness.PropagationTimeout, "the topic is registered", harness.Listed([]string{n.HTTP}, "orders", d.HTTP))
	d.MustStop()
	d.Args = append(d.Args, "--data-path="+t.TempDir(), "--sync-every=1") // only a durable nsqd advises batches
	d.MustStart()
	s.nsqdTCP = d.TCP

	harness.Eventually(t, harness.ReadyTimeout, "the loss is reported", func() error {
		if status := harness.MustSend(t, "GET", n.HTTP, "/cluster", ""); !strings.Contains(status, `"unrecovered"`) {
			return fmt.Errorf("the status is %s", status)
		}
		return nil
	})
	return s
}

// entries returns the JSON keys and the metric of a loss, and the keys of a restore and of nsqd's IDENTIFY.
func (s *recoverySet) entries(t *testing.T) []string {
	status := keysOfText(t, "nsqlookupd GET /cluster", harness.MustSend(t, "GET", s.http["nsqlookupd"], "/cluster", ""))
	loss := slices.DeleteFunc(append(status, s.metrics(t, nil)...), func(line string) bool { return !strings.Contains(line, "unrecovered") })
	return slices.Concat(loss, s.commandKeys(t, "cluster restore --dry-run "+s.backup), identifyKeys(t, s.nsqdTCP))
}

// identifyKeys returns the keys of the response to a publisher that asks for nsqraft's extensions.
func identifyKeys(t *testing.T, address string) []string {
	c, err := harness.DialV2(address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	const features = `{"feature_negotiation":true,"nonfatal_publish_errors":true,"publish_topic":"orders"}`
	if _, err := io.WriteString(c, harness.WithBody("IDENTIFY", features)); err != nil {
		t.Fatal(err)
	}
	response, err := c.Next(harness.ReadyTimeout)
	if err != nil {
		t.Fatal(err)
	}
	return keysOfText(t, "nsqd IDENTIFY", string(response.Data))
}
