package series

import (
	"fmt"
	"math"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

// A scene is a cluster whose counters a test advances one second at a time.
type scene struct {
	t     *testing.T
	h     *History
	now   time.Time
	nodes map[string]*clusterinfo.Node
	names []string // of nodes, sorted
}

func newScene(t *testing.T, nodes ...string) *scene {
	s := &scene{t: t, h: NewHistory(), now: time.Unix(1_700_000_000, 0), nodes: make(map[string]*clusterinfo.Node), names: nodes}
	for _, name := range nodes {
		s.nodes[name] = &clusterinfo.Node{Address: name, State: clusterinfo.Up, Stats: &clusterinfo.NodeStats{StartTime: 1}}
	}
	return s
}

// report sets a node's current statistics: one topic t with a channel c.
func (s *scene) report(node string, startTime, messages, waiting int64) {
	s.answer(node, &clusterinfo.NodeStats{StartTime: startTime, Topics: []*clusterinfo.TopicStats{{
		Name: "t", MessageCount: messages,
		Channels: []*clusterinfo.ChannelStats{{Name: "c", MessageCount: messages, Depth: waiting}},
	}}})
}

func (s *scene) answer(node string, stats *clusterinfo.NodeStats) {
	n := *s.nodes[node] // a View never changes
	n.Stats, n.StatsAt = stats, s.now
	s.nodes[node] = &n
}

// observe passes the latest statistics to the history, and advances the time by one second.
func (s *scene) observe() {
	v := &clusterinfo.View{At: s.now}
	topics := make(map[string]*clusterinfo.Topic)
	for _, name := range s.names {
		n := s.nodes[name]
		v.Nodes = append(v.Nodes, n)
		for _, t := range n.Stats.Topics {
			topic := topics[t.Name]
			if topic == nil {
				topic = &clusterinfo.Topic{Name: t.Name}
				topics[t.Name] = topic
				v.Topics = append(v.Topics, topic)
			}
			topic.Depth += t.Depth
			for _, c := range t.Channels {
				channel := topic.Channel(c.Name)
				if channel == nil {
					channel = &clusterinfo.Channel{Name: c.Name, Topic: t.Name}
					topic.Channels = append(topic.Channels, channel)
				}
				channel.Depth += c.Depth
				channel.InFlight += c.InFlightCount
				topic.InFlight += c.InFlightCount
			}
		}
	}
	s.h.Observe(v, s.now)
	s.now = s.now.Add(time.Second)
}

// rate returns the newest rates of a key.
func (s *scene) rate(k Key) (in, out float64) {
	s.t.Helper()
	in, ok := s.h.Latest(k, Published)
	if !ok {
		return math.NaN(), math.NaN()
	}
	out, _ = s.h.Latest(k, Finished)
	return in, out
}

func (s *scene) want(when string, k Key, in, out float64) {
	s.t.Helper()
	gotIn, gotOut := s.rate(k)
	same := func(a, b float64) bool { return a == b || (math.IsNaN(a) && math.IsNaN(b)) }
	if !same(gotIn, in) || !same(gotOut, out) {
		s.t.Errorf("%s: %v in and %v out per second, want %v and %v", when, gotIn, gotOut, in, out)
	}
}

func TestRatesSurviveHangsAndRestarts(t *testing.T) {
	all, topic, channel := Key{}, Key{Topic: "t"}, Key{"t", "c"}
	unknown := math.NaN()

	s := newScene(t, "a", "b")
	s.report("a", 1, 1000, 1000)
	s.report("b", 1, 500, 500)
	s.observe()
	s.want("after one sample", all, unknown, unknown)
	s.report("a", 1, 1010, 1004) // 10 in, 6 out
	s.report("b", 1, 520, 520)   // 20 in
	s.observe()
	s.want("after two samples", all, 30, 6)
	s.want("after two samples", topic, 30, 6)
	s.want("after two samples", channel, 30, 6)
	if f, ok := s.h.NodeRates("b"); !ok || f != (Rates{Published: 20}) {
		t.Errorf("rates of b: %+v (known: %v), want 20 in", f, ok)
	}

	for range 14 { // b hangs
		s.report("a", 1, 1010, 1004)
		s.observe()
	}
	s.want("while b hangs, its last rate is used", topic, 20, 0)
	for range 15 {
		s.report("a", 1, 1010, 1004)
		s.observe()
	}
	s.want("after b's last rate has expired", topic, 0, 0)
	s.report("b", 1, 520+300, 520) // 30 s since its last response
	s.observe()
	s.want("b responds again, with the mean rate since its last response", topic, 10, 10)

	s.report("b", 2, 7, 900) // restarted: the counters are reset, and the backlog was on disk
	s.observe()
	s.want("a restart is neither negative nor a spike", topic, 7, 0)
	s.report("b", 2, 8, 890)
	s.observe()
	s.want("after the restart", topic, 1, 11)

	s.report("b", 2, 3, 0) // the topic was deleted and created again
	s.observe()
	s.want("a recreated topic", topic, 3, 0)
}

func TestClientsThatLeaveAnUnresponsiveNSQDCountOnce(t *testing.T) {
	s := newScene(t, "a", "b")
	for second := range int64(2) {
		s.report("a", 1, 10*second, 0)
		s.report("b", 1, 0, 0)
		s.observe()
	}
	s.nodes["a"].State = clusterinfo.Suspect
	s.report("b", 1, 10, 0)
	s.observe()
	s.want("after the clients have moved", Key{}, 10, 10)
}

func TestEmptiedMessagesDoNotCountAsFinished(t *testing.T) {
	s := newScene(t, "a")
	s.report("a", 1, 1000, 1000)
	s.observe()
	s.report("a", 1, 1000, 995)
	s.observe()
	s.h.MarkEmptied("t", "c", s.now.Add(-time.Millisecond))
	s.report("a", 1, 1000, 0)
	s.observe()
	s.want("emptied", Key{"t", "c"}, 0, 5)
	s.report("a", 1, 1003, 0)
	s.observe()
	s.want("after emptying", Key{"t", "c"}, 3, 3)
}

// Responses that are a few milliseconds apart, as after an action, yield no rate.
func TestCloseSamplesCauseNoSpike(t *testing.T) {
	s := newScene(t, "a")
	s.report("a", 1, 0, 0)
	s.observe()
	s.report("a", 1, 10, 10)
	s.observe()
	s.now = s.now.Add(-999 * time.Millisecond)
	s.report("a", 1, 12, 12)
	s.observe()
	s.want("a millisecond later", Key{"t", "c"}, 10, 0)
}

// Reordered or duplicate entries in an nsqd's statistics do not affect the rates.
func TestOrderOfStatisticsDoesNotMatter(t *testing.T) {
	stats := func(count int64, names ...string) *clusterinfo.NodeStats {
		n := &clusterinfo.NodeStats{StartTime: 1}
		for _, name := range names {
			n.Topics = append(n.Topics, &clusterinfo.TopicStats{Name: name, MessageCount: count})
		}
		return n
	}
	s := newScene(t, "n")
	s.answer("n", stats(100, "c", "a", "b"))
	s.observe()
	s.answer("n", stats(101, "b", "c", "a"))
	s.observe()
	for _, name := range []string{"a", "b", "c"} {
		s.want(name, Key{Topic: name}, 1, 0)
	}
}

func TestSeriesHasEvenlySpacedPoints(t *testing.T) {
	s := newScene(t, "a")
	for i := range int64(90) {
		s.report("a", 1, 10*i, i)
		s.observe()
	}
	for _, tt := range []struct {
		m    Metric
		span time.Duration
		n    int
	}{
		{Depth, 30 * time.Second, 15},
		{Depth, 10 * time.Minute, 300},
		{Published, time.Hour, 300},
		{Published, 24 * time.Hour, 288},
		{InFlight, 48 * time.Hour, 288},
	} {
		points := s.h.Series(Key{Topic: "t"}, tt.m, tt.span)
		if len(points) != tt.n {
			t.Errorf("%v of metric %d: %d points, want %d", tt.span, tt.m, len(points), tt.n)
			continue
		}
		step := points[1].At.Sub(points[0].At)
		for i := 1; i < len(points); i++ {
			if points[i].At.Sub(points[i-1].At) != step {
				t.Errorf("%v: points %v and %v are not %v apart", tt.span, points[i-1].At, points[i].At, step)
			}
		}
	}
	points := s.h.Series(Key{Topic: "t"}, Depth, 10*time.Minute)
	if last := points[len(points)-1].Value; last != 88.5 { // the mean of 88 and 89
		t.Errorf("newest depth %v, want 88.5", last)
	}
	if !math.IsNaN(points[0].Value) {
		t.Errorf("depth before the start: %v, want NaN", points[0].Value)
	}
	if rates := s.h.Series(Key{"t", "c"}, Published, 10*time.Minute); rates[len(rates)-1].Value != 10 {
		t.Errorf("newest rate %v, want 10", rates[len(rates)-1].Value)
	}
	if s.h.Series(Key{Topic: "nope"}, Depth, time.Hour) != nil {
		t.Error("a topic that does not exist has a history")
	}
}

// An idle key allocates no ring buffers. It still has a history, with the same gaps as all other keys.
func TestIdleKeysAllocateNoRings(t *testing.T) {
	s := newScene(t, "a")
	for range 30 {
		s.report("a", 1, 5, 5)
		s.observe()
	}
	s.now = s.now.Add(time.Minute) // this process was stopped
	for range 30 {
		s.report("a", 1, 5, 5)
		s.observe()
	}
	k := Key{"t", "c"}
	if s.h.tracks[k].rings != nil {
		t.Fatal("an idle key has ring buffers")
	}
	check := func() {
		t.Helper()
		known, unknown := 0, 0
		for _, p := range s.h.Series(k, Depth, 2*time.Minute) {
			switch {
			case p.Value == 5:
				known++
			case math.IsNaN(p.Value):
				unknown++
			default:
				t.Errorf("depth %v at %v, want 5", p.Value, p.At)
			}
		}
		if known < 25 || unknown < 25 {
			t.Errorf("%d known and %d unknown points, want a minute of each", known, unknown)
		}
	}
	check()
	s.report("a", 1, 5, 4)
	s.observe()
	if s.h.tracks[k].rings == nil {
		t.Fatal("an active key has no ring buffers")
	}
	points := s.h.Series(k, Depth, 20*time.Second)
	if points[0].Value != 5 || points[len(points)-1].Value >= 5 {
		t.Errorf("from %v to %v, want from 5 to less", points[0].Value, points[len(points)-1].Value)
	}
}

func TestGrowth(t *testing.T) {
	s := newScene(t, "a")
	k := Key{"t", "c"}
	if _, ok := s.h.Growth(k, time.Minute); ok {
		t.Error("growth is known without samples")
	}
	s.report("a", 1, 0, 100)
	s.observe()
	if _, ok := s.h.Growth(k, time.Minute); ok {
		t.Error("growth is known after one sample")
	}
	for i := range int64(120) {
		s.report("a", 1, 0, 100+3*i)
		s.observe()
	}
	if got, ok := s.h.Growth(k, time.Minute); !ok || math.Abs(got-3) > 0.1 {
		t.Errorf("grows by %v per second (known: %v), want 3", got, ok)
	}
	if got, ok := s.h.Growth(k, time.Hour); ok {
		t.Errorf("the growth over an hour is %v after two minutes, want unknown", got)
	}
	for i := range int64(120) {
		s.report("a", 1, 0, 457+50*(i/100)) // with a jump
		s.observe()
	}
	if got, ok := s.h.Growth(k, time.Minute); !ok || got != 0 {
		t.Errorf("grows by %v per second (known: %v), want 0", got, ok)
	}
}

// If more keys are active than the limit allows, those that have been idle longest lose their history.
func TestHistoryIsBounded(t *testing.T) {
	s := newScene(t, "a")
	round := func(from, to int, depth, others int64) {
		stats := &clusterinfo.NodeStats{StartTime: 1}
		for i := range 2 * maxSeries {
			topic := &clusterinfo.TopicStats{Name: fmt.Sprintf("t%05d", i), Depth: others}
			if i >= from && i < to {
				topic.Depth = depth
			}
			stats.Topics = append(stats.Topics, topic)
		}
		s.answer("a", stats)
		s.observe()
	}
	round(0, 0, 0, 1)
	round(0, maxSeries-1, 2, 1) // in addition to the cluster total
	if s.h.allocated != maxSeries {
		t.Fatalf("%d keys are allocated, want %d", s.h.allocated, maxSeries)
	}
	round(0, 2*maxSeries, 3, 1) // no key is idle, so newly active keys get no buffers
	if s.h.allocated != maxSeries {
		t.Errorf("%d keys are allocated, want %d", s.h.allocated, maxSeries)
	}
	late := Key{Topic: fmt.Sprintf("t%05d", 2*maxSeries-1)}
	if points := s.h.Series(late, Depth, time.Minute); !math.IsNaN(points[len(points)-3].Value) || points[len(points)-1].Value != 3 {
		t.Errorf("a key without buffers shows %v, then %v; want NaN, then 3", points[len(points)-3].Value, points[len(points)-1].Value)
	}
	s.now = s.now.Add(2 * minIdleToEvict)
	round(2*maxSeries-1, 2*maxSeries, 4, 3)
	if s.h.tracks[late].rings == nil {
		t.Error("no idle key released its buffers")
	}
	if s.h.allocated > maxSeries {
		t.Errorf("%d keys are allocated, want at most %d", s.h.allocated, maxSeries)
	}
}

func TestDeletedTopicsAreDropped(t *testing.T) {
	s := newScene(t, "a")
	s.report("a", 1, 1, 1)
	s.observe()
	s.report("a", 1, 2, 2)
	s.observe()
	s.answer("a", &clusterinfo.NodeStats{StartTime: 1})
	s.observe()
	if _, ok := s.h.Latest(Key{Topic: "t"}, Depth); ok {
		t.Error("a deleted topic has a depth")
	}
	s.now = s.now.Add(deletedRetention + time.Minute)
	s.observe()
	if len(s.h.tracks) != 1 || s.h.allocated != 1 {
		t.Errorf("%d keys are kept and %d are allocated, want only the cluster total", len(s.h.tracks), s.h.allocated)
	}
}

// Without a limit, the deleted keys would fill maxSeries, and evict the history of the idle topic.
func TestChurnOfEphemeralQueuesKeepsLittleHistory(t *testing.T) {
	const rounds, perRound = 120, 50
	for name, key := range map[string]func(n int) Key{
		"channels": func(n int) Key { return Key{fmt.Sprint("t", n%perRound), fmt.Sprintf("c%d#ephemeral", n)} },
		"topics":   func(n int) Key { return Key{fmt.Sprintf("t%d#ephemeral", n), "c"} },
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene(t, "a", "idle", "restarting")
			for depth := range int64(2) {
				for _, node := range s.names[1:] {
					s.answer(node, &clusterinfo.NodeStats{Topics: []*clusterinfo.TopicStats{{Name: node, Depth: depth}}})
				}
				s.observe()
			}
			s.answer("restarting", new(clusterinfo.NodeStats))

			for second := range 2 * rounds { // each queue is seen with two depths
				stats := new(clusterinfo.NodeStats)
				for i := range perRound {
					k := key(second/2*perRound + i)
					channels := []*clusterinfo.ChannelStats{{Name: k.Channel, Depth: int64(second)}}
					stats.Topics = append(stats.Topics, &clusterinfo.TopicStats{Name: k.Topic, Channels: channels})
				}
				s.answer("a", stats)
				s.observe()
			}

			lasting := []Key{{}, {Topic: "idle"}, {Topic: "restarting"}}
			if want := len(lasting) + 2*perRound + maxDeletedEphemeral; len(s.h.tracks) != want || s.h.allocated != want {
				t.Errorf("%d keys are kept and %d are allocated, want %d", len(s.h.tracks), s.h.allocated, want)
			}
			justDeleted := key((rounds-1)*perRound - 1)
			for _, k := range append(lasting, justDeleted) {
				if track := s.h.tracks[k]; track == nil || track.rings == nil {
					t.Errorf("%v has lost its history", k)
				}
			}
		})
	}
}

// BenchmarkObserve samples 10,000 topics, of which a tenth are active.
func BenchmarkObserve(b *testing.B) {
	h, now := NewHistory(), time.Unix(1_700_000_000, 0)
	for i := 0; b.Loop(); i++ {
		stats := &clusterinfo.NodeStats{StartTime: 1}
		v := &clusterinfo.View{At: now}
		for j := range 10_000 {
			name := fmt.Sprintf("t%05d", j)
			count := int64(0)
			if j%10 == 0 {
				count = int64(i)
			}
			stats.Topics = append(stats.Topics, &clusterinfo.TopicStats{Name: name, MessageCount: count})
			v.Topics = append(v.Topics, &clusterinfo.Topic{Name: name, Depth: count})
		}
		v.Nodes = []*clusterinfo.Node{{Address: "a", Stats: stats, StatsAt: now, State: clusterinfo.Up}}
		h.Observe(v, now)
		now = now.Add(time.Second)
	}
}
