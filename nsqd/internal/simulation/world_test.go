//go:build invariants

package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

var (
	lookupdIP = netip.MustParseAddr("10.0.1.1")
	clientIP  = netip.MustParseAddr("10.0.2.1")
	lookupds  = []string{lookupdIP.String() + ":4161"}
)

// A world is the cluster, the clients and the records of one run.
type world struct {
	// Read-only.
	config
	network *nsqtest.Network
	hosts   []*host
	clients *nsqtest.Process
	admin   *clusterinfo.Client
	ledger  ledger
	lateAt  time.Time // see config.LateChannel

	// The phases of a run. Each context is cancelled when its phase ends, and ends the earlier ones too.
	faulty  context.Context // temporary faults last, and publishers run
	backlog context.Context // some channels have no consumer, and consumers fail
	partial context.Context // retired hosts stay absent
	running context.Context
	abort   context.CancelCauseFunc // ends running with a failure

	tasks     sync.WaitGroup // all goroutines that are not part of a process
	temporary atomic.Int32   // the temporary faults that are in effect
	oldState  atomic.Int32   // see deleteChannel
	emptying  atomic.Int32   // see emptyChannel
	paused    atomic.Bool    // an operator has paused a queue
	// originsCorrupt is set once a fault has hit a file with the origins of dead letters.
	originsCorrupt atomic.Bool
	// lostStopped has the IDs of the retired nsqds that may have announced a graceful stop.
	lostStopped sync.Map
	idle        idleState
	pauses      pauseModel

	cuts       atomic.Int32 // the network faults that are in effect
	lastCut    atomic.Int64 // when one last ended, in Unix nanoseconds
	replicated horizon      // the replicas have the earlier responses

	mu          sync.Mutex
	disturbed   time.Time // when a sync was last at risk
	dataLoss    time.Time // when a fault last destroyed data
	operations  []string
	log         strings.Builder
	occurrences map[string]int // of each action that took effect; 1 for each mechanism that was reached
}

// clock formats a time as the seconds since the start of the bubble.
func clock(t time.Time) string {
	return fmt.Sprintf("%.3f", t.Sub(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Seconds())
}

// record adds a line to the operations that a failed run prints.
func (w *world) record(format string, args ...any) {
	line := fmt.Sprintf("%8s ", clock(time.Now())) + fmt.Sprintf(format, args...)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running.Err() == nil {
		w.operations = append(w.operations, line)
		w.log.WriteString(line + " <<<\n")
	}
}

// fail ends the run with a violation, unless it has ended.
func (w *world) fail(err error) {
	w.record("%v", err)
	w.abort(err)
}

// logger returns the log of a process, which is silent once that is killed. It does not depend on -logs,
// which must not change the run.
func (w *world) logger(name string, alive context.Context) hclog.Logger {
	return hclog.New(&hclog.LoggerOptions{Name: name, DisableTime: true, Output: processLog{w, alive}})
}

type processLog struct {
	w     *world
	alive context.Context
}

func (l processLog) Write(line []byte) (int, error) {
	l.w.mu.Lock()
	defer l.w.mu.Unlock()
	if l.alive.Err() == nil {
		fmt.Fprintf(&l.w.log, "%8s %s", clock(time.Now()), line)
	}
	return len(line), nil
}

// start starts the registry and the hosts, and returns the function that stops everything.
func (w *world) start(rng *rand.Rand) (stop func(), err error) {
	w.network, w.occurrences = newNetwork(fork(rng)), make(map[string]int)
	w.ledger.newest = make(map[hostChannel]*message)
	w.pauses.queues = make(map[channel]*pauseState)
	w.clients = w.network.NewProcess(clientIP.String())
	w.admin = clusterinfo.NewClient(clusterinfo.Options{Dial: w.clients.Dial})

	stopRegistry, err := w.startRegistry()
	if err != nil {
		return nil, err
	}
	w.pollForLateChannel()
	for i := range w.Hosts {
		w.hosts = append(w.hosts, &host{
			w: w, name: string(rune('A' + i)), number: i, ip: netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + i)}),
			replicates: w.Replicated && !(w.Mixed && i == w.Hosts-1), disk: w.newDisk(w.diskSize(rng), fork(rng)),
		})
	}
	if err := w.setPolicies(maxAge); err != nil {
		w.fail(err)
	}
	for _, h := range w.hosts {
		rng := fork(rng)
		w.tasks.Go(func() { h.supervise(rng) })
		w.tasks.Go(h.commitJournal)
	}
	w.tasks.Go(w.observe)
	if *replayChild {
		w.tasks.Go(func() { collectGarbage(w.running) })
	}
	return func() {
		w.abort(nil)
		w.clients.Exit(false)
		for _, h := range w.hosts {
			if p, _ := h.hold(); p != nil {
				p.release(false)
			}
		}
		w.tasks.Wait()
		stopRegistry()
		time.Sleep(time.Minute) // net/http lets a dial outlive its request, and the clock stops with the run
	}, nil
}

