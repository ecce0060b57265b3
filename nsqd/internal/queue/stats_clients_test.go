package queue

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
)

// A library models a client library with a max-in-flight of 1. TestAlerts in interop/ops confirms the
// attempt limit, the backoff and the timeouts with go-nsq.
type library struct {
	name         string
	maxAttempts  uint16                        // it finishes later deliveries without calling the handler; 0: no limit
	requeueDelay time.Duration                 // multiplied by the attempt count
	backoff      func(level int) time.Duration // time at RDY 0; a requeue raises the level, and a finish lowers it
	maxLevel     int
}

func exponentialBackoff(level int) time.Duration { return time.Second << level }

func pynsqBackoff(level int) time.Duration {
	return time.Duration(min(level, 10)*3200+level*384) * time.Millisecond
}

var libraries = []library{
	{"go-nsq", 5, 90 * time.Second, exponentialBackoff, 6},
	{"pynsq", 5, 90 * time.Second, pynsqBackoff, 250},
	{"no backoff", 5, 90 * time.Second, nil, 0},
	{"quick retries", 5, time.Second, nil, 0},
	{"ten attempts", 10, time.Second, nil, 0},
	{"no limit", 0, 10 * time.Second, nil, 0},
}

// A handlerFault is the behaviour of an application's handler until it is repaired.
type handlerFault string

const (
	alwaysFails  handlerFault = "always fails"
	failsHalf    handlerFault = "fails for half of the messages"
	exceedsTime  handlerFault = "exceeds the timeout"
	needsRetries handlerFault = "succeeds at the third attempt"
)

// An application is a producer and a consumer of one topic. Its counts come from the handler alone.
type application struct {
	library
	fault       handlerFault
	every       int // seconds between publishes
	deadLetters bool

	target *Channel
	co     *Consumer
	level  int
	resume time.Time

	published int
	pending   map[string]bool // published after the repair, and not processed yet
	recovered int             // published and processed after the repair
	kinds     []string        // the verdicts during the fault, from the first alarm, without repetitions
}

func (a *application) String() string {
	return fmt.Sprintf("%s, handler %s, a message every %d s, dead letters %t", a.name, a.fault, a.every, a.deadLetters)
}

// step simulates one second.
func (a *application) step(t testing.TB, second int, broken, repaired bool) {
	if second%a.every == 0 {
		a.published++
		body := fmt.Sprint(a.published%2, a.published)
		if repaired {
			a.pending[body] = true
		}
		if err := a.target.topic.Publish([][]byte{[]byte(body)}, 0); err != nil {
			t.Fatal(err)
		}
	}
	for !time.Now().Before(a.resume) {
		a.target.setReady(a.co, 1)
		batch := a.target.take(a.co, nil)
		if len(batch) == 0 {
			return
		}
		a.handle(t, batch[0], broken)
		if a.level > 0 {
			a.target.setReady(a.co, 0)
			a.resume = time.Now().Add(a.backoff(a.level))
		}
	}
}

func (a *application) handle(t testing.TB, m Delivery, broken bool) {
	switch {
	case a.maxAttempts > 0 && m.Attempts > a.maxAttempts:
	case broken && a.fault == exceedsTime:
		return
	case a.fault == needsRetries && m.Attempts < 3, broken && (a.fault == alwaysFails || (a.fault == failsHalf && m.Body[0] == '0')):
		a.level = min(a.level+1, a.maxLevel)
		if err := a.target.requeue(a.co, m.ID, min(a.requeueDelay*time.Duration(m.Attempts), 15*time.Minute)); err != nil {
			t.Fatal(err)
		}
		return
	case a.pending[string(m.Body)]:
		delete(a.pending, string(m.Body))
		a.recovered++
	}
	a.level = max(a.level-1, 0)
	a.target.finish(a.co, []MessageID{m.ID}, func(_ MessageID, err error) { t.Fatal(err) })
}

func generateApplications(l *lab, r *rand.Rand) (all []*application) {
	var policies []policy.Policy
	for _, lib := range libraries {
		for _, fault := range []handlerFault{alwaysFails, failsHalf, exceedsTime, needsRetries} {
			if fault == needsRetries && lib.backoff != nil { // its backoff would never end
				continue
			}
			for _, every := range []int{10 + r.IntN(20), 60} {
				topic := fmt.Sprint("t", len(all))
				a := &application{library: lib, fault: fault, every: every, deadLetters: r.IntN(4) == 0, pending: make(map[string]bool),
					target: queueOf(l.T, l.Broker, topic, "c").channel, co: &Consumer{timeout: int64(time.Minute), wake: make(chan struct{}, 1)}}
				if err := a.target.subscribe(a.co, 0); err != nil {
					l.T.Fatal(err)
				}
				if a.deadLetters {
					policies = append(policies, policy.Policy{Selector: policy.Selector{Topic: topic}, MaxAttempts: 4, DeadLetterTopic: "dead"})
				}
				all = append(all, a)
			}
		}
	}
	l.setPolicies(policies...)
	return all
}

