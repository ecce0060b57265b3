package maintenance_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/internal/testing/seeded"
	"nsqraft/lookupd/internal/maintenance"
	"nsqraft/lookupd/internal/testkit"
)

var idleSeeds = flag.Uint64("idle-seeds", 40, "number of histories in TestChannelExpiresOnlyAfterAFullPeriod")

const maxIdle = 20 * time.Second

// An idleNSQD is the model of an nsqd that has channel t/c.
type idleNSQD struct {
	id       int
	session  uint64 // 0 while it is disconnected
	instance string
	silent   bool // it stays registered, and does not answer
	consumer bool
	left     time.Time // of its disconnect, until that is recorded as an absence
	lastUse  time.Time // as this process knows it
}

// An idleWorld is a registry with three members and three nsqds.
type idleWorld struct {
	t       *testing.T
	reg     *testkit.Registry
	members [3]*maintenance.Worker
	nsqds   [3]*idleNSQD
	serial  uint64
	paused  bool
	lastUse time.Time // the last consumer or pause anywhere, or the last time without the topic
	history []string
}

func (w *idleWorld) connect(n *idleNSQD, restarted bool) {
	w.serial++
	n.session = w.serial
	if restarted {
		n.instance, n.consumer, n.lastUse = fmt.Sprint("I", w.serial), false, time.Now()
	}
	w.reg.Apply(w.t, fsm.OpenSession(n.session, testkit.DataProducer(fmt.Sprint("D", n.id), fmt.Sprint("host", n.id), n.instance)))
	w.reg.Apply(w.t, fsm.Register(n.session, "t", "c"))
	w.reg.Apply(w.t, fsm.Fenced(fsm.FinishReplay(n.session), w.reg.View().Fence()))
}

func (w *idleWorld) disconnect(n *idleNSQD) {
	if n.session != 0 {
		w.reg.Apply(w.t, fsm.EndSession(n.session))
		n.session, n.left = 0, time.Now()
	}
}

// disturb makes one random change.
func (w *idleWorld) disturb(r *rand.Rand) {
	i := r.IntN(3)
	n, event := w.nsqds[i], r.IntN(11)
	w.history = append(w.history, fmt.Sprintf("%s event %d on %d", time.Now().Format("04:05"), event, i))
	switch event {
	case 0, 1:
		n.consumer = true
	case 2:
		w.members[i] = maintenance.NewWorker(w.reg, hclog.NewNullLogger())
	case 3:
		n.silent = true
	case 4: // a partition, during which consumers can stay
		w.disconnect(n)
	case 5:
		w.disconnect(n)
		w.connect(n, true)
	case 6: // it is replaced by an nsqd that has been idle for long, so no nsqd remembers its consumers
		if n.session != 0 {
			w.reg.Apply(w.t, fsm.Unregister(n.session, "t", ""))
			w.disconnect(n)
			w.connect(n, true)
			n.lastUse = time.Time{}
		}
	case 7:
		w.paused = true
		w.reg.Apply(w.t, fsm.SetPaused("t", "c", true))
	case 8:
		w.repair(n)
	case 9:
		w.failOver(n, r.IntN(2) == 0)
	case 10:
		w.loseTopic()
	}
}

// loseTopic removes the topic from all nsqds for longer than max-idle. Consumers cannot subscribe meanwhile.
func (w *idleWorld) loseTopic() {
	for _, n := range w.nsqds {
		w.repair(n)
		w.reg.Apply(w.t, fsm.Unregister(n.session, "t", ""))
	}
	for range 2 * maxIdle / time.Second {
		w.lastUse = time.Now()
		w.step()
	}
	for _, n := range w.nsqds {
		w.reg.Apply(w.t, fsm.Register(n.session, "t", "c"))
	}
}

// failOver records that a further nsqd is absent, and that replica has taken over all its messages.
func (w *idleWorld) failOver(replica *idleNSQD, handedOver bool) {
	w.serial++
	now := time.Now()
	from := replicaset.Member{ID: fmt.Sprint("H", w.serial), Address: fmt.Sprint("retired", w.serial, ":4151")}
	to := replicaset.Member{ID: fmt.Sprint("D", replica.id), Address: fmt.Sprint("host", replica.id, ":4151")}
	w.reg.Apply(w.t, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{{Kind: fsmpb.Incident_ABSENCE, DataId: from.ID, Address: from.Address, Since: now.UnixNano()}}}))
	w.reg.Apply(w.t, stored.Mutation(from.ID, 0, replicaset.Config{
		Primary: from, Replica: to, Epoch: 1, State: replicaset.FailedOver, Changed: now,
		Failover: replicaset.Failover{By: to, At: now, Completeness: replicaset.Complete, HandedOver: handedOver},
	}))
}

