package nsqd

import (
	"time"

	"nsqraft/internal/wire"
)

// drainTick is the interval at which a drain checks whether it is complete.
const drainTick = 50 * time.Millisecond

// Drain prepares a graceful shutdown. It unregisters all topics from the nsqlookupds, which then
// list this nsqd as draining, and rejects new messages, topics and subscriptions. Connected
// consumers continue until no message is in flight or queued for them.
//
// Drain returns when every message is on disk, so that killing the process loses nothing. It does
// not wait for consumers: Drained is closed when they are done or Options.DrainTimeout expires.
// Close preserves the remaining messages, such as deferred ones and those in channels without
// consumers.
func (s *Server) Drain() {
	if s.draining.Swap(true) {
		return
	}
	s.log.Info("draining")
	if err := s.flush(); err != nil {
		s.log.Error("failed to write in-memory messages to disk; the drain continues with those messages only in memory", "err", err)
	}
	s.links.Reconnect()
	s.background.Go(s.awaitQuiet)
}

// flush writes all memory-only messages to disk. New publishes must already be rejected.
func (s *Server) flush() error { return together(s.sorted(), (*Topic).flush) }

// Draining reports whether Drain was called.
func (s *Server) Draining() bool { return s.draining.Load() }

// Drained returns a channel that is closed when a drain has completed or timed out.
func (s *Server) Drained() <-chan struct{} { return s.drained }

func (s *Server) awaitQuiet() {
	var over <-chan time.Time // nil, and so never ready, without a timeout
	if s.opts.DrainTimeout > 0 {
		over = time.After(s.opts.DrainTimeout)
	}
	tick := time.NewTicker(drainTick)
	defer tick.Stop()
	for !s.quiet() || s.handOver.Load() && !s.placed() {
		select {
		case <-tick.C:
		case <-over:
			s.log.Warn("drain timed out; the remaining messages stay on disk", "timeout", s.opts.DrainTimeout)
			close(s.drained)
			return
		case <-s.stopping.Done():
			return
		}
	}
	s.log.Info("drained")
	close(s.drained)
}

// quiet reports whether no message is in flight or queued for a connected consumer.
func (s *Server) quiet() bool {
	for _, t := range s.sorted() {
		for _, c := range t.sorted() {
			if c.active() {
				return false
			}
		}
	}
	return true
}

// placed reports whether the replica has all remaining messages, or none remain.
func (s *Server) placed() bool {
	if s.sender != nil {
		if _, complete := s.sender.Keeper(); complete {
			return true
		}
	}
	return s.left() == 0
}

// active reports whether a message is in flight, or is queued and can be delivered to a connected
// consumer.
func (c *Channel) active() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flights.count > 0 || len(c.consumers) > 0 && !c.paused && (c.backlog.depth() > 0 || c.backlog.diskInUse)
}

// left returns the number of unfinished messages, summed over all durable topics and channels.
func (s *Server) left() (messages int) {
	for _, t := range s.Stats(StatsFilter{}).Topics {
		if !wire.Ephemeral(t.Name) {
			messages += int(t.Depth)
		}
		for _, c := range t.Channels {
			if !wire.Ephemeral(c.Name) {
				messages += int(c.Depth) + c.InFlightCount + c.DeferredCount
			}
		}
	}
	return messages
}