// A handler that leaves messages unprocessed must be reported without interruption, whatever its client
// library does with them. The report must end once the handler processes all messages again.
func TestVerdictFollowsTheHandler(t *testing.T) {
	t.Parallel()
	const breaks, repair, end = 30 * 60, 100 * 60, 190 * 60 // seconds
	inLab(t, func(o *options.Options) { o.SyncEvery, o.SyncTimeout = math.MaxInt32, 1000*time.Hour }, func(l *lab) {
		l.checkDiskRarely()
		routes, all := l.Server.Routes(), generateApplications(l, seeded.Rand(l.T, 0, 2))
		for second := range end {
			broken := breaks <= second && second < repair
			for _, a := range all {
				a.step(l.T, second, broken, second >= repair)
			}
			if second%47 == 0 && second >= breaks/2 {
				view, alarms := checkOnce(l.T, routes)
				all = slices.DeleteFunc(all, func(a *application) bool {
					topic := a.target.topic.name
					wrong := a.judge(strings.Join(alarms[topic], " "), broken, time.Duration(second-breaks)*time.Second, time.Duration(second-repair)*time.Second)
					if wrong != "" {
						l.T.Errorf("%v: second %d: %s: %q after %q\n%+v", a, second, wrong, alarms[topic], a.kinds, view.Topic(topic).Channel("c").Nodes[0].Stats.Progress)
					}
					return wrong != ""
				})
			}
			time.Sleep(time.Second)
			synctest.Wait()
		}
	})
}

// judge returns what is wrong with the verdict kind, or "".
func (a *application) judge(kind string, broken bool, sinceFault, sinceRepair time.Duration) string {
	if !broken || a.fault == needsRetries {
		// The longest requeue delay is 15 minutes.
		settled := a.recovered >= 20 && len(a.pending) == 0 && a.level == 0 && sinceRepair > 20*time.Minute
		if kind != "" && (sinceFault < 0 || a.fault == needsRetries || settled) {
			return "a false alarm"
		}
		return ""
	}
	detection := 7 * time.Minute
	if a.fault == failsHalf { // until the library gives up, the retries may succeed
		detection = 45 * time.Minute
	}
	if kind != "" {
		a.kinds = slices.Compact(append(a.kinds, kind))
	}
	switch {
	case kind == "" && a.kinds != nil:
		return "the alarm ended while the fault lasts"
	case kind == "" && sinceFault > detection:
		return "no alarm"
	case len(a.kinds) > 2: // the problem may change once, when messages begin to be lost
		return "the problem keeps changing"
	case kind != "" && (kind == "time-outs") != (a.fault == exceedsTime), kind == "not-ready", kind == "grows":
		return "the wrong cause"
	}
	return ""
}

