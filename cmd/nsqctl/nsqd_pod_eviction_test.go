package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/cluster"
)

// Each case changes the state of a safe pod as a function of the seconds since the eviction.
func TestEvictionWaitsUntilNoMessageDependsOnTheVolume(t *testing.T) {
	type world struct {
		podState
		began            time.Time
		set              statefulSet
		setErr, stateErr error
	}
	type change func(w *world, second int)

	during := func(from, to int, c change) change {
		return func(w *world, second int) {
			if from <= second && second < to {
				c(w, second)
			}
		}
	}
	own := func(o cluster.OwnCopies) change { return func(w *world, _ int) { w.copies.Own = &o } }
	holds := func(k cluster.Kept) change {
		return func(w *world, _ int) {
			k.Owner, k.Messages, k.Heard = "a:4151", 500, w.began
			w.copies.Kept = []cluster.Kept{k}
		}
	}

	lagging := own(cluster.OwnCopies{Keeper: "b:4151", Lag: new(int64(70))})
	streaming := own(cluster.OwnCopies{Keeper: "b:4151", Complete: true, Lag: new(int64(70))})
	unlinked := own(cluster.OwnCopies{Problem: "interrupted"})
	stopped := holds(cluster.Kept{PrimaryDown: true, Left: true, TakeoverAfter: time.Second, TakeoverAfterStop: 10 * time.Minute})
	crashed := holds(cluster.Kept{PrimaryDown: true, TakeoverAfter: time.Minute})
	blocked := holds(cluster.Kept{PrimaryDown: true, TakeoverAfter: time.Minute, Problem: "no quorum"})
	importing := func(w *world, second int) { w.copies.Kept = []cluster.Kept{{Importing: true, Messages: 500 - second}} }
	imported := func(w *world, _ int) { w.imported = true }
	replaced := func(w *world, _ int) { w.peers = append(w.peers, "a:4151") }
	alone := func(w *world, _ int) { w.peers = nil }
	uninstalled := func(w *world, _ int) { w.set.deleted = true }
	noAPI := func(w *world, _ int) { w.set, w.setErr = statefulSet{}, errors.New("timeout") }
	fails := func(err error) change { return func(w *world, _ int) { w.stateErr = err } }

	for _, tt := range []struct {
		name    string
		changes []change
		seconds int
		err     string
	}{
		{"in sync", []change{streaming, holds(cluster.Kept{Connected: true, Complete: true})}, 0, ""},
		{"without replication", []change{func(w *world, _ int) { w.copies.Own = nil }}, 0, ""},
		{"without messages", []change{unlinked, func(w *world, _ int) { w.unfinished = 0 }}, 0, ""},
		{"lagging replica", []change{during(0, 100, lagging)}, 100, ""},
		{"lagging replica without nsqlookupds", []change{during(0, 100, lagging), alone}, 100, ""},
		{"between two links", []change{during(0, 10, unlinked), during(10, 90, lagging)}, 90, ""},
		{"short grace period", []change{lagging}, 270, "5m0s is too short: the replica b:4151 lacks up to 70 messages"},
		{"no peer", []change{unlinked, alone}, 0, "no replica for 100 messages (interrupted)"},
		{"peer disappears", []change{lagging, during(7, 300, unlinked), during(7, 300, alone)}, 7, "not possible"},
		{"peer refuses", []change{unlinked}, 40, "no progress"},
		{"failed disk", []change{own(cluster.OwnCopies{DiskFailure: "EIO"})}, 0, "not possible"},
		{"import", []change{during(0, 60, importing), streaming, during(60, 120, imported)}, 120, ""},
		{"postponed import", []change{holds(cluster.Kept{Importing: true})}, 40, "a:4151 has yet to import 500 messages"},
		{"crashed primary", []change{during(0, 62, crashed), during(62, 70, importing)}, 70, ""},
		{"crashed primary without a quorum", []change{blocked}, 40, "(no quorum)"},
		{"crashed primary without another peer", []change{crashed, unlinked, alone}, 0, "only copy"},
		{"replaced primary", []change{during(0, 2, stopped), replaced, during(2, 9, importing)}, 9, ""},
		{"stopped primary", []change{stopped}, 0, "the only copy of 500 messages of a:4151"},
		{"stopped primary and lagging replica", []change{stopped, during(0, 50, lagging)}, 50, "only copy"},
		{"primary has moved", []change{holds(cluster.Kept{Complete: true})}, 10, ""},
		{"primary synchronizes", []change{during(0, 20, holds(cluster.Kept{Connected: true}))}, 20, ""},
		{"uninstallation", []change{lagging, uninstalled}, 0, ""},
		{"later uninstallation", []change{lagging, during(3, 300, uninstalled)}, 3, ""},
		{"Kubernetes responds late", []change{during(0, 100, lagging), during(0, 20, noAPI)}, 100, ""},
		{"Kubernetes does not respond", []change{lagging, noAPI}, 30, "70 messages"},
		{"nsqd responds late", []change{during(0, 5, fails(errors.New("timeout")))}, 5, ""},
		{"nsqd has exited", []change{fails(&net.OpError{Op: "dial", Err: errors.New("refused")})}, 0, "unknown"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				began := time.Now()
				seconds := func() int { return int(time.Since(began).Seconds()) }
				now := func() *world {
					w := &world{began: began, set: statefulSet{grace: 5 * time.Minute}}
					w.unfinished, w.peers, w.copies.Own = 100, []string{"b:4151"}, &cluster.OwnCopies{Keeper: "b:4151", Complete: true}
					for _, c := range tt.changes {
						c(w, seconds())
					}
					return w
				}

				err := eviction{
					began: began, note: func(string, ...any) {},
					readSet:   func(context.Context) (statefulSet, error) { return now().set, now().setErr },
					readState: func(context.Context) (*podState, error) { return &now().podState, now().stateErr },
				}.await(t.Context())

				if seconds() != tt.seconds || (err == nil) != (tt.err == "") || !strings.Contains(fmt.Sprint(err), tt.err) {
					t.Errorf("the hook returned %v after %d s, want %q after %d s", err, seconds(), tt.err, tt.seconds)
				}
			})
		})
	}
}
