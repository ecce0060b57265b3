package ops

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"time"

	"nsqraft/interop/internal/harness"
)

// alertsOnDivergence corrupts the leader's log in a way that no checksum detects.
func alertsOnDivergence(d *alertTest) {
	const topic, corrupted = "djvebkvx", "yziukcqy" // their CRC-32C is equal
	c := harness.StartMemoryCluster(d.t)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	d.addTargets("nsqlookupd", harness.HTTPAddrs(c.Nodes)...)
	harness.MustSend(d.t, "POST", n1.HTTP, "/topic/create?topic="+topic, "")
	harness.Eventually(d.t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
	n3.Kill()
	n1.Kill()
	files, err := filepath.Glob(filepath.Join(n1.Data, "log", "*"))
	if err != nil {
		d.t.Fatal(err)
	}
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err == nil {
			err = os.WriteFile(file, bytes.ReplaceAll(content, []byte(topic), []byte(corrupted)), 0o600)
		}
		if err != nil {
			d.t.Fatal(err)
		}
	}

	n1.MustStart()
	c.WaitReady(n1, n2)
	c.Lead(n1)
	d.awaitAlerts(2*time.Minute, "NSQLookupdDown", "NSQRegistriesDiffer")
	n3.MustStart()
	if line := n1.LastLogLine(); !strings.Contains(line, "differs from that of a majority") {
		d.t.Errorf("the last log line of the diverged leader is %q, want an error about its registry", line)
	}
	n1.Kill()
	d.awaitAlerts(2*time.Minute, "NSQLookupdDown", "NSQRegistriesDiffer")

	if err := os.RemoveAll(n1.Data); err != nil {
		d.t.Fatal(err)
	}
	n1.MustStart()
	c.WaitHealthy()
	harness.Eventually(d.t, harness.ReadyTimeout, "all members have the original topic", harness.NothingLost(c.Nodes, []string{topic}))
	d.awaitNoAlerts()
}