func TestVerdictOfAQuietChannel(t *testing.T) {
	t.Parallel()
	type scene struct {
		*application
		l       *lab
		publish func(n int)
		want    func(after time.Duration, kinds ...string)
	}
	selector := policy.Selector{Topic: "t"}
	for name, play := range map[string]func(scene){
		"a redrive ends the loss": func(s scene) {
			s.l.setPolicies(policy.Policy{Selector: selector, MaxAttempts: 2, DeadLetterTopic: "dead"})
			dead := queueOf(s.l.T, s.l.Broker, "dead", "kept")
			s.publish(30)
			s.step(s.l.T, 1, true, false)
			s.want(10*time.Minute, "high-loss")
			dead.Redrive(s.l.T.Context(), s.target, 30)
			s.step(s.l.T, 1, false, true)
			s.want(time.Second)
		},
		"new messages end the loss": func(s scene) {
			s.maxAttempts = 5
			s.publish(300)
			s.step(s.l.T, 1, true, false)
			s.want(time.Minute, "consumers-fail")
			s.publish(5)
			s.step(s.l.T, 1, false, true)
			s.want(10 * time.Second)
		},
		"success after many attempts is no loss": func(s scene) {
			s.requeueDelay = time.Second
			s.publish(30)
			for minute := range 9 {
				s.step(s.l.T, 1, minute < 8, false)
				time.Sleep(time.Minute)
			}
			s.want(0)
		},
		"a recovery at the sixth attempt ends the alarm": func(s scene) {
			s.requeueDelay = time.Second
			s.publish(30)
			for attempt := 1; attempt <= 6; attempt++ {
				s.step(s.l.T, 1, attempt < 6, false)
				time.Sleep(time.Minute)
			}
			s.want(4 * time.Minute)
			s.want(time.Hour)
		},
		"a requeue at the sixth attempt refutes the discards": func(s scene) {
			s.requeueDelay = time.Second
			for _, needed := range []int{6, 6, 7} {
				s.publish(30)
				for attempt := 1; attempt <= needed; attempt++ {
					s.step(s.l.T, 1, attempt < needed, false)
					time.Sleep(10 * time.Second)
				}
			}
			s.want(0)
		},
		"the first discard at a higher limit does not end the alarm": func(s scene) {
			s.maxAttempts, s.requeueDelay, s.every = 10, time.Second, 20
			for second := range 300 {
				s.step(s.l.T, second, true, false)
				if second < 30 {
					time.Sleep(time.Second)
					synctest.Wait()
				} else {
					s.want(time.Second, "consumers-fail")
				}
			}
		},
		"the alarm ends when the only failed message is a dead letter": func(s scene) {
			s.l.setPolicies(policy.Policy{Selector: selector, MaxAttempts: 2, DeadLetterTopic: "dead"})
			s.requeueDelay = time.Minute
			s.publish(1)
			s.step(s.l.T, 1, true, false)
			s.want(61 * time.Second)
			s.step(s.l.T, 1, true, false)
			s.publish(2)
			held := s.target.take(s.co, nil)[0].ID
			s.want(time.Minute, "consumers-fail")
			s.target.finish(s.co, []MessageID{held}, func(_ MessageID, err error) { s.l.T.Fatal(err) })
			s.target.take(s.co, nil)
			s.want(time.Second, "consumers-fail")
			s.want(time.Minute)
		},
		"repeated discards stay reported": func(s scene) {
			s.maxAttempts = 5
			for range 2 {
				time.Sleep(24 * time.Hour)
				s.publish(30)
				s.step(s.l.T, 1, true, false)
				s.want(4*time.Minute, "consumers-fail")
			}
			s.want(24*time.Hour, "consumers-fail")
		},
		"a delay limit covers the time between batch runs": func(s scene) {
			s.l.setPolicies(policy.Policy{Selector: selector, DelayLimit: policy.Duration(6 * time.Hour)})
			s.target.unsubscribe(s.co)
			s.publish(30)
			s.want(5 * time.Hour)
			s.want(2*time.Hour, "no-consumer")
		},
		"a hung consumer holds all messages": func(s scene) {
			s.target.setReady(s.co, 100)
			for range 6 {
				s.publish(1)
				s.target.take(s.co, nil)
				time.Sleep(time.Minute)
			}
			s.want(0, "stuck")
			s.want(2*time.Hour, "stuck")
		},
		"a hung consumer is disconnected": func(s scene) {
			s.fault, s.co.timeout = exceedsTime, int64(time.Minute)
			s.publish(30)
			s.step(s.l.T, 1, true, false)
			s.want(90*time.Second, "time-outs")
			s.target.unsubscribe(s.co)
			s.want(time.Second, "time-outs")
			s.want(10*time.Minute, "time-outs")
		},
		"a consumer exits with messages in flight": func(s scene) {
			s.co.timeout = int64(10 * time.Second)
			s.target.setReady(s.co, 20)
			s.publish(30)
			s.target.take(s.co, nil)
			s.target.unsubscribe(s.co)
			s.want(25*time.Second, "no-consumer")
			s.want(10*time.Minute, "no-consumer")
		},
		"one long job": func(s scene) {
			s.target.setReady(s.co, 1)
			s.publish(1)
			s.target.take(s.co, nil)
			s.want(50 * time.Minute)
			s.want(20*time.Minute, "stuck")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(*options.Options) {}, func(l *lab) {
				l.checkDiskRarely()
				a := &application{fault: alwaysFails, every: math.MaxInt, target: queueOf(l.T, l.Broker, "t", "c").channel,
					co: &Consumer{timeout: int64(24 * time.Hour), wake: make(chan struct{}, 1)}}
				if err := a.target.subscribe(a.co, 0); err != nil {
					l.T.Fatal(err)
				}
				routes := l.Server.Routes()
				publish := func(n int) {
					if err := a.target.topic.Publish(slices.Repeat([][]byte{{'m'}}, n), 0); err != nil {
						l.T.Fatal(err)
					}
				}
				play(scene{a, l, publish, func(after time.Duration, kinds ...string) {
					l.T.Helper()
					time.Sleep(after)
					synctest.Wait()
					if view, alarms := checkOnce(l.T, routes); !slices.Equal(alarms["t"], kinds) {
						l.T.Errorf("after %v: got %q, want %q\n%+v", after, alarms["t"], kinds, view.Topic("t").Channel("c").Nodes[0].Stats.Progress)
					}
				}})
			})
		})
	}
}

// The README's quick start publishes before any consumer has subscribed.
func TestFirstPublishIsNoProblem(t *testing.T) {
	t.Parallel()
	inLab(t, func(*options.Options) {}, func(l *lab) {
		topic, err := l.Topic("demo")
		if err != nil {
			l.T.Fatal(err)
		}
		if err := topic.Publish([][]byte{[]byte("hello")}, 0); err != nil {
			l.T.Fatal(err)
		}
		routes := l.Server.Routes()
		for minute, want := range [][]string{nil, nil, {"no-channel"}} {
			if _, alarms := checkOnce(l.T, routes); !slices.Equal(alarms["demo"], want) {
				l.T.Errorf("minute %d: got %q, want %q", minute, alarms["demo"], want)
			}
			time.Sleep(time.Minute + time.Second)
		}
	})
}
