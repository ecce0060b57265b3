package lookup

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"nsqraft/internal/testing/seeded"
)

// doCopies extends model.do with answers from several nsqlookupds: "ADDRESS CLUSTER INDEX CHANNEL...".
// The cluster "-" is polled, and its index is the number of the connection. After the address, "+" marks a
// consistent answer, and "^" the answer to a new topic's first query.
func (m *model) doCopies(step string) {
	switch w := strings.Fields(step); {
	case w[0] == "mode":
		m.mode = ChannelModes[w[1]]
	case w[0] == "addresses":
		m.addresses = w[1:]
	case w[0][0] == 'l':
		index, _ := strconv.ParseUint(w[2], 10, 64)
		a := answer{SubscriptionEvent: event(w[1], index, w[3:]...), address: w[0][:2], connection: 1,
			initial: strings.HasSuffix(w[0], "^")}
		a.Consistent = strings.HasSuffix(w[0], "+")
		if w[1] == "-" {
			a.Cluster, a.Index, a.connection = "", 0, index
		}
		m.receive(a)
	default:
		m.do(step)
	}
}

// kinds lists the channels, with "*" after each copy.
func (m *model) kinds() string {
	names := slices.Sorted(maps.Keys(m.local))
	for i, name := range names {
		if m.copies[name] != nil {
			names[i] += "*"
		}
	}
	return strings.Join(names, " ")
}

func TestCopiedChannelsFollowTheRegistry(t *testing.T) {
	for _, tt := range []struct{ name, steps, want string }{
		{"only the first query gives ordinary channels", "l1^ x 1 a; l1^ x 2 a b; restart", "a b*"},
		{"a retry of the first query gives copies", "l1 x 1 a", "a*"},
		{"deletion from the registry removes only copies", "l1^ x 1 a; l1 x 2 a b; l1 x 3", "a"},
		{"a subscription makes a copy ordinary", "l1 x 1 a; create a; l1+ x 2", "a"},
		{"a removed copy can return", "l1 x 1 a; l1 x 2; l1 x 3 a", "a*"},
		{"deletion while the nsqd and one member are down", "l1 x 1 a; l2 x 1 a; restart; l2 x 2", ""},
		{"abandonment removes only copies", "l1^ x 1 a; l1 x 2 a b; l1 x 3 a~ b~; restart; l1+ x 4 a~ b~", "a"},
		{"a new topic starts with an abandoned channel", "l1^ x 1 a~", "a"},
		{"provisionally abandoned", "l1 x 1 a; l1+ x 2 a~~", "a*"},
		{"abandonment becomes final", "l1 x 1 a; l1 x 2 a~~; l1 x 2 a~", ""},
		{"provisional again after a reconnection", "l1 x 1 a; l1 x 2 a~; l1 x 2 a~~", ""},
		{"abandoned and registered again", "l1 x 1 a; l1 x 2 a~; l1 x 3 a; l2 x 2 a~", "a*"},
		{"abandoned in one of two registries", "l1 x 1 a; l2 y 1 a; l1+ x 2 a~", "a*"},
		{"lagging member", "l1 x 5 a; l2 x 4; l2+ x 4", "a*"},
		{"lagging member does not restore a copy", "l1 x 1 a; l1 x 3; l2 x 2 a", ""},
		{"pending at a partitioned member", "l1 x 5 a?; l2+ x 9", "a*"},
		{"pending, committed and deleted", "l1 x 5 a?; l2 x 6 a; l2 x 7", ""},
		{"pending name is omitted", "l1 x 5 a?; l1 x 6", "a*"},
		{"pending name is deleted", "l1 x 5 a?; l1 x 6; l1+ x 6", ""},
		{"pending name may be lost in a restart", "l1 x 5 a?; restart; l1+ x 6; l1+ x 7", "a*"},
		{"registry has lost its data", "l1 x 5 a; l1 y 9", "a*"},
		{"name is not registered again", "l1 x 5 a; l1 y 9; l1+ y 9; restart; l1+ y 10", "a*"},
		{"name is abandoned in the new registry", "l1 x 5 a; l1 y 9; l1 y 10 a~", ""},
		{"name is registered again, and deleted", "l1 x 5 a; l1 y 1; l1 y 2 a; l1 y 3", ""},
		{"cluster is rolled back", "l1 x 50 a; ask x 3; l1 x 4", "a*"},
		{"a cluster that was rolled back passes its old index", "l1 x 50 a; l2 x 50 a; ask x 3; l1+ x 60; l2+ x 60", "a*"},
		{"one registry has lost it, and the other deletes it", "l1 x 5 a; l2 y 5 a; l1 z 1; l2 y 6", ""},
		{"another registry lists it", "l1 x 1 a; l2 y 1 a; l1+ x 2", "a*"},
		{"another registry lists it and is down", "l1 x 1; l2 y 1 a; restart; l1+ x 2", "a*"},
		{"deleted from both registries", "l1 x 1 a; l2 y 1 a; l1 x 2; l2 y 2", ""},
		{"its registry is removed", "l1 x 1; l2 y 1 a; addresses l1; l1+ x 1", "a*"},
		{"deleted after the other registry was removed", "l1 x 1 a; l2 y 1 a; addresses l1; l1 x 2", ""},
		{"upstream nsqlookupd deletes it", "l1 - 1 a; l1 - 1", ""},
		{"upstream nsqlookupd restarts", "l1 - 1 a; l1 - 2", "a*"},
		{"upstream nsqlookupd has forgotten it", "l1 - 1 a; l1+ - 2; l1+ - 2", "a*"},
		{"one of two upstream nsqlookupds lists it", "l1 - 1 a; l2 - 1 a; l1+ - 1", "a*"},
		{"declared", "mode declared; l1^ x 1 a; l1 x 3 a b c@3; l2 - 1 d", "a c*"},
		{"declared, with a late first answer", "mode declared; l1 x 1 a; l1 x 2 a b", "a*"},
		{"none", "mode none; l1^ x 1 a; l1^ x 3 a b c@3", "a"},
		{"none, with a late first answer", "mode none; l1 x 1 a@1", ""},
		{"none keeps an earlier copy while it is listed", "l1 x 1 a b; mode none; restart; l1 x 2 a", "a*"},
	} {
		m := newModel()
		m.addresses = []string{"l1", "l2"}
		for step := range strings.SplitSeq(tt.steps, ";") {
			m.doCopies(step)
		}
		if got := m.kinds(); got != tt.want {
			t.Errorf("%s: %s: got %q, want %q", tt.name, tt.steps, got, tt.want)
		}
	}
}

