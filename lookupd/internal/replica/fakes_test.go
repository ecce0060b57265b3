package replica

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/raftguard"
)

// fakeRaft is a Raft and a transport whose state the test sets. It tests a component without a
// cluster.
type fakeRaft struct {
	consensus // nil; provides the methods that no test calls

	state        raft.RaftState
	term         uint64
	leader       raft.ServerID
	commit, last uint64
	members      []raft.Server
	heard        map[raft.ServerID]raftguard.Contact
	majority     time.Time // when a quorum last acknowledged the leader
	onWait       func()    // called by WaitAcked
	heldBack     time.Duration
	changes      []string // the requested changes of membership and leadership
}

// newFakeRaft returns the Raft of n1, which leads a cluster of three in term 7. Both followers have
// just responded.
func newFakeRaft() *fakeRaft {
	f := &fakeRaft{state: raft.Leader, term: 7, leader: "n1/a", heard: make(map[raft.ServerID]raftguard.Contact), majority: time.Now()}
	for _, id := range []raft.ServerID{"n1/a", "n2/b", "n3/c"} {
		f.members = append(f.members, raft.Server{ID: id, Address: raft.ServerAddress(nodeOf(id) + ":4162")})
		if id != f.leader {
			f.heard[id] = raftguard.Contact{At: time.Now()}
		}
	}
	return f
}

// quorum returns the quorum of n1.
func (f *fakeRaft) quorum() *quorum {
	return &quorum{node: "n1", instance: "a", self: "n1/a", heartbeat: 200 * time.Millisecond, raft: f, transport: f, log: hclog.NewNullLogger()}
}

func (f *fakeRaft) State() raft.RaftState     { return f.state }
func (f *fakeRaft) CurrentTerm() uint64       { return f.term }
func (f *fakeRaft) CommitIndex() uint64       { return f.commit }
func (f *fakeRaft) LastIndex() uint64         { return f.last }
func (f *fakeRaft) LastContact() time.Time    { return time.Time{} }
func (f *fakeRaft) VerifyLeader() raft.Future { return fakeFuture{} }
func (f *fakeRaft) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	return raft.ServerAddress(nodeOf(f.leader) + ":4162"), f.leader
}
func (f *fakeRaft) GetConfiguration() raft.ConfigurationFuture {
	return fakeFuture{members: f.members}
}

func (f *fakeRaft) HoldBack(d time.Duration)                  { f.heldBack = d }
func (f *fakeRaft) Abstain(bool)                              {}
func (f *fakeRaft) Progress(raft.ServerID) raftguard.Progress { return raftguard.Progress{} }
func (f *fakeRaft) Nominate(id raft.ServerID, _ raft.ServerAddress) error {
	return f.change("%s starts an election", id).err
}
func (f *fakeRaft) MajorityAcked(uint64, []raft.ServerID) time.Time { return f.majority }
func (f *fakeRaft) Contact(id raft.ServerID) (raftguard.Contact, bool) {
	contact, ok := f.heard[id]
	return contact, ok
}
func (f *fakeRaft) WaitAcked(context.Context, uint64, time.Time, []raft.ServerID) error {
	if f.onWait != nil {
		f.onWait()
	}
	return nil
}

func (f *fakeRaft) change(format string, args ...any) fakeFuture {
	f.changes = append(f.changes, fmt.Sprintf(format, args...))
	return fakeFuture{}
}

func (f *fakeRaft) transferTo(id raft.ServerID, _ raft.ServerAddress) raft.Future {
	return f.change("%s leads", id)
}
func (f *fakeRaft) BootstrapCluster(raft.Configuration) raft.Future { return f.change("formed") }
func (f *fakeRaft) AddNonvoter(id raft.ServerID, address raft.ServerAddress, _ uint64, _ time.Duration) raft.Future {
	return f.change("%s joins at %s", id, address)
}
func (f *fakeRaft) AddVoter(id raft.ServerID, address raft.ServerAddress, _ uint64, _ time.Duration) raft.Future {
	return f.change("%s votes at %s", id, address)
}
func (f *fakeRaft) RemoveServer(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return f.change("%s is removed", id)
}

// A fakeFuture is a future that has completed.
type fakeFuture struct {
	err      error
	response any
	members  []raft.Server
}

func (f fakeFuture) Error() error                      { return f.err }
func (f fakeFuture) Index() uint64                     { return 0 }
func (f fakeFuture) Response() any                     { return f.response }
func (f fakeFuture) Configuration() raft.Configuration { return raft.Configuration{Servers: f.members} }
