package interop

import (
	"fmt"
	"net/http"
	"testing"
	"time"
)

// lastWithoutPending is the last release whose nsqd disconnects when it reads PENDING.
const lastWithoutPending = "99b70b3"

// TestDiscoveryWithOneMember starts each kind of nsqd while two of three members are down.
func TestDiscoveryWithOneMember(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	for _, kind := range []string{"stock", "ours", lastWithoutPending} {
		t.Run(kind, func(t *testing.T) {
			var bin string
			if kind == lastWithoutPending {
				bin = releasedBin(t, kind, "nsqd")
			} else {
				bin = nsqdBin(kind)
			}
			c := startCluster(t)
			survivor, others := c.nodes[0], c.nodes[1:]
			at := []string{survivor.http}
			for _, channel := range []string{"a", "b"} {
				mustSend(t, "POST", survivor.http, "/channel/create?topic=known&channel="+channel, "")
			}
			doomed := startNSQDBinary(t, bin, nil, tcpAddrs(c.nodes)...)
			doomed.createTopic("old")
			eventually(t, seenTimeout, "the first nsqd is listed", listed(at, "old", doomed.http))
			for _, n := range others {
				n.Kill()
			}

			d := startNSQDBinary(t, bin, nil, tcpAddrs(c.nodes)...)
			d.publish("new", "hello")
			eventually(t, seenTimeout, "the new topic is listed", listed(at, "new", d.http))
			w := startWatch(t, c.nodes[:1], "/lookup?topic=new", false, alwaysLists(d.http))
			d.publish("known", "hello")
			for _, target := range [][2]string{{"new", "a"}, {"known", "a"}, {"known", "b"}} {
				got := runTool(t, time.Minute, "nsq_tail", "-n=1", "--topic="+target[0], "--channel="+target[1],
					"--lookupd-http-address="+survivor.http, "--consumer-opt=lookupd_poll_interval,1s")
				if got != "hello\n" {
					t.Errorf("%v: consumed %q", target, got)
				}
			}
			doomed.Kill()
			eventually(t, healTimeout, "the killed nsqd is not listed", listed(at, "old"))
			if a, err := request("GET", survivor.http, "/lookup?topic=new", ""); err != nil || a.header.Get("X-Nsq-Uncommitted") == "" {
				t.Errorf("the answer is not marked: %v, %v", a.header, err)
			}

			for _, n := range others {
				n.start()
			}
			eventually(t, readyTimeout, "the registration is committed", func() error {
				a, err := request("GET", others[0].http, "/lookup?topic=new&consistent=true", "")
				if err != nil || a.status != http.StatusOK {
					return fmt.Errorf("status %d, %v", a.status, err)
				}
				return listed(httpAddrs(c.nodes), "new", d.http)()
			})
			w.stop(20)
		})
	}
}

func TestCommittedReadsOnly(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startCluster(t, "--committed-reads-only")
	survivor := c.nodes[0]
	d := startNSQD(t, survivor.tcp)
	d.createTopic("old")
	eventually(t, seenTimeout, "the nsqd is listed", listed([]string{survivor.http}, "old", d.http))
	for _, n := range c.nodes[1:] {
		n.Kill()
	}
	d.createTopic("new")
	eventually(t, seenTimeout, "the member closes the connection", survivor.says("command not committed", 0))
	if a, err := request("GET", survivor.http, "/lookup?topic=new", ""); err != nil || a.status != http.StatusNotFound {
		t.Errorf("lookup of an uncommitted topic: %d, %v", a.status, err)
	}
}
