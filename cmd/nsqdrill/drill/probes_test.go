package drill

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"

	"nsqraft/cmd/nsqdrill/drill/env"
	"nsqraft/cmd/nsqdrill/drill/history"
)

func (m *madeUp) NewTopic() string { return "t" }

func (m *madeUp) CreateTopic(context.Context, string, string) error { return nil }

func (m *madeUp) StartProducer(context.Context, string, bool) (string, func()) {
	return "p:1", func() {}
}

func (m *madeUp) Poison(context.Context, string) (history.Probe, error) {
	return history.Probe{Delivery: true}, nil
}

func (m *madeUp) AwaitProducers(_ context.Context, member, _ string, _ func([]string) bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.hit(member) {
		return fmt.Errorf("%s is broken", member)
	}
	return nil
}

// A run against upstream NSQ hits the same members and probes the same survivor, although
// it has no links to partition.
func TestSurvivorDrillsAgainstStock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Drills: []string{"one-survivor", "one-survivor-partitioned", "one-survivor-restart"}, Times: 3, Seed: 1}
		ours := newMadeUp().must(t, o)
		m := newMadeUp()
		m.cannot, m.fails = map[env.Kind]string{env.Isolate: "no links"}, env.Isolate
		o.Stock, o.Like = true, ours.Faults
		stock := m.must(t, o)
		if !slices.Equal(told(ours), told(stock)) {
			t.Errorf("faults differ:\n%v\n%v", told(ours), told(stock))
		}
		var probes []history.Probe
		for _, f := range stock.Faults {
			probes = append(probes, f.Probes...)
		}
		if want := o.Times * (4 + 4 + 5); len(probes) != want || slices.ContainsFunc(probes, func(p history.Probe) bool { return p.Error != "" }) {
			t.Errorf("got %+v, want %d successful probes", probes, want)
		}
	})
}
