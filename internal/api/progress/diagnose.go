package progress

import (
	"time"

	"nsqraft/internal/api/policy"
)

// A Trouble is a bad outcome of a channel, or the reason why it has stopped. Its value is the problem kind that nsqctl,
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
	HighLoss   Trouble = "high-loss"
	Delayed    Trouble = "delayed"
)

// Troubles lists the troubles in the order in which Diagnose checks them: causes before their effects.
var Troubles = []Trouble{Crashing, Requeuing, TimingOut, NoConsumer, NotReady, HighLoss, Poison, Stuck, Growing, Delayed}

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
	// noneFinishedGrowing replaces it while the backlog grows.
	noneFinishedGrowing = 30
	// idleFor exceeds the time that a consumer needs to subscribe and send RDY.
	idleFor = 15
	// poisonAttempts is twice the attempt limit that client libraries commonly use at most.
	poisonAttempts = 20
	// longGrowth exceeds the growth that one import or burst causes.
	longGrowth = 15 * time.Minute
	// stuckFor exceeds the usual message timeout, so only consumers that send TOUCH reach it.
	stuckFor = 300
)

// A State is the input of Diagnose: one channel on one nsqd.
type State struct {
	Channel
	Depth, InFlight, Deferred, Consumers int64
	Paused                               bool
	TopicPaused                          bool // the pause explains any delay
	Capped                               bool // see Capped
}

// SetPolicy completes the state from the channel's policy status, which may be nil. now is in Unix seconds
// of nsqd's clock.
func (s *State) SetPolicy(status *policy.Status, now int64) {
	s.Capped = Capped(status, now)
	if status != nil && s.Result == (Result{}) {
		s.Result = legacyResult(&s.Channel, status, now)
	}
}

// Capped reports whether a policy currently keeps a queue from growing, by rejecting, dropping or
// expiring messages. s may be nil. now is in Unix seconds of nsqd's clock.
func Capped(s *policy.Status, now int64) bool {
	return s != nil && (Rejecting(s, now) || s.Dropped.Recent(now) || s.Expired.Recent(now))
}

// Rejecting reports whether a queue's size limit is a current problem for producers. It stays true while
// consumers make room for some publishes and others are rejected. Publishes that even an empty queue
// would reject do not count.
func Rejecting(s *policy.Status, now int64) bool {
	return s.Full || s.Rejected.Recent(now) && (s.Oversized.Total == 0 || now-s.LastFull < policy.BurstGap)
}

// BlocksTopic reports whether a topic's own queue refuses all publishes: it is full, and nothing has
// expired in the last minute. s may be nil. now is in Unix seconds of nsqd's clock.
func BlocksTopic(s *policy.Status, now int64) bool {
	return s != nil && s.Full && !s.Expired.Recent(now)
}

// BlocksTopic reports whether the channel refuses all publishes to its topic: it is full, no message has
// left it in the last minute, and its consumers have had that long. For the parameters, see SetPolicy.
func (s *State) BlocksTopic(status *policy.Status, now int64) bool {
	if status == nil || !status.Full || s.FinishRate+s.DropRate > 0 {
		return false
	}
	return s.Consumers == 0 || s.Paused || max(s.KnownDelay(), time.Duration(now-status.Rejected.Since)*time.Second) >= Window
}

// Diagnose returns the channel's trouble, and for how long it has lasted. The duration is 0 if it is
// unknown. Diagnose needs no history, because the measurements contain the hysteresis.
//
// A channel that has stopped is reported within seconds. Any other is judged by its outcomes.
func (s *State) Diagnose() (Trouble, time.Duration) {
	trouble, seconds := s.diagnose()
	return trouble, Duration(seconds)
}

func (s *State) diagnose() (Trouble, float64) {
	served := s.Consumers > 0 || s.UnservedFor > 0 && Duration(s.UnservedFor) <= interruption
	failing, losing := served && s.finishesNothing(), s.Result.exceeds(s.AcceptedLoss())
	switch {
	case s.Paused:
		return None, 0
	case s.Abandons >= manyAbandons && served:
		return Crashing, s.AbandonsFor
	case failing && s.mostlyRequeues() && !s.Retrying && !losing: // each dead letter would end and restart it
		return Requeuing, s.FailingFor
	case failing && !s.mostlyRequeues():
		return TimingOut, s.FailingFor
	case served && s.TimingOutFor > 0, s.HungConsumers > 0:
		return TimingOut, s.TimingOutFor
	case s.Consumers == 0 && s.Depth > 0 && !s.DeadLetters && (!served || !losing && !s.delayed()): // a restart interrupts no outcome
		return NoConsumer, s.UnattendedFor()
	case s.Consumers > 0 && s.Depth > 0 && s.InFlight == 0 && s.stalledFor() >= idleFor:
		return NotReady, s.stalledFor()
	case losing:
		return HighLoss, 0
	case s.Consumers > 0 && s.MaxAttempts >= poisonAttempts:
		return Poison, s.RequeuingFor
	case s.Consumers > 0 && s.Depth > 0 && s.stalledFor() >= stuckFor && (!s.Retrying || s.RequeueRate == 0):
		return Stuck, s.stalledFor()
	case !s.delayed():
		return None, 0
	case served && s.Growth > 0 && !s.Capped && Duration(s.GrowingFor) >= min(longGrowth, s.AcceptedDelay()):
		return Growing, s.GrowingFor
	}
	return Delayed, 0
}

// delayed reports whether the channel's delay is a problem.
func (s *State) delayed() bool {
	limit := s.AcceptedDelay()
	return limit > 0 && !s.TopicPaused && (s.Overdue || s.KnownDelay() > limit)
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
		failures > 0 && s.FailingFor >= noneFinished && s.steady() && (s.Depth > 0 || failures > out) ||
		failures > 0 && s.Growth > 0 && s.steady() && s.stalledFor() >= noneFinishedGrowing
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
	} else if s.InFlight > 0 { // the channel may have been idle before a burst
		stalled = min(stalled, max(s.OldestAge, s.OldestInFlight))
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
