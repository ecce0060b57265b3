package progress

import (
	"time"

	"nsqraft/internal/api/policy"
)

// A Trouble is the reason why a channel makes no progress. Its value is the problem kind that nsqctl,
// nsqadmin and the label of nsqd_channel_problem use.
type Trouble string

const (
	None       Trouble = ""
	Crashing   Trouble = "consumers-crash"
	Requeuing  Trouble = "consumers-fail"
	TimingOut  Trouble = "time-outs"
	NoConsumer Trouble = "no-consumer"
	NotReady   Trouble = "not-ready"
	Poison     Trouble = "poison"
	Growing    Trouble = "grows"
	Stuck      Trouble = "stuck"
)

// Troubles lists the troubles in the order in which Diagnose checks them: causes before their effects.
var Troubles = []Trouble{Crashing, Requeuing, TimingOut, NoConsumer, NotReady, Poison, Growing, Stuck}

// Thresholds of Diagnose, in events or in seconds.
const (
	// manyAbandons in a row are a crash loop.
	manyAbandons = 3
	// manyFailures are more requeues or timeouts than occasional bad messages explain.
	manyFailures = 10
	// failingFor is how long many deliveries may fail without any finish, as during a short outage of a
	// dependency.
	failingFor = 10
	// noneFinished is the same limit for few deliveries. It is twice the usual message timeout.
	noneFinished = 120
	// idleFor exceeds the time that a consumer needs to subscribe and send RDY.
	idleFor = 15
	// poisonAttempts is twice the attempt limit that client libraries commonly use at most.
	poisonAttempts = 20
	// A growing backlog is reported once messages wait for lateAge, or after longGrowth once they wait
	// for noticeableAge. Below that, the variation is ordinary jitter.
	lateAge, longGrowth, noticeableAge = 30, 120, 2
	// stuckFor exceeds the usual message timeout, so only consumers that send TOUCH reach it.
	stuckFor = 300
)

// A State is the input of Diagnose: one channel on one nsqd.
type State struct {
	Channel
	Depth, InFlight, Deferred, Consumers int64
	Paused                               bool
	Capped                               bool // see Capped
}

// Capped reports whether a policy currently keeps a queue from growing, by rejecting, dropping or
// expiring messages. s may be nil. now is in Unix seconds of nsqd's clock.
func Capped(s *policy.Status, now int64) bool {
	return s != nil && (Rejecting(s, now) || s.Dropped.Recent(now) || s.Expired.Recent(now))
}

// Rejecting reports whether a queue's size limit is a current problem for producers. It stays true while
// consumers make room for some publishes and others are rejected.
func Rejecting(s *policy.Status, now int64) bool { return s.Full || s.Rejected.Recent(now) }

// Diagnose returns why the channel makes no progress, and for how long that has been so. The duration
// is 0 if it is unknown. Diagnose needs no history, because the measurements contain the hysteresis.
func (s *State) Diagnose() (Trouble, time.Duration) {
	trouble, seconds := s.diagnose()
	return trouble, Duration(seconds)
}

func (s *State) diagnose() (Trouble, float64) {
	served := s.Consumers > 0 || s.UnservedFor > 0 && Duration(s.UnservedFor) <= interruption
	failing := served && s.finishesNothing()
	switch {
	case s.Paused:
		return None, 0
	case s.Abandons >= manyAbandons && served:
		return Crashing, s.AbandonsFor
	case failing && s.mostlyRequeues():
		return Requeuing, s.FailingFor
	case failing:
		return TimingOut, s.FailingFor
	case served && s.RequeuingFor > 0 && s.MaxAttempts < poisonAttempts: // otherwise few messages may cause all requeues
		return Requeuing, s.RequeuingFor
	case served && s.TimingOutFor > 0, s.HungConsumers > 0:
		return TimingOut, s.TimingOutFor
	case s.Consumers == 0 && s.Depth > 0:
		return NoConsumer, s.UnattendedFor()
	case s.Consumers == 0:
		return None, 0
	case s.Depth > 0 && s.InFlight == 0 && s.stalledFor() >= idleFor:
		return NotReady, s.stalledFor()
	case s.MaxAttempts >= poisonAttempts:
		return Poison, s.RequeuingFor
	case s.Growth > 0 && !s.Capped && (s.Lagging && s.Depth > 0 || s.growthDelays()): // older nsqds do not report Lagging
		return Growing, s.GrowingFor
	case s.Depth > 0 && s.stalledFor() >= stuckFor:
		return Stuck, s.stalledFor()
	}
	return None, 0
}

