//go:build invariants

package simulation

import (
	"fmt"
	"time"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/ctxtime"
)

// tailsDeadLetters reports whether the dead-letter topic has only ephemeral channels until the end.
func (c config) tailsDeadLetters() bool {
	return c.Backlog && !c.DeadLetterLimit && (c.MaxAttempts || c.MaxAge)
}

// tailDeadLetters repeats "nsq_tail -n 1" on the dead-letter topic. The ledger ignores its finishes, so a
// dead letter that it removes counts as lost.
func (w *world) tailDeadLetters(p *process) {
	for ctxtime.Sleep(p.alive, 3*time.Second) && w.backlog.Err() == nil {
		if !p.knowsPolicy(ordersA) {
			continue
		}
		conn, err := w.connect(p)
		if err != nil {
			continue
		}
		conn.SetDeadline(time.Now().Add(time.Second))
		fmt.Fprintf(conn, "SUB %s tail#ephemeral\nRDY 1\n", w.deadLetters().topic)
		for kind, frame, err := conn.next(); err == nil; kind, frame, err = conn.next() {
			if kind == frameMessage {
				fmt.Fprintf(conn, "FIN %s\n", frame[10:26])
				break
			}
		}
		conn.Close()
	}
}

// knowsPolicy reports whether the process has received the policy of a channel.
func (p *process) knowsPolicy(of channel) bool {
	for _, t := range p.server.Stats(stats.Filter{Topic: of.topic, Channel: of.name}).Topics {
		for _, c := range t.Channels {
			if c.Policy != nil && c.Policy.Applied != nil {
				return true
			}
		}
	}
	return false
}
