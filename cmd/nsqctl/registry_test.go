package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// outputOf runs nsqctl against lookupds and returns stdout followed by stderr. It must exit with 0.
func outputOf(t *testing.T, lookupds, command string) string {
	t.Helper()
	var stdout, stderr bytes.Buffer
	args := append(strings.Fields(command), "--lookupd-http-address="+lookupds)
	if code := runInTest(t.Context(), t, args, strings.NewReader(""), &stdout, &stderr, noEnvironment); code != exitOK {
		t.Errorf("%s: exit code %d\n%s%s", command, code, &stdout, &stderr)
	}
	return stdout.String() + stderr.String()
}

func TestManyInactiveTopicsOverSlowLink(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		var all cluster.Topics
		for i := range 450 {
			all.Topics = append(all.Topics, fmt.Sprintf("t%03d", i))
		}
		topics, _ := json.Marshal(all)
		answers := map[string]string{"/topics": string(topics), "/nodes": `{"producers":[]}`, "/info": `{"version":"1.3.0"}`, "/channels": `{"channels":["c"]}`}
		lookupd := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			time.Sleep(30 * time.Millisecond)
			if answers[r.URL.Path] == "" {
				w.WriteHeader(http.StatusNotFound)
			}
			fmt.Fprint(w, answers[r.URL.Path])
		}))
		if out := outputOf(t, lookupd.URL, "topic ls"); !strings.Contains(out, "t449") || !strings.Contains(out, "inactive topics are not counted") {
			t.Errorf("topic ls:\n%s", out)
		}
		if got := strings.Count(outputOf(t, lookupd.URL, "channel ls"), "inactive"); got != len(all.Topics) {
			t.Errorf("channel ls lists %d of %d channels", got, len(all.Topics))
		}
		outputOf(t, lookupd.URL, "channel describe t449 c")
	})
}

func TestRegistryPauseIsShown(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		outputOf(t, l.HTTP, "channel create orders billing")
		n := nsqdtest.Start(t, l.TCP)
		postTo(t, l.HTTP+"/topic/pause?topic=orders")
		postTo(t, l.HTTP+"/channel/pause?topic=orders&channel=billing")
		postTo(t, n.HTTP+"/topic/create?topic=other")
		l.AwaitProducers("other", 1)
		for command, want := range map[string]string{
			"status":                          "run `nsqctl channel unpause orders billing`",
			"doctor":                          "Topic orders is paused in the registry, but not on any nsqd.",
			"topic ls":                        "paused in registry",
			"topic describe orders":           "paused in the registry, but on no nsqd",
			"channel describe orders billing": "paused in the registry, but on no nsqd",
			"topic describe orders -o json":   `"paused_in_registry": true`,
		} {
			if out := outputOf(t, l.HTTP, command); !strings.Contains(out, want) {
				t.Errorf("%s: want %q in\n%s", command, want, out)
			}
		}
		outputOf(t, l.HTTP, "channel unpause orders billing")
		outputOf(t, l.HTTP, "topic unpause orders")
		if out := outputOf(t, l.HTTP, "status"); strings.Contains(out, "paused") {
			t.Errorf("after following the advice:\n%s", out)
		}
	})
}

func TestSeveralStandaloneLookupds(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		all := lookupdtest.Start(t).HTTP + "," + lookupdtest.Start(t).HTTP + "," + lookupdtest.Start(t).HTTP
		if out := outputOf(t, all, "status"); strings.Contains(out, "One nsqlookupd") || !strings.Contains(out, "3 nsqlookupds run without a cluster.") {
			t.Errorf("status:\n%s", out)
		}
	})
}

// postTo sends a POST request to url, which has no scheme. It must return 200.
func postTo(t *testing.T, url string) {
	t.Helper()
	resp, err := nsqtest.HTTPClient(t).Post("http://"+url, "", nil)
	if err != nil || resp.Body.Close() != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("%s: %v, %v", url, resp, err)
	}
}

