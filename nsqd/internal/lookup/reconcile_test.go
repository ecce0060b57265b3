package lookup

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/seeded"
)

// event returns an answer. A channel is written "c", "c!" (paused), "c?" (pending), "c~" (abandoned),
// "c~~" (provisionally abandoned), "c~~/5" (the same, because it has returned after its deletion at index 5) or
// "c@5" (declared at index 5). "!" pauses the topic.
func event(cluster string, index uint64, channels ...string) wire.SubscriptionEvent {
	e := wire.SubscriptionEvent{Cluster: cluster, Index: index, Topic: &wire.TopicSettings{Exists: true}}
	for _, word := range channels {
		word, deleted, _ := strings.Cut(word, "/")
		name, declared, _ := strings.Cut(word, "@")
		c := wire.ChannelSettings{Name: strings.TrimRight(name, "!?~"), Paused: strings.HasSuffix(name, "!"), Pending: strings.HasSuffix(name, "?"), Abandoned: strings.HasSuffix(name, "~")}
		c.Provisional = strings.HasSuffix(name, "~~")
		c.Declared, _ = strconv.ParseUint(declared, 10, 64)
		c.Deleted, _ = strconv.ParseUint(deleted, 10, 64)
		if c.Name == "" {
			e.Topic.Paused = true
		} else {
			e.Topic.Channels = append(e.Topic.Channels, c)
		}
	}
	return e
}

// A model is a topic that follows a reconciler.
type model struct {
	*reconciler
	paused    map[string]bool // by existing channel; "" is the topic
	addresses []string        // of the nsqlookupds
}

func newModel() *model {
	return &model{newReconciler(State{Phase: phaseNew}, CopyAll), map[string]bool{}, []string{"l1"}}
}

func (m *model) hear(e wire.SubscriptionEvent) {
	m.receive(answer{SubscriptionEvent: e, address: "l1", connection: 1, initial: true})
}

func (m *model) receive(a answer) {
	u := m.reconcile([]answer{a}, m.addresses)
	maps.Copy(m.paused, u.Paused)
	for _, name := range u.Remove {
		delete(m.paused, name)
	}
	for _, name := range u.Create {
		m.paused[name] = m.created(name, m.copies[name] != nil)
	}
}

func (m *model) restart(s *State) {
	var loaded State
	stored, _ := json.Marshal(s)
	json.Unmarshal(stored, &loaded)
	before := m.reconciler
	m.reconciler = newReconciler(loaded, before.mode)
	for name := range before.local {
		m.created(name, before.copies[name] != nil)
	}
}

// do runs one step. "ask" is a consistent answer and "hear" any other: CLUSTER INDEX CHANNEL...
func (m *model) do(step string) {
	switch w := strings.Fields(step); w[0] {
	case "ask", "hear":
		index, _ := strconv.ParseUint(w[2], 10, 64)
		e := event(w[1], index, w[3:]...)
		e.Consistent = w[0] == "ask"
		if e.Consistent {
			m.answered(m.mark(e.Cluster))
			m.confirmed(e.Cluster, index, m.mark(e.Cluster))
		}
		m.hear(e)
	case "poll":
		m.hear(event("", 0, w[1:]...))
	case "create":
		m.paused[w[1]] = m.created(w[1], false)
	case "delete":
		m.remove(w[1])
		delete(m.paused, w[1])
	case "pause", "unpause":
		m.override(w[1])
		m.paused[w[1]] = w[0] == "pause"
	case "former":
		m.former = w[1:]
	case "restart":
		m.restart(m.state())
	case "upgrade":
		m.restart(&State{Phase: phaseAdopting})
	default:
		panic(step)
	}
}

func (m *model) String() string {
	names := slices.Sorted(maps.Keys(m.paused))
	for i, name := range names {
		if m.paused[name] {
			names[i] += "!"
		}
	}
	return strings.TrimSpace(strings.Join(names, " "))
}