func TestLaggingMemberGivesANewTopicOnlyCopies(t *testing.T) {
	for name, mode := range ChannelModes {
		m := newModel()
		m.mode, m.addresses = mode, []string{"l1", "l2"}
		u := m.reconcile([]answer{
			{SubscriptionEvent: event("x", 5, "a", "deleted?"), address: "l1", connection: 1, initial: true},
			{SubscriptionEvent: event("x", 9, "a"), address: "l2", connection: 1, initial: true},
		}, m.addresses)
		for _, channel := range u.Create {
			m.created(channel, m.copies[channel] != nil)
		}
		partitioned := m.kinds()
		m.doCopies("l1+ x 10 a")
		if partitioned != "a deleted*" || m.kinds() != "a" {
			t.Errorf("mode %q: the channels are %q, and %q after the partition; want a copy that disappears", name, partitioned, m.kinds())
		}
	}
}

// Members answer late and out of order. A copy is removed only after a deletion from the registry, and
// the topic ends with the copies that the registry lists.
func TestCopyIsRemovedOnlyAfterADeletion(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		m := newModel()
		m.addresses = []string{"l1", "l2", "l3"}
		m.doCopies("l1^ x 1")
		log, created, subscribed := []string{"", ""}, 0, false // the registry's channel by index
		hear := func(address string, index int) {
			had := m.local["c"]
			m.doCopies(fmt.Sprint(address, " x ", index, " ", log[index]))
			switch has := m.local["c"]; {
			case has && !had:
				created = index
			case had && !has && (subscribed || index <= created || log[index] != ""):
				t.Fatalf("removed at index %d; created at %d, subscribed: %t, log: %q", index, created, subscribed, log)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"change registry": func(t *rapid.T) { log = append(log, rapid.SampledFrom([]string{"", "c"}).Draw(t, "channel")) },
			"restart":         func(*rapid.T) { m.do("restart") },
			"answer": func(t *rapid.T) {
				hear(rapid.SampledFrom(m.addresses).Draw(t, "member"), rapid.IntRange(1, len(log)-1).Draw(t, "index"))
			},
			"subscribe": func(t *rapid.T) {
				if rapid.IntRange(0, 9).Draw(t, "rarely") == 9 {
					m.do("create c")
					subscribed = true
				}
			},
		})
		hear("l1", len(log)-1)
		if want := subscribed || log[len(log)-1] != ""; m.local["c"] != want {
			t.Fatalf("has the channel: %t, want %t", m.local["c"], want)
		}
	})
}

