package replica

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
)

// proposer returns the proposer of n1, whose Raft returns answer for every entry.
func (f *fakeRaft) proposer(answer fakeFuture) *proposer {
	p := newProposer(f.quorum(), newLocalRegistry(time.Minute, time.Now(), nil), new(heldSessions), 1, hclog.NewNullLogger())
	p.append = func(raft.Log, time.Duration) raft.ApplyFuture { return answer }
	p.inflight, p.transfers, p.applyDuration = new(inflightRequests), newTransferWatch(time.Second), NewMetrics().Apply
	p.departed, p.commandSet = func() string { return "" }, func() uint32 { return fsm.CommandSet }
	return p
}

func TestRaftErrorsMapToNotLeaderOrUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, tt := range []struct{ raft, want error }{
			{raft.ErrNotLeader, ErrNotLeader},
			{raft.ErrLeadershipTransferInProgress, ErrNotLeader},
			{raft.ErrEnqueueTimeout, ErrNotLeader},
			{raft.ErrLeadershipLost, ErrUnknown},
			{raft.ErrRaftShutdown, ErrUnknown},
		} {
			p := newFakeRaft().proposer(fakeFuture{err: tt.raft})
			if _, err := p.apply(t.Context(), nil, nil); !errors.Is(err, tt.want) {
				t.Errorf("%v: got %v, want %v", tt.raft, err, tt.want)
			}
		}
	})
}

func TestStoppingMemberAppendsNoEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newFakeRaft().proposer(fakeFuture{response: fsm.Outcome{Index: 3}})
		if out, err := p.apply(t.Context(), nil, nil); out.Index != 3 || err != nil {
			t.Fatalf("got %+v, %v, want index 3", out, err)
		}
		p.inflight.end()
		if _, err := p.apply(t.Context(), nil, nil); !errors.Is(err, ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
	})
}

func TestMutationThatCannotBeCommittedIsRejectedImmediately(t *testing.T) {
	for _, tt := range []struct {
		name  string
		tweak func(*proposer)
	}{
		{"the member has departed", func(p *proposer) { p.departed = func() string { return replacedReason } }},
		{"a member does not support the mutation", func(p *proposer) { p.commandSet = func() uint32 { return 1 } }},
	} {
		p := newFakeRaft().proposer(fakeFuture{})
		tt.tweak(p)
		proposal := p.submit(t.Context(), fsm.EndProducer("an nsqd"))
		if !proposal.Settled() {
			t.Errorf("%s: the proposal is queued, want it rejected", tt.name)
		} else if _, err := proposal.Wait(); !errors.Is(err, ErrUnavailable) {
			t.Errorf("%s: got %v, want ErrUnavailable", tt.name, err)
		}
	}
}

func TestCurrentExpiryRulePrecedesEveryMutationUntilItIsEnabled(t *testing.T) {
	enable, register := fsm.EnableAbandonment(), fsm.Register(1, "t", "c")
	for name, tt := range map[string]struct {
		applied    *fsmpb.Mutation
		commandSet uint32
		want       []*fsmpb.Mutation
	}{
		"a new registry":   {fsm.CreateTopic("t"), fsm.CommandSet, []*fsmpb.Mutation{enable, register}},
		"the earlier rule": {fsm.EnableLifeCycle(), fsm.CommandSet, []*fsmpb.Mutation{enable, register}},
		"the current rule": {enable, fsm.CommandSet, []*fsmpb.Mutation{register}},
		"an older member":  {fsm.CreateTopic("t"), 10, []*fsmpb.Mutation{register}},
	} {
		p := newFakeRaft().proposer(fakeFuture{})
		p.commandSet = func() uint32 { return tt.commandSet }
		p.local.registry.Apply(1, 1, &fsmpb.Batch{Mutations: []*fsmpb.Mutation{tt.applied}})
		p.submit(t.Context(), register)
		if got := p.writer.fillBatch().Mutations; !slices.EqualFunc(got, tt.want, func(a, b *fsmpb.Mutation) bool { return proto.Equal(a, b) }) {
			t.Errorf("%s: the batch is %v, want %v", name, got, tt.want)
		}
	}
}
