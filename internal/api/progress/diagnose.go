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

// Troubles lists the troubles with causes before their effects. A channel has the first that any nsqd reports.
var Troubles = []Trouble{Crashing, Requeuing, TimingOut, NoConsumer, HighLoss, Poison, Stuck, NotReady, Growing, Delayed}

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
	// manyHeld messages in flight for that long are more than one long job.
	manyHeld = 5
	// backoffRequeues among the latest answers explain a RDY count of 0. go-nsq then pauses for 16 seconds.
	backoffRequeues = 4
	// starvedFor exceeds the time that an nsqd waits for its turn with a consumer whose max-in-flight is lower
	// than its number of nsqds. go-nsq picks one at random every 30 seconds.
	starvedFor = 600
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
func (s *State) SetPolicy(status *policy.Status, now int64) { s.Capped = Capped(status, now) }

// Capped reports whether a policy currently keeps a queue from growing, by rejecting, dropping or
// expiring messages. s may be nil. now is in Unix seconds of nsqd's clock.
func Capped(s *policy.Status, now int64) bool {
	return s != nil && (Rejecting(s, now) || s.Dropped.Recent(now) || s.Expired.Recent(now))
}

// Rejecting reports whether a queue's size limit is a current problem for producers. It stays true while
// consumers make room for some publishes and others are rejected. Publishes that even an empty queue
// would reject do not count.
func Rejecting(s *policy.Status, now int64) bool {
	return s.Full || (s.Rejected.Recent(now) && (s.Oversized.Total == 0 || now-s.LastFull < policy.BurstGap))
}

// RemovalReportedFor is how long the messages that a policy removed or rejected are reported.
const RemovalReportedFor = time.Hour

// RemovedRecently reports whether a policy has removed messages within RemovalReportedFor, or has rejected
// some and no longer does.
func RemovedRecently(s *policy.Status, now int64) bool {
	recent := func(c policy.Counter) bool {
		return c.Total > 0 && time.Duration(now-c.Last)*time.Second < RemovalReportedFor
	}
	removed := recent(s.DeadLettered) || recent(s.Expired) || recent(s.Dropped)
	stillRejects := Rejecting(s, now) || s.Oversized.Recent(now)
	return removed || (recent(s.Rejected) && !stillRejects)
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
	return s.Consumers == 0 || s.Paused || max(s.DelayDuration(), time.Duration(now-status.Rejected.Since)*time.Second) >= Window
}

// KeepsRejecting reports whether publishers keep sending to a full queue. now is in Unix seconds of nsqd's
// clock.
func KeepsRejecting(s *policy.Status, now int64) bool {
	var oversized uint64
	if s.Oversized.Last >= s.Rejected.Since {
		oversized = s.Oversized.Burst
	}
	return now-s.LastFull < policy.BurstGap && s.LastFull-s.Rejected.Since >= failingFor && s.Rejected.Burst >= manyRefusals+oversized
}

// Diagnose returns the channel's trouble, and for how long it has lasted. The duration is 0 if it is
// unknown. Diagnose needs no history, because the measurements contain the hysteresis.
//
// A channel that has stopped is reported within seconds. Any other is judged by its outcomes.
func (s *State) Diagnose() (Trouble, time.Duration) {
	trouble, seconds := s.diagnose()
	return trouble, Duration(seconds)
}

// diagnose is Diagnose with the duration in seconds. The first case that applies decides, and causes precede their
// effects: consumers that crash or fail also cause a loss, a growing backlog and a delay.
func (s *State) diagnose() (Trouble, float64) {
	served := s.served()
	losing := s.losing()

	// Each dead letter would end and restart a run of requeues, so the loss decides once it is known.
	discardsAccepted := s.Result.Discarded > 0 && s.AcceptedLoss() == 100
	lossDecides := losing || discardsAccepted
	requeuing := s.requeuesAll() || s.backingOff() || (s.Unresolved && s.mostlyRequeues())

	// The messages of a consumer that has exited always time out, so only timeouts that began before its exit count.
	allTimeOut := served && s.finishesNothing() && !s.mostlyRequeues() && s.FailingFor > s.UnservedFor
	manyTimeOut := served && s.TimingOutFor > s.UnservedFor

	// While a consumer may be restarting, the channel keeps the bad outcome that it had.
	keepsOutcome := served && (losing || s.delayed())

	failuresCauseLoss := losing && s.Result.MostlyExhausted()
	retrying := s.Retrying && s.RequeueRate != 0 // the usual retries of a message are progress
	stalled := s.Consumers > 0 && s.Depth > 0 && s.stalledFor() >= stuckFor
	keepsGrowing := s.Growth > 0 && !s.Capped && Duration(s.GrowingFor) >= min(longGrowth, s.AcceptedDelay())

	switch {
	case s.Paused:
		return None, 0
	case s.Abandons >= manyAbandons && served:
		return Crashing, s.AbandonsFor
	case requeuing && !lossDecides:
		return Requeuing, s.FailingFor
	case allTimeOut, s.leftHung():
		return TimingOut, s.FailingFor
	case manyTimeOut, s.HungConsumers > 0:
		return TimingOut, s.TimingOutFor
	case s.unattended() && !keepsOutcome:
		return NoConsumer, s.UnattendedFor()
	case s.Discarding() && s.DiscardsTimedOut:
		return TimingOut, 0
	case s.Discarding():
		return Requeuing, 0
	case s.unready() && s.stalledFor() >= idleFor && !failuresCauseLoss:
		return NotReady, s.stalledFor()
	case losing:
		return HighLoss, 0
	case s.Consumers > 0 && s.MaxAttempts >= poisonAttempts:
		return Poison, s.RequeuingFor
	case stalled && !retrying && !s.WaitAccepted():
		return Stuck, s.stalledFor()
	case s.holdsWithoutFinishing():
		return Stuck, s.heldFor()
	case !s.delayed(): // growth alone is harmless, as during an import
		return None, 0
	case served && keepsGrowing:
		return Growing, s.GrowingFor
	}
	return Delayed, 0
}

