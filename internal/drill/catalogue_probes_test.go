package drill

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

func (m *fakeCluster) NewTopic() string { return "t" }

func (m *fakeCluster) CreateTopic(context.Context, string, string) error { return nil }

func (m *fakeCluster) SetLookupds(_ context.Context, _ string, members ...string) error {
	m.lookupds = append(m.lookupds, strings.Join(members, ","))
	return nil
}

func (m *fakeCluster) StartProducer(context.Context, string, bool) (string, func()) {
	return "p:1", func() {}
}

func (m *fakeCluster) DeletePending(_ context.Context, _, _ string, heal func() error) error {
	return heal()
}

func (m *fakeCluster) DelayDeletions(_ context.Context, _, _ string, inject, heal func() error) (bool, error) {
	if err := inject(); err != nil {
		return false, err
	}
	return true, heal()
}

func (m *fakeCluster) ConsumeNewTopics(_ context.Context, faults func() error) error { return faults() }

func (m *fakeCluster) StartTime(context.Context, string) (int64, error) { return 1, nil }

func (m *fakeCluster) DataID(context.Context, string) (string, error) { return "id", nil }

func (m *fakeCluster) Poison(context.Context, string) (history.Probe, error) {
	return history.Probe{Delivery: true}, nil
}

func (m *fakeCluster) AwaitProducers(_ context.Context, member, _ string, _ func([]string) bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isTarget(member) {
		return fmt.Errorf("%s is down", member)
	}
	return nil
}

// A run against upstream NSQ targets the same members and probes the same survivor, although it has
// no links to partition.
func TestSurvivorDrillsAgainstUpstream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Drills: []string{"one-survivor", "one-survivor-partitioned", "one-survivor-restart"}, Times: 3, Seed: 1}
		ours := newFakeCluster().must(t, o)
		m := newFakeCluster()
		m.unavailable, m.fails = map[env.Kind]string{env.Isolate: "no links"}, env.Isolate
		o.Stock, o.Like = true, ours.Faults
		stock := m.must(t, o)
		if !slices.Equal(faultSummaries(ours), faultSummaries(stock)) {
			t.Errorf("faults differ:\n%v\n%v", faultSummaries(ours), faultSummaries(stock))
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