// disturb records that recent messages may not be synced in time.
func (w *world) disturb() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.disturbed = time.Now()
}

// observeInterval is shorter than any fault of a disk.
const observeInterval = 250 * time.Millisecond

// observe tells the ledger which messages the guarantees cover.
func (w *world) observe() {
	var exposed time.Time // when the cluster was last not in sync
	for ctxtime.Sleep(w.running, observeInterval) {
		for _, h := range w.hosts {
			d := h.currentDisk()
			condition, free := d.State()
			if tight := free < d.Size()/4; tight || condition != simdisk.Working {
				w.disturb()
			}
			w.observeTopicBacklog(h)
		}
		w.mu.Lock()
		calmSince := w.disturbed.Add(observeInterval)
		w.mu.Unlock()
		w.ledger.noteDurable(calmSince, time.Now().Add(-syncTimeout-time.Second))
		inSync := w.unprotected() == nil
		w.observeHorizons(inSync)
		if !inSync {
			exposed = time.Now()
		} else {
			w.ledger.noteProtected(time.Now())
			for _, h := range w.hosts {
				h.noteStopped("")
				if since := time.Now().Add(-syncTimeout); exposed.Before(since) && calmSince.Before(since) && !h.is(&h.retired) {
					h.set(&h.detectsTears, h.replicates && w.SyncEvery > 1)
				}
			}
		}
		if err := w.checkBudgets(); err != nil {
			w.fail(err)
		}
	}
}

// unprotected returns an error unless each nsqd that is not retired reports a replica in sync, and no
// other copy exists.
func (w *world) unprotected() error {
	if !w.Replicated {
		return errors.New("replication is off")
	}
	replicas, holders := make(map[string]string), make(map[string]string) // by primary
	for _, h := range w.hosts {
		if h.is(&h.retired) {
			continue
		}
		p := h.serving()
		if p == nil || h.is(&h.damaged) {
			return fmt.Errorf("%v is not running, or its disk is damaged", h)
		}
		r := p.server.Replication
		if own := r.Status(); own != nil && !own.Complete {
			return fmt.Errorf("%v is not in sync: %+v", h, *own)
		} else if own != nil {
			replicas[own.ID] = own.KeeperID
			h.syncedWith.Store(&own.Keeper)
		}
		for _, k := range r.Stored() {
			holders[k.ID] = r.ID()
			if !k.Connected || !k.Complete {
				return fmt.Errorf("%v stores a copy that is not in use: %+v", h, k)
			}
		}
	}
	if fmt.Sprint(replicas) != fmt.Sprint(holders) {
		return fmt.Errorf("the primaries report the replicas %v, but the copies are on %v", replicas, holders)
	}
	return nil
}

// awaitSync waits until replication is in sync, and fails the run otherwise. It reports whether the run continues.
func (w *world) awaitSync() bool {
	if err := w.await(time.Minute, w.unprotected); err != nil {
		w.fail(fmt.Errorf("progress: %w", err))
	}
	return w.running.Err() == nil
}

// channels returns the channels that exist or are created on each nsqd.
func (w *world) channels() []channel {
	all := []channel{ordersA, ordersB, eventsA, w.deadLetters()}
	if w.Abandoned && w.oldState.Load() == oldExists {
		all = append(all, ordersOld)
	}
	if w.MaxIdle > 0 {
		all = append(all, eventsIdle)
	}
	if w.Pipelining {
		all = append(all, alwaysFull)
	}
	for n := range w.Tenants {
		all = append(all, tenant(n))
	}
	return all
}

// await polls check until it succeeds, and returns its last error once the timeout has passed.
func (w *world) await(timeout time.Duration, check func() error) error {
	for end := time.Now().Add(timeout); ; {
		if err := check(); err == nil || time.Now().After(end) || !ctxtime.Sleep(w.running, time.Second) {
			return err
		}
	}
}