func TestReconcilerAppliesChannelsAndPauses(t *testing.T) {
	for _, tt := range []struct{ name, steps, want string }{
		{"later channel", "ask x 1 a; hear x 2 a b", "a b"},
		{"the registry deletes no ordinary channel", "ask x 1 a; hear x 2", "a"},
		{"deletion survives a restart", "ask x 1 a@1; delete a; restart; ask x 2 a@1 b; poll a", "b"},
		{"a consumer uses the name again", "ask x 1 a; hear x 2; delete a; ask x 2; hear x 3 a", "a"},
		{"the registry deletes it later", "ask x 1 a; delete a; ask x 1 a; hear x 2; hear x 3 a", "a"},
		{"used again while this nsqd is down", "ask x 1 a b; delete a; ask x 2 b; delete b; restart; ask x 3 a b", "a"},
		{"used again, and deleted only here", "ask x 1 a; delete a; ask x 2; hear x 3 a; delete a; ask x 3 a; hear x 4 a", ""},
		{"a registration may predate the deletion", "ask x 1 a; delete a; ask x 2; hear x 2 a?", ""},
		{"an upstream nsqd has missed the deletion", "ask x 1 a; delete a; ask x 2; hear x 3 a~~/2", ""},
		{"used again after that", "ask x 1 a; delete a; ask x 2; hear x 3 a~~/2; hear x 4 a", "a"},
		{"only another registry has deleted it", "ask x 1 a; ask y 1 a; delete a; ask x 2; ask y 2 a; hear y 3 a", ""},
		{"an omission predates the deletion", "ask x 1; create a; delete a; hear x 2; ask x 3 a", ""},
		{"deletion overtakes creation", "ask x 1; delete a; hear x 2 a@2; ask x 3", ""},
		{"an operator recreates it", "ask x 1 a; delete a; ask x 2; restart; hear x 3 a@3", "a"},
		{"recreated and deleted again", "ask x 1 a; delete a; ask x 2; hear x 3 a@3; delete a; hear x 3 a@3", ""},
		{"backup restored into a new cluster", "ask x 1 a; delete a; ask x 2 a; ask y 1; ask y 1; hear y 9 a@9", ""},
		{"lagging member", "ask x 5; restart; hear x 4 ! old live?", "live"},
		{"cluster rolled back", "ask x 50; ask x 3; hear x 4 a", "a"},
		{"recreated topic", "former a b; ask x 1 a; hear x 2 a b c", "a c"},
		{"upgrade keeps earlier deletions", "create a; upgrade; hear x 1 a; ask x 2 a! old; hear x 3 a! old b", "a b"},
		{"new topic starts paused", "create a; poll ! a! b! c", "! a! b! c"},
		{"pause", "ask x 1 a; hear x 2 ! a!", "! a!"},
		{"unpause during a restart", "ask x 1 ! a!; restart; ask x 2 a", "a"},
		{"local unpause stays", "ask x 1 a!; unpause a; restart; ask x 2 a!; ask y 1 a!; poll a!", "a"},
		{"local pause stays", "ask x 1 a; pause a; restart; ask x 2 a", "a!"},
		{"late pause event", "ask x 1 a; pause a; unpause a; hear x 2 a!", "a"},
		{"late unpause event", "ask x 1 a!; unpause a; pause a; hear x 2 a", "a!"},
		{"registry pause during a local unpause", "ask x 1 a; unpause a; hear x 2 a!; ask x 2 a!", "a!"},
		{"registry unpause after a local pause", "ask x 1 a; pause a; ask x 2 a!; hear x 3 a", "a"},
		{"lost registry unpauses nothing", "ask x 1 ! a!; ask y 1 a; poll a", "! a!"},
		{"deletion from the registry unpauses nothing", "ask x 1 a!; hear x 2; hear x 3 a", "a!"},
	} {
		m := newModel()
		for step := range strings.SplitSeq(tt.steps, ";") {
			m.do(step)
		}
		if got := m.String(); got != tt.want {
			t.Errorf("%s: %s: got %q, want %q", tt.name, tt.steps, got, tt.want)
		}
	}
}

func TestDeletionsAreBoundedButListedOnesAreKept(t *testing.T) {
	m := newModel()
	m.do("delete listed")
	for i := range 2 * keptDeletions {
		m.remove(fmt.Sprint("c", i))
	}
	m.do("poll listed")
	m.do("poll listed")
	if m.String() != "" || len(m.deleted) != keptDeletions+1 {
		t.Errorf("channels %q and %d deletions, want none and %d", m, len(m.deleted), keptDeletions+1)
	}
}

// Answers arrive late and out of order. A deleted channel returns only if the registry has
// added it since, and a listed channel that was never deleted exists in the end.
func TestDeletedChannelStaysDeleted(t *testing.T) {
	seeded.Check(t, func(t *rapid.T) {
		m := newModel()
		log := [][]string{nil} // the registry's channels by index
		deleted, everDeleted := false, false
		var inFlight []func()
		answer := func(index int) wire.SubscriptionEvent { return event("x", uint64(index), log[index]...) }
		t.Repeat(map[string]func(*rapid.T){
			"change registry": func(t *rapid.T) {
				switch {
				case log[len(log)-1] != nil:
					log = append(log, nil)
				case rapid.Bool().Draw(t, "by an operator"):
					log, deleted = append(log, []string{fmt.Sprint("c@", len(log))}), false
				default:
					log, deleted = append(log, []string{"c"}), false
				}
			},
			"delete":  func(*rapid.T) { m.do("delete c"); deleted, everDeleted = true, true },
			"restart": func(*rapid.T) { m.do("restart"); inFlight = nil },
			"push":    func(t *rapid.T) { m.hear(answer(rapid.IntRange(0, len(log)-1).Draw(t, "index"))) },
			"ask": func(*rapid.T) {
				e, mark := answer(len(log)-1), m.mark("x")
				inFlight = append(inFlight, func() { m.confirmed("x", e.Index, mark); m.hear(e) })
			},
			"answer": func(t *rapid.T) {
				if len(inFlight) > 0 {
					rapid.SampledFrom(inFlight).Draw(t, "answer")()
				}
			},
			"": func(t *rapid.T) {
				if deleted && m.local["c"] {
					t.Fatal("the deleted channel was created again")
				}
			},
		})
		m.hear(answer(len(log) - 1))
		if !everDeleted && log[len(log)-1] != nil && !m.local["c"] {
			t.Fatal("the channel is missing")
		}
	})
}