func (w *idleWorld) repair(n *idleNSQD) {
	n.silent, n.consumer, w.paused = false, false, false
	if n.session == 0 {
		w.connect(n, false)
	}
	w.reg.Apply(w.t, fsm.SetPaused("t", "c", false))
}

// step runs one second, and reports whether the channel has expired.
func (w *idleWorld) step() (expired bool) {
	now, blocked := time.Now(), false
	for _, n := range w.nsqds {
		if n.consumer {
			n.lastUse = now
		}
		if n.consumer || w.paused {
			w.lastUse = now
		}
		if n.session == 0 && !n.left.IsZero() && now.Sub(n.left) > 6*time.Second {
			absence := &fsmpb.Incident{Kind: fsmpb.Incident_ABSENCE, DataId: fmt.Sprint("D", n.id), Address: fmt.Sprint("host", n.id, ":4151"), Since: n.left.UnixNano()}
			w.reg.Apply(w.t, fsm.UpdateIncidents(&fsmpb.UpdateIncidents{Set: []*fsmpb.Incident{absence}}))
			n.left = time.Time{}
		}
		blocked = blocked || n.session == 0
		if c := w.reg.View().IdleCheck(); c != nil && !c.Finished && n.session != 0 && !n.silent {
			wait := max(0, maxIdle-now.Sub(n.lastUse))
			w.reg.Apply(w.t, fsm.AnswerIdleCheck(c.Index, n.instance, []int64{int64(wait)}, []int64{1}))
		}
	}
	for _, m := range w.members {
		m.Step(w.t.Context())
	}
	time.Sleep(time.Second)
	expired = len(w.reg.View().Topic("t").Channels()) == 0
	if expired && (blocked || now.Sub(w.lastUse) < maxIdle) {
		w.t.Fatalf("at %s, the channel has expired %v after its last use; an nsqd is disconnected: %t\n%s", now.Format("04:05"), now.Sub(w.lastUse), blocked, strings.Join(w.history, "\n"))
	}
	return expired
}

// Changes happen only while no check is open. A consumer that comes during a check is later than the period.
func TestChannelExpiresOnlyAfterAFullPeriod(t *testing.T) {
	for seed := range *idleSeeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, w := seeded.Rand(t, seed, 0), &idleWorld{t: t, reg: testkit.NewRegistry(), lastUse: time.Now()}
				w.reg.Apply(t, fsm.EnableLifeCycle())
				w.reg.Apply(t, fsm.UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{{Topic: "*", MaxIdle: int64(maxIdle)}}}))
				for i := range 3 {
					w.members[i], w.nsqds[i] = maintenance.NewWorker(w.reg, hclog.NewNullLogger()), &idleNSQD{id: i}
					w.connect(w.nsqds[i], true)
				}
				for second := 0; !w.step(); second++ {
					switch c := w.reg.View().IdleCheck(); {
					case second > 400:
						t.Fatalf("the channel has not expired after the faults:\n%s", strings.Join(w.history, "\n"))
					case second == 300 || (second < 300 && r.IntN(25) == 0):
						for _, n := range w.nsqds {
							w.repair(n)
						}
					case second < 300 && (c == nil || c.Finished) && r.IntN(6) == 0:
						w.disturb(r)
					}
				}
				const want = "policy * deleted channel t/c after 20s without a consumer"
				if log := w.reg.View().Journal(); !slices.ContainsFunc(log, func(n fsm.Note) bool { return strings.Contains(string(n.Text), want) }) {
					t.Errorf("the audit log lacks %q: %v", want, log)
				}
			})
		})
	}
}

func TestShortMaxIdleWaitsForTheAbsenceOfADisconnectedNSQD(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := &idleWorld{t: t, reg: testkit.NewRegistry()}
		w.reg.Apply(t, fsm.EnableLifeCycle())
		w.reg.Apply(t, fsm.UpdatePolicies(&fsmpb.UpdatePolicies{Set: []*fsmpb.Policy{{Topic: "*", MaxIdle: int64(time.Second)}}}))
		for i := range 3 {
			w.members[i], w.nsqds[i] = maintenance.NewWorker(w.reg, hclog.NewNullLogger()), &idleNSQD{id: i, instance: fmt.Sprint(i)}
			w.connect(w.nsqds[i], false)
		}
		w.step()
		w.disconnect(w.nsqds[0])
		for range 60 {
			w.step() // fails if the channel expires
		}
	})
}