func TestDeletionIsKeptWhileAnyLookupdListsTheChannel(t *testing.T) {
	m := newModel()
	m.addresses = []string{"l1", "l2"}
	var names []string
	for i := range 3 * keptDeletions {
		names = append(names, fmt.Sprint("c", i))
		m.remove(names[i])
		if i == keptDeletions+10 {
			m.doCopies("l2 - 1 " + strings.Join(names, " "))
		}
	}
	m.doCopies("l1 - 2") // has restarted
	m.doCopies("l2 - 1 " + strings.Join(names, " "))
	if len(m.local) > 0 {
		t.Errorf("%d deleted channels are back, want none", len(m.local))
	}
	m.doCopies("l2 - 2")
	if len(m.deleted) != keptDeletions {
		t.Errorf("%d deletions are kept when no nsqlookupd lists any, want %d", len(m.deleted), keptDeletions)
	}
}

func TestCopyOutlivesALookupdThatHasLostItsData(t *testing.T) {
	for name, cluster := range map[string]string{"stream": "x", "polling": ""} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, _ := openWith(t, registry{cluster: cluster, index: 1})
				topic := &fakeTopic{released: make(chan string, 1), channels: []string{"lost"}}
				topic.mu.Lock()
				topic.sub, _ = client.Resume("t", topic, &State{Listings: map[string][]listing{"lost": {{Address: "lookupd0:4160", Cluster: "old", Index: 9}}}})
				topic.sub.ChannelCreated("lost", true)
				topic.mu.Unlock()
				time.Sleep(10 * time.Minute)
				if topic.String() != "lost" {
					t.Errorf("the topic has %q, want the copied channel", topic)
				}
			})
		})
	}
}

func TestHoldEndsWithTheFirstSecondsOfAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := openWith(t, registry{down: true}, registry{down: true})
		time.Sleep(3 * time.Second)
		subscribe(client, "early").wantRelease(t, "", minHold-3*time.Second, minHold-3*time.Second)
		subscribe(client, "late").wantRelease(t, "", 0, 0)
	})
}

func TestNewTopicAsksARecoveredLookupdAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := openWith(t, registry{channels: "a", cluster: "x", refusing: time.Minute})
		time.Sleep(time.Minute)
		topic := subscribe(client, "t")
		topic.wantRelease(t, "a", 0, 0)
		if len(topic.sub.State().Listings) > 0 {
			t.Error("channel a is a copy, but upstream nsqd would have it")
		}
	})
}

func TestUpstreamRuleDoesNotHoldATopicForRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, _ := openWith(t, registry{channels: "a", refusing: 3 * time.Second})
		client.topics.mu.Lock()
		client.topics.mode = CopyNone
		client.topics.mu.Unlock()
		topic := subscribe(client, "t")
		topic.wantRelease(t, "", 0, 0)
		time.Sleep(time.Minute)
		if topic.String() != "" {
			t.Errorf("the topic has %q, want no channel", topic)
		}
	})
}

func TestCreatorOfATopicWaitsBrieflyForTheFirstQuery(t *testing.T) {
	const latency = 20 * time.Millisecond
	for name, tt := range map[string]struct {
		registries []registry
		want       time.Duration
	}{
		"no nsqlookupd":          {nil, 0},
		"healthy":                {[]registry{{cluster: "x", latency: latency}}, latency},
		"one member is frozen":   {[]registry{{cluster: "x", latency: latency}, {cluster: "x", stalled: time.Hour}}, latency},
		"connections are closed": {[]registry{{down: true}}, 0},
		"recovered just now":     {[]registry{{cluster: "x", latency: latency, refusing: time.Second}}, latency},
		"hung":                   {[]registry{{stalled: time.Hour}}, queryWait},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				client, _ := openWith(t, tt.registries...)
				time.Sleep(time.Second)
				begun := time.Now()
				subscribe(client, "t").sub.AwaitFirstQuery()
				if time.Since(begun) != tt.want {
					t.Errorf("waited for %v, want %v", time.Since(begun), tt.want)
				}
			})
		})
	}
}
