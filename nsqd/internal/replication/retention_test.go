package replication

import (
	"errors"
	"maps"
	"testing"

	"nsqraft/nsqd/internal/idset"
)

// A retentionRecorder records why the retentions were ended.
type retentionRecorder struct {
	Queues
	reason error
}

func (r *retentionRecorder) EndRetentions(reason error) { r.reason = reason }

func TestRetentionEndsIfTheReplicaCannotHoldIt(t *testing.T) {
	const retained = "backlog:" + RetainedChannel
	greet := func(retains bool) func(*Primary) {
		return func(p *Primary) {
			l := p.newLink(p.main.node, p.main.node, false, 0)
			if err := l.accept(appendWithHeader(nil, summary{Holder: p.main.holder.ID, Revision: revision, Retains: retains})); err != nil {
				panic(err)
			}
		}
	}
	open := func(retains bool, queue string) func(*Primary) {
		return func(p *Primary) {
			p.main.merge.remote.Retains = retains
			p.Open(Queue{Name: queue})
		}
	}
	fail := func(was phase, err error) func(*Primary) {
		return func(p *Primary) { p.noteFailure(p.main, was, err) }
	}

	for name, c := range map[string]struct {
		event func(*Primary)
		want  error
	}{
		"a current holder greets":           {greet(true), nil},
		"an older holder greets":            {greet(false), errCannotRetain},
		"it begins with a current replica":  {open(true, retained), nil},
		"it begins with an older replica":   {open(false, retained), errCannotRetain},
		"an older replica gets a channel":   {open(false, "backlog:c"), nil},
		"the replica becomes full":          {fail(synced, errNoRoom), errNoRoom},
		"one candidate is full":             {fail(greeting, errNoRoom), nil},
		"the replica fails for other cause": {fail(synced, errNoResponse), nil},
	} {
		t.Run(name, func(t *testing.T) {
			p := newScenario(t, 2).a.process.primary
			recorder := &retentionRecorder{Queues: p.o.Queues}
			p.o.Queues = recorder
			c.event(p)
			if !errors.Is(recorder.reason, c.want) {
				t.Errorf("the retentions end with %v, want %v", recorder.reason, c.want)
			}
		})
	}
}

func TestIncompleteCopyTrustsOnlyTheChannelsWhoseMessagesItKnows(t *testing.T) {
	const retained = "t:" + RetainedChannel
	keys := []idset.Range{{First: 1, Last: 9}}
	l := make(ledger)
	l.account(retained).add(keys)
	l.account("t:finished").finish(keys)
	l.account("t:queued").add(keys)
	l.account("t:unscanned").add([]idset.Range{{First: 1, Last: 8}})
	l.account("t:backfilling").flags = flagRetention
	l.account("other:a").add(keys)

	for complete, unscanned := range map[bool]int64{true: 9, false: 8} {
		served, _ := l.recipients(retained, complete)
		got := make(map[string]int64)
		for channel, keys := range served {
			got[channel] = keys.Count()
		}
		want := map[string]int64{"finished": 9, "queued": 9, RetainedChannel: 9, "unscanned": unscanned, "backfilling": 0}
		if !maps.Equal(got, want) {
			t.Errorf("complete: %t; served: %v, want %v", complete, got, want)
		}
	}
}
