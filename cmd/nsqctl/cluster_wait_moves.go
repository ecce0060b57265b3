package main

import (
	"fmt"
	"time"

	"nsqraft/internal/admin/clusterinfo"
)

const (
	// searchWait bounds the wait for a primary's next search for a better placed replica.
	searchWait = 15 * time.Second
	// imminentMove is the retry delay below which a move is awaited regardless of the timeout.
	imminentMove = 30 * time.Second
)

// A moveGate waits for the replicas that are about to move, because a primary has no complete replica during a move.
type moveGate struct {
	deadline time.Time // of the command

	settled   time.Time // since when all other conditions hold; zero if they do not
	postponed []string  // describes the moves that the last check did not wait for
}

// lacks returns the reason why a replica may move soon, or "" if none will. v was requested after the time
// asked, and meets all other conditions.
func (g *moveGate) lacks(v *clusterinfo.View, asked time.Time) string {
	if g.settled.IsZero() {
		g.settled = time.Now()
	}
	g.postponed = nil
	awaitsSearches := asked.Sub(g.settled) < min(searchWait, g.deadline.Sub(g.settled)/2)

	for _, n := range expectedNSQDs(v) {
		own := n.Replication()
		if own == nil {
			continue
		}
		move := own.Move
		if move != nil && move.To != "" {
			text := fmt.Sprintf("nsqd %s will move its replica to %s in about %v",
				n.Address, move.To, max(time.Second, move.In.Round(time.Second)))
			if move.In < max(imminentMove, time.Until(g.deadline)/2) {
				return text
			}
			g.postponed = append(g.postponed, text)
		}

		// An earlier search may have missed an nsqd that has just started.
		if searched := move != nil && asked.Add(-move.Age).After(g.settled); awaitsSearches && !searched {
			if _, better := betterReplica(v, n); better != nil {
				return fmt.Sprintf("nsqd %s may move its replica to %s", n.Address, better.Address)
			}
		}
	}
	return ""
}
