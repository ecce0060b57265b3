package nsqd

import (
	"errors"
	"net/http"
	"net/url"
	"slices"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/nsqd/internal/lookup"
)

// This file ensures that an nsqd leaves no unattended copies behind when it is decommissioned or
// stops replicating.

// inheritTimeout is how long a hand-over waits for the registry to authorize the failover of absent
// primaries. By then, a running primary has reconnected or chosen another replica.
const inheritTimeout = 15 * time.Second

// orphans returns the primaries whose only surviving copy may be the one on this nsqd. That
// includes a primary that stopped gracefully, because it can lose its disk before it returns. It
// also includes a connected primary that has been silent since the given time: a live primary sends
// a command every second, but the connection of a powered-off host stays open.
func (s *Server) orphans(since time.Time) []cluster.Kept {
	return slices.DeleteFunc(s.keeper.List(), func(k cluster.Kept) bool { return k.Connected && k.Heard.After(since) })
}

// HandOver drains an nsqd that is being decommissioned, and passes the remaining messages to its
// replica. These include the copies that it stores for absent primaries: mindCopies first takes
// them over, regardless of the failover delay.
func (s *Server) HandOver() {
	if s.handOver.Swap(true) {
		return
	}
	if len(s.keeper.List()) == 0 && !s.keeper.Salvaging() {
		s.Drain()
		return
	}
	s.background.Go(func() {
		s.inherit()
		s.Drain()
	})
}

// placed reports whether a drain may end. During a hand-over, that requires the replica to have all
// remaining messages.
func (s *Server) placed() bool {
	if !s.handOver.Load() {
		return true
	}
	if s.sender != nil {
		if _, complete := s.sender.Keeper(); complete {
			return true
		}
	}
	return s.topics.unfinishedCount() == 0
}

// inherit waits until this nsqd has taken over or deleted the copies of all absent primaries. After
// inheritTimeout, it takes them over without the registry's authorization.
func (s *Server) inherit() {
	begun, end := time.Now(), time.After(inheritTimeout)
	for (len(s.orphans(begun)) > 0 || s.keeper.Salvaging()) && !s.Draining() {
		select {
		case <-time.After(drainTick):
		case <-s.stopping.Done():
			return
		case <-end:
			for _, k := range s.orphans(begun) {
				if _, err := s.takeUnasked(k.ID); err != nil {
					s.log.Error("failed to hand over the messages replicated from another nsqd; they remain on this disk", "owner", k.Owner, "err", err)
				}
			}
			if !s.keeper.Salvaging() || s.Health() != nil {
				return
			}
			end = time.After(inheritTimeout)
		}
	}
}

// withdraw tells the registry that this nsqd, which previously ran with --copies=2, no longer has a
// replica. Otherwise the former replica would keep its copy forever, or eventually deliver messages
// that were finished long ago.
func (s *Server) withdraw(id string) {
	if lost, err := s.lostPower(); lost || err != nil {
		s.log.Warn("messages may be missing here after a power failure, and the former replica still has them; to deliver them, run nsqctl nsqd takeover with this nsqd's address", "err", err)
		return
	}
	for {
		err := s.noteNoKeeper(id)
		if refused, ok := errors.AsType[*lookup.StatusError](err); err == nil || ok && refused.Status < http.StatusInternalServerError {
			break
		}
		select {
		case <-time.After(mindInterval):
		case <-s.stopping.Done():
			return
		}
	}
	if err := s.endRunning(); err != nil {
		s.log.Warn("failed to record that replication is disabled; after a reboot, the next start with --copies=2 can cause a failover and duplicate messages", "err", err)
	}
}

func (s *Server) noteNoKeeper(id string) error {
	var last cluster.Copy
	if err := s.registry(http.MethodGet, "/copies", url.Values{"id": {id}, "consistent": {"true"}}, &last); err != nil {
		return err
	}
	self := s.httpAddress()
	if last.Taken || last.NSQD != self || last.Keeper == self { // a record with another address may belong to the data directory's previous nsqd
		return nil
	}
	err := s.registry(http.MethodPost, "/copies/keep", url.Values{"id": {id}, "nsqd": {self}, "keeper": {self}}, new(cluster.Copy))
	if err == nil {
		s.log.Info("replication is disabled; the former replica will delete its copy of this nsqd's messages", "nsqd", last.Keeper)
	}
	return err
}
