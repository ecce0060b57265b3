package nsqd

import (
	"time"

	"nsqraft/internal/wire"
)

// drainTick is how often a drain looks whether it is over.
const drainTick = 50 * time.Millisecond

// Drain ends an nsqd softly. It deregisters its topics from the lookupds, which know it as
// draining from then on, and refuses new
// messages, topics and subscriptions; consumers that are connected go on until
// nothing is in flight and nothing waits for them. It returns when every message is on
// disk, whatever ends the process from then on, and does not wait for consumers; Drained
// is closed when they are done, or Options.DrainTimeout is over. What is left then,
// deferred messages and those of channels without consumers, Close keeps.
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

// flush puts on disk what is in memory only. Nobody publishes any more.
func (s *Server) flush() error { return together(s.sorted(), (*Topic).flush) }

// Draining says whether Drain was called.
func (s *Server) Draining() bool { return s.draining.Load() }

// Drained is closed when a drain is over.
func (s *Server) Drained() <-chan struct{} { return s.drained }

func (s *Server) awaitQuiet() {
	var over <-chan time.Time // never, with a time-out of 0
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

// quiet says whether no consumer has or waits for a message.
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

// placed says whether a keeper of copies has all that is left.
func (s *Server) placed() bool {
	_, complete := s.sender.Keeper()
	return complete || s.left() == 0
}

// active says whether a message is in flight, or will be when its consumers go on.
func (c *Channel) active() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flights.count > 0 || len(c.consumers) > 0 && !c.paused && (c.backlog.depth() > 0 || c.backlog.diskInUse)
}

// left returns how many messages somebody could miss, counted in each topic and channel.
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
