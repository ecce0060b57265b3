package replication

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	// probeSlack bounds two delays that balance the load. A random one before the probes lets each primary see
	// the choices of earlier ones. After the first suitable answer, the other candidates have that long.
	probeSlack       = 300 * time.Millisecond
	urgentProbeSlack = 100 * time.Millisecond
	// distantSlack is the time that the preferred candidates have after a suitable answer of another one. They
	// may be farther away, and a probe takes five round trips.
	distantSlack = 400 * time.Millisecond

	probeTimeout       = dialTimeout
	urgentProbeTimeout = time.Second
)

// Loads implements Network.
func (n *tcpNetwork) Loads(ctx context.Context, probes []Probe, urgent bool) []int {
	return gatherLoads(ctx, probes, urgent, n.load)
}

// load returns the load of one nsqd, or math.MaxInt if it does not respond.
func (n *tcpNetwork) load(ctx context.Context, p Probe) int {
	answer, err := n.peers.Ask(ctx, p.Address, "LOAD "+strconv.FormatInt(p.Bytes, 10)+"\n", maxControl)
	if err != nil {
		return math.MaxInt
	}
	load, err := strconv.Atoi(string(answer))
	if err != nil {
		return math.MaxInt
	}
	return load
}

// gatherLoads asks the candidates for the replica for their loads, with concurrent calls of ask, which must return
// when its context ends. A load of math.MaxInt means that a candidate has not responded or would refuse the copy.
// Any lower one is suitable, and shortens the wait for the other answers, so that a dead candidate delays the choice
// only a little. urgent means that publishes wait for the result.
//
// The caller chooses a suitable candidate with Probe.Preferred if there is one. It compares the loads only of
// candidates that it prefers equally.
func gatherLoads(ctx context.Context, probes []Probe, urgent bool, ask func(context.Context, Probe) int) []int {
	slack, timeout := probeSlack, probeTimeout
	if urgent {
		slack, timeout = urgentProbeSlack, urgentProbeTimeout
	}
	// Without a random delay, primaries that have lost the same replica would all see the same loads, and choose alike.
	ctxtime.Sleep(ctx, rand.N(slack))

	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel() // ends the unanswered probes before the wait for them

	type answer struct{ index, load int }
	answers := make(chan answer, len(probes))
	preferredPending := 0 // the preferred candidates that have not answered
	for i, p := range probes {
		asking.Go(func() { answers <- answer{i, ask(ctx, p)} })
		if p.Preferred {
			preferredPending++
		}
	}

	loads := slices.Repeat([]int{math.MaxInt}, len(probes))
	began := time.Now()
	found, foundPreferred := false, false // any candidate, or a preferred one, is suitable
	for range probes {
		select {
		case <-time.After(timeout - time.Since(began)):
			return loads
		case a := <-answers:
			loads[a.index] = a.load
			found = found || a.load < math.MaxInt
			if probes[a.index].Preferred {
				preferredPending--
				foundPreferred = foundPreferred || a.load < math.MaxInt
			}
		}

		if !found {
			continue // every pending candidate keeps the whole timeout
		}
		if foundPreferred && preferredPending == 0 {
			return loads // no further answer can change the choice
		}
		// A later answer may have a lower load, which is worth a short wait. The chance of a first suitable preferred
		// candidate is worth a longer wait.
		remaining := slack
		if !foundPreferred && preferredPending > 0 {
			remaining = distantSlack
		}
		timeout = min(timeout, time.Since(began)+remaining) // timeout counts from began
	}
	return loads
}