// startWithOrders starts an nsqlookupd and an nsqd that has the topic orders with the given channels.
func startWithOrders(t *testing.T, channels string) (*lookupdtest.Lookupd, *nsqdtest.NSQD) {
	l := lookupdtest.Start(t)
	n := nsqdtest.Start(t, l.TCP)
	postTo(t, n.HTTP+"/topic/create?topic=orders")
	l.AwaitProducers("orders", 1)
	outputOf(t, l.HTTP, "channel create orders "+channels)
	return l, n
}

// awaitOutput runs nsqctl until its output contains want.
func awaitOutput(t *testing.T, lookupds, command, want string) {
	t.Helper()
	for deadline := time.Now().Add(nsqtest.Timeout); ; time.Sleep(20 * time.Millisecond) {
		out := outputOf(t, lookupds, command)
		if strings.Contains(out, want) {
			return
		}
		if t.Failed() || time.Now().After(deadline) {
			t.Fatalf("%s: want %q in\n%s", command, want, out)
		}
	}
}

func TestRegistryOnlyChannelsAreShownAndDeleted(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l, n := startWithOrders(t, "billing legacy old1 old2 unused")
		outputOf(t, l.HTTP, "topic create idle")
		for _, name := range []string{"legacy", "old1", "old2", "unused"} {
			postTo(t, n.HTTP+"/channel/delete?topic=orders&channel="+name)
			awaitOutput(t, l.HTTP, "channel ls", name) // the nsqd unregisters it asynchronously
		}
		for command, want := range map[string]string{
			"status":                         "nsqctl channel delete orders legacy",
			"doctor":                         "Channel orders / legacy is in the registry, but not on any nsqd.",
			"channel ls -o csv":              "orders,legacy,inactive",
			"topic ls -o json":               `"channels": 5`,
			"topic describe orders":          "legacy",
			"channel describe orders legacy": "Only the registry has it.",
		} {
			awaitOutput(t, l.HTTP, command, want)
		}
		for _, step := range []struct{ command, left string }{
			{"channel delete orders legacy", "billing old1 old2 unused"},
			{"channel delete --match=orders/old1", "billing old2 unused"},
			{"channel delete orders --inactive --match=old.*|billing", "billing unused"},
			{"channel delete --inactive", "billing"},
			{"topic delete --inactive", "billing"},
		} {
			out := outputOf(t, l.HTTP, step.command+" --yes")
			if strings.HasPrefix(step.command, "channel") && !strings.Contains(out, "A stopped nsqd may still need") {
				t.Errorf("%s deletes without a warning:\n%s", step.command, out)
			}
			var rows []channelRow
			if err := json.Unmarshal([]byte(outputOf(t, l.HTTP, "channel ls -o json")), &rows); err != nil {
				t.Fatal(err)
			}
			var left []string
			for _, r := range rows {
				left = append(left, r.Channel)
			}
			if got := strings.Join(left, " "); got != step.left {
				t.Errorf("%s leaves %q, want %q", step.command, got, step.left)
			}
		}
		if out := outputOf(t, l.HTTP, "topic ls"); strings.Contains(out, "idle") {
			t.Errorf("the inactive topic is still listed:\n%s", out)
		}
	})
}