// served reports whether the channel has a consumer, or has just lost one that may be restarting.
func (s *State) served() bool {
	return s.Consumers > 0 || (s.UnservedFor > 0 && Duration(s.UnservedFor) <= interruption)
}

// unattended reports whether ready messages have no consumer, and are not meant to wait for one.
func (s *State) unattended() bool {
	return s.Consumers == 0 && s.Depth > 0 && !s.DeadLetters && !s.WaitAccepted()
}

// leftHung reports whether the last consumer disconnected after it had let messages time out. A hung handler
// blocks the heartbeats of go-nsq, so nsqd closes its connection.
func (s *State) leftHung() bool {
	failedBeforeLeaving := s.UnservedFor > 0 && s.FailingFor > s.UnservedFor
	return s.unattended() && failedBeforeLeaving && s.RequeuesSinceFinish == 0
}

// requeuesAll reports whether the consumers requeue every message, beyond their usual retries.
func (s *State) requeuesAll() bool {
	return s.served() && s.finishesNothing() && s.mostlyRequeues() && !s.Retrying
}

// Discarding reports whether the loss exceeds its limit because client libraries discard failed messages.
func (s *State) Discarding() bool { return s.losing() && s.Result.MostlyDiscarded() }

// WaitAccepted reports whether a policy sets the channel's delay limit, and both outcomes are within their
// limits. Its messages may then wait for a scheduled consumer, or behind a long job.
func (s *State) WaitAccepted() bool {
	return s.DelayLimit > 0 && !s.delayed() && !s.losing()
}

// Starved reports whether the trouble NotReady does harm even if the consumers serve other nsqds meanwhile.
func (s *State) Starved() bool {
	return s.stalledFor() >= starvedFor || s.delayed() || s.losing()
}

// Receiving reports whether a consumer is ready for messages, or has finished some recently.
func (s *State) Receiving() bool { return s.ReadyConsumers > 0 || s.FinishRate > 0 }

// unready reports whether messages are ready and the consumers hold none.
func (s *State) unready() bool { return s.Consumers > 0 && s.Depth > 0 && s.InFlight == 0 }

// backingOff reports whether failures keep the consumers at RDY 0. An occasional success does not end that.
func (s *State) backingOff() bool {
	allAtZero := s.unready() && s.ReadyConsumers == 0
	if !allAtZero || s.LatestRequeues < backoffRequeues || min(s.OldestAge, s.ServedFor) < idleFor {
		return false
	}
	return s.stalledFor() >= idleFor || s.LatestRequeues >= 2*backoffRequeues
}

// holdsWithoutFinishing reports whether consumers hold messages for too long and finish none. With TOUCH and a
// high max-in-flight, that causes neither timeouts nor a backlog.
func (s *State) holdsWithoutFinishing() bool {
	if s.Consumers == 0 || s.InFlight == 0 {
		return false
	}
	if s.delayed() {
		return s.heldFor() >= min(stuckFor, s.AcceptedDelay().Seconds())
	}
	return s.DelayLimit == 0 && s.InFlight >= manyHeld && s.heldFor() >= stuckFor
}

// heldFor returns for how many seconds a message has been in flight without any finish.
func (s *State) heldFor() float64 {
	if s.LastFinish != 0 {
		return min(s.OldestInFlight, s.SinceFinish)
	}
	return s.OldestInFlight
}

// delayed reports whether the channel's delay is a problem.
func (s *State) delayed() bool {
	limit := s.AcceptedDelay()
	return limit > 0 && !s.TopicPaused && (s.Overdue || s.DelayDuration() > limit)
}

// losing reports whether the channel's loss is a problem.
func (s *State) losing() bool { return s.Losing || s.exceededBy(s.Result) }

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
	failures := int64(s.RequeuesSinceFinish + s.TimeoutsSinceFinish)
	if failures <= 0 || !s.steady() {
		return false
	}

	failsOften := failures >= manyFailures && s.FailingFor >= failingFor
	failsRepeatedly := failures > s.InFlight+s.Deferred // more than once for each delivered message
	failsForLong := s.FailingFor >= noneFinished && (s.Depth > 0 || failsRepeatedly)
	backlogGrows := s.Growth > 0 && s.stalledFor() >= noneFinishedGrowing
	return failsOften || failsForLong || backlogGrows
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
