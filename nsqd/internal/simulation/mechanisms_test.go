//go:build invariants

package simulation

import (
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/queue"
)

// The mechanisms that nsqd reports in its log.
const (
	rescueFile       queue.Mechanism = "rescue file"
	failover         queue.Mechanism = "failover"
	copyRelease      queue.Mechanism = "release of a copy"
	stateRejected    queue.Mechanism = "rejection of a channel's state"
	retentionAborted queue.Mechanism = "early end of a retention"
)

// logged has the start of the log message of each such mechanism.
var logged = map[queue.Mechanism]string{
	rescueFile:       "loaded the messages that the last shutdown rescued",
	failover:         "failover complete",
	copyRelease:      "deleting the copy of another nsqd's messages for lack of disk space",
	stateRejected:    "cannot restore the state of a channel",
	retentionAborted: "TOPIC(orders): no longer retaining",
}

// reachedWithin has the number of consecutive seeds that must reach each mechanism.
var reachedWithin = map[queue.Mechanism]int{
	queue.Compaction: 40, queue.Parking: 40, queue.Eviction: 40, rescueFile: 40, failover: 40, queue.Repair: 200, copyRelease: 500,
	queue.StateRestore: 40, queue.Unloading: 40, stateRejected: 200, queue.Backfill: 40, retentionAborted: 500,
}

// actionsWithin is the number of consecutive seeds in which each action must take effect.
const actionsWithin = 500

// checkReached checks that a series of runs has exercised all mechanisms and actions.
func checkReached(t *testing.T, runs int, occurrences map[string]int) {
	t.Helper()
	for m, within := range reachedWithin {
		if runs >= within && occurrences[string(m)] == 0 {
			t.Errorf("none of %d seeds reached the mechanism %q", runs, m)
		}
	}
	for _, a := range actions {
		if runs >= actionsWithin && occurrences[a.name] == 0 {
			t.Errorf("the action %q took effect in none of %d seeds", a.name, runs)
		}
	}
}

// reach records that the run has reached a mechanism.
func (p *process) reach(m queue.Mechanism) {
	w := p.host.w
	if m == queue.Parking {
		p.parked.Store(true)
	}
	if m == queue.Backfill {
		p.backfilled.Store(new(time.Now()))
	}
	if m == queue.Bypass && w.production() { // its size limit applies to all channels
		w.ledger.noteBypass(p.host)
	}
	if m == queue.Compaction {
		p.host.compacted.Store(new(time.Now()))
	}
	if m == queue.Repair { // a crash can leave the second record of a message on the replica only
		w.ledger.countRecords(p.host.currentDisk())
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if p.alive.Err() == nil {
		w.occurrences[string(m)] = 1
	}
}

// A watchedLog finds the mechanisms in the log of a process.
type watchedLog struct {
	hclog.Logger
	p *process
}

func (l watchedLog) Named(name string) hclog.Logger { return watchedLog{l.Logger.Named(name), l.p} }
func (l watchedLog) With(args ...any) hclog.Logger  { return watchedLog{l.Logger.With(args...), l.p} }
func (l watchedLog) Info(text string, args ...any)  { l.Log(hclog.Info, text, args...) }
func (l watchedLog) Warn(text string, args ...any)  { l.Log(hclog.Warn, text, args...) }

func (l watchedLog) Log(level hclog.Level, text string, args ...any) {
	l.Logger.Log(level, text, args...)
	if strings.HasSuffix(text, "skipping data that was not synced before a crash") {
		l.p.skipped.Store(time.Now().UnixNano())
	}
	for m, start := range logged {
		if !strings.HasPrefix(text, start) || l.p.alive.Err() != nil {
			continue
		}
		l.p.reach(m)
		if m == failover {
			l.p.host.w.tasks.Go(func() { l.p.auditStats("a failover") })
		}
		if m == retentionAborted {
			l.p.host.noteAbortedRetention()
		}
		if m == copyRelease {
			l.p.host.noteRelease(args[1].(string))
		}
	}
}

// noteRelease records that the host deletes its copy of the primary with the HTTP address. With
// --copies-required=2, that excuses no loss.
func (h *host) noteRelease(address string) {
	for _, primary := range h.w.hosts {
		if primary.httpAddress() != address {
			continue
		}
		h.w.record("%v releases its copy of %v", h, primary)
		primary.set(&primary.detectsTears, false)
		if !h.w.Required {
			h.w.ledger.noteReleased(primary)
		}
	}
}
