package replica

import (
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// electionWarning is the message with which Raft starts an election. A sole member logs it at every
// start, because it has no leader to hear from.
const electionWarning = "heartbeat timeout reached, starting election"

// A soleMemberLogger logs Raft's routine messages at debug level while the cluster has no other
// member. Elections then mean nothing to the operator. Other warnings and errors keep their level.
type soleMemberLogger struct {
	hclog.Logger
	alone func() bool
}

func (l *soleMemberLogger) Info(msg string, args ...any) { l.routine(hclog.Info, msg, args...) }

func (l *soleMemberLogger) Warn(msg string, args ...any) {
	if msg == electionWarning {
		l.routine(hclog.Warn, msg, args...)
	} else {
		l.Logger.Warn(msg, args...)
	}
}

func (l *soleMemberLogger) routine(level hclog.Level, msg string, args ...any) {
	if l.alone() {
		level = hclog.Debug
	}
	l.Logger.Log(level, msg, args...)
}

// solitude tracks whether a member is the only one of its cluster, including while Raft starts.
type solitude struct {
	atStart bool // according to the options or the stored configuration; read-only once Raft starts
	raft    atomic.Pointer[raft.Raft]
}

// alone does not block, so Raft's own goroutines may call it.
func (s *solitude) alone(self raft.ServerID) bool {
	if r := s.raft.Load(); r != nil {
		return isSoleMember(r.GetConfiguration().Configuration().Servers, self)
	}
	return s.atStart
}

func isSoleMember(servers []raft.Server, self raft.ServerID) bool {
	return len(servers) == 1 && servers[0].ID == self
}
