//go:build system

package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
)

// gapPattern matches the report of a failure that the other members survive.
const gapPattern = ` -> (n\d) is the leader \(\d+ ms\); next committed write after \d+ ms; 0 of [\d,]+ lookups on n\d and n\d failed$`

// nsqctl dev measures failovers with the default Raft timeouts. Only on an idle machine is the leader
// stable until the fault, and does every lookup succeed.
func TestDevMeasuresFailovers(t *testing.T) {
	bin := nsqtest.Programs(t, "nsqlookupd", "nsqd", "nsqadmin")
	flags := []string{"--no-admin", "--bin-dir", bin}

	t.Run("secure", func(t *testing.T) {
		t.Parallel()
		dir := filepath.Join(t.TempDir(), "Bob's cluster")
		for range 2 { // the second run reuses the certificates
			d := startDev(t, "--secure", "--bin-dir", bin, "--data-dir", dir)
			d.expect(`NSQ_TLS_CERT=`)
			d.send("kill")
			d.expect(`killed (n\d) \(leader\)` + gapPattern)
			d.send("restart")
			d.expect(`started n\d`)
			d.send("partition")
			d.expect(gapPattern)
			d.send("heal")
			d.expect(`healed n\d`)
			d.send("q")
			d.expectExit(0)
		}
	})

	t.Run("line commands", func(t *testing.T) {
		t.Parallel()
		d := startDev(t, flags...)
		d.expect(`data is deleted on exit`)
		d.expect(`Ready in \d+\.\d s: a write is committed`)
		dir := d.expect(`data, logs +(/\S+)$`)[1]

		d.send("k")
		m := d.expect(`killed (n\d) \(leader\)` + gapPattern)
		if m[1] == m[2] {
			t.Errorf("%s is the leader after it was killed", m[1])
		}
		d.send("")
		d.send("restart")
		d.expect(`started ` + m[1] + ` -> caught up with the other members \(\d+ ms\)$`)

		d.send("partition")
		m = d.expect(`partitioned (n\d) \(leader\)` + gapPattern)
		d.expect(m[1] + ` still answers lookups with status 200, marked \d+ ms stale; p heals the partition$`)
		d.send("p")
		d.expect(`healed ` + m[1] + ` -> caught up with the other members`)
		d.send("heal")
		d.expect(`no member is partitioned`)

		d.send("stop nsqd1")
		d.expect(`stopped nsqd1 -> no longer listed by n1, n2 and n3 \(\d+ ms\)`)
		d.send("r nsqd1")
		d.expect(`started nsqd1 -> listed by n1, n2 and n3 \(\d+ ms\)`)
		d.send("r")
		d.expect(`no stopped process to restart`)

		d.send("s")
		d.expect(`stop requires a process name: n1, n2, n3, nsqd1, nsqd2 and nsqd3$`)
		d.send("s n3")
		d.expect(`stopped n3 \((leader|follower)\) -> `)
		d.send("s n2")
		d.expect(`stopped n2 \((leader|follower)\) -> no leader: 1 of 3 members is not a quorum; discovery continues; 0 of [\d,]+ lookups on n1 failed`)
		d.send("kill")
		d.expect(`the cluster has no leader: 1 of 3 members are running and connected, and the quorum is 2`)
		d.send("kill n2")
		d.expect(`kill n2: it is not running`)

		d.send("dance")
		d.expect(`unknown command "dance"; \? lists the commands`)
		d.send("kill n7")
		d.expect(`unknown process "n7"; the processes are n1, n2, n3, nsqd1, nsqd2 and nsqd3`)
		d.send("p nsqd2")
		d.expect(`only nsqlookupd members can be partitioned`)
		d.send("?")
		d.expect(`k, kill \[NAME\] +kill -9 the leader`)
		d.send("logs n1")
		d.expect(`n1: .*/n1\.log`)
		d.expect(`HTTP: listening on|INFO|WARN`)

		d.send("quit")
		d.expectExit(0)
		if _, err := os.Stat(dir); !os.IsNotExist(err) {
			t.Errorf("the data directory still exists: %v", err)
		}
	})
}

// The first publish follows the banner at once, so it also fails if that comes before a replica is linked.
func TestDevLosesNoMessageIfAPrimaryIsWipedAfterItsReplicaRestarts(t *testing.T) {
	d := startDev(t, "--no-admin", "--bin-dir", nsqtest.Programs(t, "nsqlookupd", "nsqd"))
	names := make(map[string]string) // by HTTP address
	var nsqds []string
	for range 3 {
		m := d.expect(`(nsqd\d) +publish at http://(\S+)`)
		names[m[2]] = m[1]
		nsqds = append(nsqds, m[2])
	}
	defer http.DefaultClient.CloseIdleConnections()
	read := func(resp *http.Response, err error) []byte {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("%s: %s %s: %v", resp.Request.URL, resp.Status, body, err)
		}
		return body
	}
	const batch = 100
	publish := func(topic string) {
		t.Helper()
		read(http.Post("http://"+nsqds[0]+"/mpub?topic="+topic, "", strings.NewReader(strings.Repeat("m\n", batch))))
	}

	publish("before")
	var copies cluster.Copies
	if err := json.Unmarshal(read(http.Get("http://"+nsqds[0]+"/copies")), &copies); err != nil {
		t.Fatal(err)
	}
	d.send("stop " + names[copies.Own.Keeper])
	d.expect(`stopped nsqd\d`)
	publish("during")
	d.send("restart")
	d.expect(`started nsqd\d`)
	d.send("wipe nsqd1")
	d.expect(`wiped nsqd1 -> nsqd\d now delivers its messages`)

	nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 100 * time.Millisecond}.NoError(t, func() error {
		depths := make(map[string]int)
		for _, addr := range nsqds[1:] {
			var stats struct {
				Topics []struct {
					Name  string `json:"topic_name"`
					Depth int    `json:"depth"`
				} `json:"topics"`
			}
			if err := json.Unmarshal(read(http.Get("http://"+addr+"/stats?format=json")), &stats); err != nil {
				t.Fatal(err)
			}
			for _, topic := range stats.Topics {
				depths[topic.Name] += topic.Depth
			}
		}
		if depths["before"] != batch || depths["during"] != batch {
			return fmt.Errorf("the remaining nsqds have %v, want %d in each topic", depths, batch)
		}
		return nil
	})
}
