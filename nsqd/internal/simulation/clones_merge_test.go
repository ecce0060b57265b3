//go:build invariants

package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"
)

// This file has the cases in which a copy of a data path and its original both acknowledge publishes. Each process
// later merges the other's finishes from a replica.

// cloneDeferral keeps a message queued until both processes have merged.
const cloneDeferral = 30 * time.Second

// A separation lets a copy and its original both acknowledge publishes.
type separation struct {
	name     string
	required bool
	begin    func(w *world, original, clone, replica *host) (heals []func())
}

var separations = []separation{
	{"no replica is required", false, func(*world, *host, *host, *host) []func() { return nil }},
	{"the original reaches only its replica", true, func(w *world, original, clone, replica *host) []func() {
		return []func(){w.cutFrom(original, lookupdIP), w.cutFrom(clone, replica.ip)}
	}},
	{"the copy reaches only a former replica", true, func(w *world, original, clone, replica *host) []func() {
		clone.twin = original // with another name or address, the copy would wait for its registry
		return []func(){w.cutFrom(original, replica.ip), w.cutFrom(clone, lookupdIP)}
	}},
}

// With one node ID, both processes can give different messages the same IDs. That is rare here, because IDs follow
// the clock only up to the last save of each ledger. replication.TestCopiedDataDirectoryLosesNoMessage forces it.
func TestCopyWithTheSameNodeIDLosesNoMessage(t *testing.T) {
	for _, s := range separations {
		t.Run(s.name, func(t *testing.T) { s.run(t, true, (*world).runInTurn) })
	}
}

func TestCopyWithAnotherNodeIDLosesNoMessage(t *testing.T) {
	for _, s := range separations {
		t.Run(s.name, func(t *testing.T) { s.run(t, false, (*world).runInTurn) })
	}
}

// Only a replica has the messages of the process that is lost.
func TestLossOfTheCopyLosesNoReplicatedMessage(t *testing.T) {
	for _, s := range separations {
		if !s.required {
			continue
		}
		t.Run(s.name, func(t *testing.T) {
			s.run(t, true, func(_ *world, _, clone *host) error {
				p, _ := clone.hold()
				p.kill(true)
				return nil
			})
		})
	}
}

// run publishes to a copy and its original while they are separated. It then heals the network, and calls end.
func (s separation) run(t *testing.T, sameNodeID bool, end func(w *world, original, clone *host) error) {
	configure := func(config *config) { config.Required, config.Backlog = s.required, false }
	runScriptSeeds(t, max(2, *seeds/100), configure, func(w *world, rng *rand.Rand) error {
		original := pick(rng, w.hosts...)
		replica, err := original.replicaAmong(w.hosts)
		if err != nil {
			return err
		}
		clone, err := w.newCopy(original, rng)
		if err != nil {
			return err
		}
		if !sameNodeID {
			clone.number = len(w.hosts)
		}
		w.ledger.fault(fault{scope: func(*message) bool { return true }}) // both processes may deliver a message

		heals := s.begin(w, original, clone, replica)
		time.Sleep(40 * time.Second) // the registry and the replica give up a silent original
		own := fork(rng)
		w.tasks.Go(func() { clone.supervise(own) })
		time.Sleep(15 * time.Second)
		err = w.publishInStep(rng, original, clone)
		for _, heal := range heals {
			heal()
		}
		return errors.Join(err, end(w, original, clone))
	})
}

// publishInStep publishes to all hosts at the same instants, so that their topics reserve similar sequence numbers.
// It defers half of the messages, and returns an error unless all are acknowledged.
func (w *world) publishInStep(rng *rand.Rand, hosts ...*host) error {
	var conns []*clientConn
	for _, h := range hosts {
		p := h.serving()
		if p == nil {
			return fmt.Errorf("progress: %v is not running", h)
		}
		conn, err := w.connect(p)
		if err != nil {
			return err
		}
		defer conn.Close()
		conns = append(conns, conn)
	}

	for range 60 {
		var publishes sync.WaitGroup
		errs := make([]error, len(conns))
		for i, conn := range conns {
			delay := pick(rng, 0, cloneDeferral)
			publishes.Go(func() { _, errs[i] = w.publishTo(conn, ordersA.topic, 1, delay, func() int { return 10 }) })
		}
		publishes.Wait()
		if err := errors.Join(errs...); err != nil {
			return fmt.Errorf("availability: %v do not all accept publishes: %w", hosts, err)
		}
	}
	return nil
}

// runInTurn lets the copy run alone until it has a replica and its deferred messages are delivered. The original
// then replaces it.
func (w *world) runInTurn(original, clone *host) error {
	time.Sleep(time.Second)
	p, release := original.hold()
	defer release()
	p.stop()
	err := w.await(time.Minute, func() error {
		_, err := clone.replicaAmong(w.hosts)
		return err
	})
	time.Sleep(cloneDeferral + 5*time.Second)
	p, _ = clone.hold()
	p.stop()
	return err
}
