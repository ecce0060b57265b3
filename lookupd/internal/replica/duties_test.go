package replica

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// duties returns the duties of n1, and a function that applies a batch to its registry.
func (f *fakeRaft) duties() (d *duties, apply func(writer string, mutations ...*fsmpb.Mutation)) {
	p := f.proposer(fakeFuture{})
	d = &duties{quorum: p.quorum, local: p.local, proposer: p, opts: DefaultOptions(), log: hclog.NewNullLogger()}
	index, sequences := uint64(0), make(map[string]uint64)
	apply = func(writer string, mutations ...*fsmpb.Mutation) {
		index++
		sequences[writer]++
		p.local.registry.Apply(index, f.term,
			&fsmpb.Batch{Writer: writer, Epoch: 1, Sequence: sequences[writer], Time: time.Now().UnixNano(), Mutations: mutations})
	}
	return d, apply
}

func TestLeaderOrphansReclaimsAndEndsASilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		d, apply := f.duties()
		apply("n2")
		apply("n2", fsm.OpenSession(1, nsqdNamed("nsqd")))
		led := &term{number: f.term, since: time.Now()}
		d.graceTimers.start(led.since)
		n2 := incarnation{"n2", 1}
		// after runs the duties for wait and applies their decisions. n2 renews its lease if heard is
		// true.
		after := func(wait time.Duration, heard bool, want ...*fsmpb.Mutation) {
			t.Helper()
			var decisions []*fsmpb.Mutation
			for begun := time.Now(); time.Since(begun) < wait; time.Sleep(dutyTick) {
				if heard {
					led.leases.renewed(n2)
				}
				due, _ := d.dueDecisions(led, time.Now())
				decisions = append(decisions, due...)
				if len(due) > 0 {
					apply("", due...)
				}
			}
			if !slices.EqualFunc(decisions, want, func(a, b *fsmpb.Mutation) bool { return proto.Equal(a, b) }) {
				t.Errorf("within %v, with renewals %t: decided %v, want %v", wait, heard, decisions, want)
			}
		}
		after(time.Minute, true)
		after(10*time.Second, false, fsm.OrphanNode("n2", 1, f.term))
		after(10*time.Second, true, fsm.ReclaimNode("n2", 1, f.term))
		after(d.opts.SessionGrace-time.Second, false, fsm.OrphanNode("n2", 1, f.term))
		after(10*time.Second, false, fsm.EndNode("n2", 1, f.term, endChunk))

		// n2 returns, and its first write overtakes its first renewal.
		apply("n2", fsm.OpenSession(2, nsqdNamed("nsqd")))
		after(leaseTTL, false)
		after(time.Second, true, fsm.ReclaimNode("n2", 1, f.term))

		// n2 returns only for one write, which must not keep its sessions forever.
		after(time.Minute, false, fsm.OrphanNode("n2", 1, f.term), fsm.EndNode("n2", 1, f.term, endChunk))
		apply("n2", fsm.OpenSession(3, nsqdNamed("nsqd")))
		after(leaseTTL, false)
		after(2*dutyTick, false, fsm.EndNode("n2", 1, f.term, endChunk))
	})
}

func TestTombstoneIsClearedAfterItsLifetime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFakeRaft()
		d, apply := f.duties()
		apply("n2")
		apply("n2", fsm.OpenSession(1, nsqdNamed("nsqd")), fsm.Register(1, "orders", ""))
		at := time.Now().UnixNano()
		apply("n2", fsm.SetTombstone("orders", "nsqd:4151"))
		d.local.tombstones.record(at)
		led := &term{number: f.term, since: time.Now()}
		for _, tt := range []struct {
			after time.Duration
			want  int
		}{{d.opts.TombstoneLifetime, 0}, {time.Second, 1}} {
			time.Sleep(tt.after)
			led.leases.renewed(incarnation{"n2", 1})
			if got, _ := d.dueDecisions(led, time.Now()); len(got) != tt.want {
				t.Errorf("%v later: decided %v, want %d decisions", tt.after, got, tt.want)
			}
		}
	})
}
