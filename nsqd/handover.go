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

// An nsqd that leaves for good, or does without copies from now on, leaves none behind that nobody minds.

// inheritTimeout is how long an nsqd that hands over waits for the registry's word on those that are gone. An
// owner that is there has its connection again by then, or another keeper.
const inheritTimeout = 15 * time.Second

// orphans returns those whose copies here may be all that there is once this nsqd is gone: also an owner that was
// stopped in good order may lose its disk before it is back. One that is there says something every second: nobody closes
// the connection of a host that has lost its power.
func (s *Server) orphans(since time.Time) []cluster.Kept {
	return slices.DeleteFunc(s.keeper.List(), func(k cluster.Kept) bool { return k.Connected && k.Heard.After(since) })
}

// HandOver is a Drain for good: the keeper of copies has what is left in the end. That is also what others had
// that are gone, and whose copies are here. So mindCopies takes that over first, however short they are gone.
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

// inherit returns when no copies of those that are gone are here any more.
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

// withdraw tells the registry that this nsqd, which ran with --copies=2 before, has no keeper any more. Else
// that would have the copies for ever, or deliver one day what was finished long ago.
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
	if last.Taken || last.NSQD != self || last.Keeper == self { // of another address: they may be of the nsqd whose data path this was
		return nil
	}
	err := s.registry(http.MethodPost, "/copies/keep", url.Values{"id": {id}, "nsqd": {self}, "keeper": {self}}, new(cluster.Copy))
	if err == nil {
		s.log.Info("replication is disabled; the former replica will delete its copy of this nsqd's messages", "nsqd", last.Keeper)
	}
	return err
}