func TestInactiveKeepsTheChannelsOfAnNSQDThatExitedEmpty(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		const anyPort, warning = "127.0.0.1:0", "warning: A stopped nsqd may still need an inactive channel"
		l, data := lookupdtest.Start(t), t.TempDir()
		stopped := nsqdtest.StartIn(t, data, anyPort, anyPort, l.TCP)
		postTo(t, stopped.HTTP+"/topic/create?topic=orders")
		postTo(t, stopped.HTTP+"/channel/create?topic=orders&channel=nightly")
		awaitOutput(t, l.HTTP, "channel ls", "nightly")
		outputOf(t, l.HTTP, "channel create orders billing") // nightly is registered before billing arrives
		running := nsqdtest.Start(t, l.TCP)
		stopped.AwaitChannel("orders", "billing", func(nsqdtest.Channel) bool { return true })
		stopped.Close()
		l.AwaitProducers("orders", 0)

		for _, command := range []string{"channel delete --inactive", "channel delete orders --inactive", "channel delete --inactive --match=orders/n.*"} {
			if out := outputOf(t, l.HTTP, command+" --yes"); !strings.Contains(out, "skipping the channels of orders") || !strings.Contains(out, "nothing was changed") {
				t.Errorf("%s does not skip the channels:\n%s", command, out)
			}
		}
		for _, command := range []string{"topic delete --inactive", "topic delete orders", "channel delete orders nightly"} {
			if out := outputOf(t, l.HTTP, command+" --dry-run"); strings.Count(out, warning) != 1 {
				t.Errorf("%s does not warn once:\n%s", command, out)
			}
		}

		nsqdtest.StartIn(t, data, anyPort, anyPort, l.TCP)
		l.AwaitProducers("orders", 1)
		running.Publish("orders", "m")
		running.AwaitChannel("orders", "nightly", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
		if out := outputOf(t, l.HTTP, "channel delete orders nightly --dry-run"); strings.Contains(out, warning) {
			t.Errorf("the deletion of an active channel has the warning:\n%s", out)
		}
	})
}

func TestInactiveSkipsNamesOfMissingNSQDs(t *testing.T) {
	s := selection{inactive: true}
	nodes := []*clusterinfo.TopicOnNode{{}}
	active := &clusterinfo.Topic{Nodes: nodes}
	absent := &clusterinfo.Channel{Name: "c", Unregistered: &cluster.UnregisteredChannel{Absent: 1}}
	if topic := (&clusterinfo.Topic{Channels: []*clusterinfo.Channel{absent}}); s.selectsTopic(topic) || s.selectsChannel(active, absent, "c") {
		t.Error("--inactive selects a name of a disconnected nsqd")
	}
	if s.selectsChannel(&clusterinfo.Topic{Nodes: nodes, StaleNodes: 1}, &clusterinfo.Channel{Name: "c"}, "c") {
		t.Error("--inactive selects a channel that an unresponsive nsqd may have")
	}
	s.unread = []string{"queue1:4151"}
	declared := &clusterinfo.Channel{Unregistered: &cluster.UnregisteredChannel{Declared: true}}
	expiring := &clusterinfo.Channel{Unregistered: &cluster.UnregisteredChannel{Expires: time.Now()}}
	if topic := new(clusterinfo.Topic); s.selectsTopic(topic) || s.selectsChannel(active, declared, "c") || s.selectsChannel(active, expiring, "c") {
		t.Error("while an nsqd is missing, --inactive must select nothing, because that nsqd may have even an expiring channel")
	}
}

func TestRestoreStatesItsEffectOnRunningNSQDs(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l, n := startWithOrders(t, "billing legacy resumed")
		backup := filepath.Join(t.TempDir(), "backup")
		for _, command := range []string{
			"channel pause orders legacy resumed", "channel create idle c", "cluster backup " + backup,
			"channel unpause orders resumed", "channel delete orders legacy resumed --yes", "topic delete idle --yes",
		} {
			outputOf(t, l.HTTP, command)
		}
		for _, flag := range []string{"--dry-run", "--yes"} {
			out := outputOf(t, l.HTTP, "cluster restore "+backup+" "+flag)
			for _, want := range []string{
				"creates 2 channels (orders/legacy, orders/resumed) on 1 running nsqd (" + n.HTTP + ")",
				"creates 1 queue (orders/legacy) paused",
				"skipping 1 pause: unpaused since the backup",
			} {
				if !strings.Contains(out, want) {
					t.Errorf("%s: want %q in\n%s", flag, want, out)
				}
			}
		}
		awaitOutput(t, l.HTTP, "channel ls -o csv", "orders,legacy,paused")
		awaitOutput(t, l.HTTP, "channel ls -o csv", "orders,resumed,ok")
	})
}

func TestRestoreWarnsOfPausesThatAnOlderMemberDoesNotReport(t *testing.T) {
	if got := restoreWarnings(&cluster.Restored{Channels: []string{"t/c"}}, nil); len(got) != 1 || !strings.Contains(got[0], "are created paused") {
		t.Errorf("warnings: %q", got)
	}
}
