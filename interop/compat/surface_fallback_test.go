package compat

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// fallbackKeys returns the JSON keys that appear only with a replica, or while an nsqd has fallen back.
// They need a cluster of their own, because the other sets have one member.
func fallbackKeys(t *testing.T) []string {
	t.Helper()
	c := harness.StartCluster(t)
	c.WaitFallbackReady()
	leader := c.Leader()
	follower := c.Without(leader)[0]
	replica := harness.StartNSQDOf(t, "ours", leader.TCP)
	primary := harness.StartNSQDIn(t, "ours", t.TempDir(), "--broadcast-address=127.0.0.1", "--lookupd-tcp-address="+follower.TCP,
		"--copies=2", "--copies-disk-percent=0")

	var copies struct{ ID string }
	if err := json.Unmarshal([]byte(harness.MustSend(t, "GET", replica.HTTP, "/copies", "")), &copies); err != nil {
		t.Fatal(err)
	}
	lines := slices.Concat(
		awaitKey(t, "nsqd", primary.HTTP, "/copies", "stores_no_copies"),
		awaitKey(t, "nsqlookupd", leader.HTTP, "/replication?id="+copies.ID, "replica_of"),
	)

	follower.Kill()
	return append(lines, awaitKey(t, "nsqlookupd", leader.HTTP, "/cluster", "fallback_only")...)
}

// awaitKey waits until the response to a GET has a top-level key, and returns the entries of that key.
func awaitKey(t *testing.T, app, address, target, key string) (lines []string) {
	t.Helper()
	path, _, _ := strings.Cut(target, "?")
	name := app + " GET " + path
	harness.Eventually(t, harness.ReadyTimeout, name+" has the key "+key, func() error {
		response, err := harness.Request("GET", address, target, "")
		if err != nil {
			return err
		}
		lines = slices.DeleteFunc(keysOfText(t, name, string(response.Body)), func(line string) bool { return !strings.HasPrefix(line, name+" "+key) })
		if len(lines) == 0 {
			return fmt.Errorf("the response is %s", response.Body)
		}
		return nil
	})
	return lines
}