// growthDelays reports whether the oldest message has waited long enough to make a growing backlog a problem.
func (c *Channel) growthDelays() bool {
	return c.OldestAge >= lateAge || c.GrowingFor >= longGrowth && c.OldestAge >= noticeableAge
}

// UnattendedFor returns for how many seconds messages have been ready without a consumer.
func (s *State) UnattendedFor() float64 {
	if s.UnservedFor > 0 {
		return min(s.UnservedFor, s.OldestAge)
	}
	return s.OldestAge
}

// finishesNothing reports whether deliveries keep failing and none has been finished since. A message
// that is requeued with a delay causes no events meanwhile, so this does not depend on recent rates.
func (s *State) finishesNothing() bool {
	failures, out := int64(s.RequeuesSinceFinish+s.TimeoutsSinceFinish), s.InFlight+s.Deferred
	return failures >= manyFailures && s.FailingFor >= failingFor && s.steady() ||
		failures > 0 && s.FailingFor >= noneFinished && s.steady() && (s.Depth > 0 || failures > out)
}

// steady reports whether the current consumers have had time to finish a message.
func (s *State) steady() bool { return s.Consumers == 0 || s.ServedFor >= failingFor }

// mostlyRequeues reports whether the failures are requeues rather than timeouts. Recent ones decide.
func (s *State) mostlyRequeues() bool {
	if s.RequeueRate+s.TimeoutRate > 0 {
		return s.RequeueRate >= s.TimeoutRate
	}
	return s.RequeuesSinceFinish >= s.TimeoutsSinceFinish
}

// stalledFor returns for how many seconds a ready message has had consumers without any finish.
func (s *State) stalledFor() float64 {
	stalled := s.ServedFor
	if !s.Capped { // a policy that removes the oldest messages keeps their age low during a stall
		stalled = min(stalled, s.OldestAge)
	}
	if s.LastFinish != 0 {
		return min(stalled, s.SinceFinish)
	}
	return stalled
}

const (
	// manyRefusals in a row are more than a client's occasional mistake or broken connection.
	manyRefusals = 5
	// recoveredFor is how many seconds a server must refuse nothing to have recovered from its own fault.
	recoveredFor = 10
)

// ServerFault reports whether publishes that are refused for reason would succeed on a healthy nsqd.
func ServerFault(reason string) bool { return reason == NotReplicated || reason == WriteFailed }

// Persistent reports whether the refusals are a current problem, given that they are the client's fault.
func (r Refused) Persistent() bool { return r.Run >= manyRefusals }

// PublishProblem reports whether the publishes refused for reason are a current problem, and whether
// nsqd has accepted none meanwhile. Refusals during a drain or shutdown are planned. A full queue is
// a problem of that queue; see Rejecting.
func (r *Refusals) PublishProblem(reason string) (problem, total bool) {
	refused := r.Publishes[reason]
	switch {
	case refused.Run == 0 || reason == Closing || reason == QueueFull:
		return false, false
	case ServerFault(reason):
		problem = refused.Since < recoveredFor || r.Consecutive >= manyRefusals
		return problem, problem && r.Consecutive > 0
	}
	return refused.Persistent(), refused.Persistent() && r.Consecutive >= refused.Run
}

const (
	// CrashGap is the longest time between two crashes of one run. It exceeds the longest restart delay of
	// Kubernetes.
	CrashGap = 10 * time.Minute
	// A run of manyCrashes is a crash loop until nsqd has stayed up for stableFor seconds.
	manyCrashes, stableFor = 3, 300
)

// Looping reports whether nsqd is in a crash loop.
func (c Crashes) Looping() bool { return c.Count >= manyCrashes && c.Since < stableFor }
