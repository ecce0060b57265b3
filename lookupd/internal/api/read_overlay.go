package api

import (
	"context"
	"errors"
	"maps"
	"net/http"
	"strconv"
	"time"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/replica"
)

// maxUncommittedWait caps a blocking query while the overlay is in use. Uncommitted changes have
// no log index, so ?index= cannot show whether the client has missed one between two queries.
const maxUncommittedWait = time.Second

// readMerged is read for discovery requests. Unless q is consistent, the view includes the
// uncommitted changes of this member's nsqds.
func (s *Server) readMerged(ctx context.Context, q *query, watch watch) (*fsm.View, http.Header, error) {
	q.merged = !q.consistent
	return s.read(ctx, q, watch)
}

// servesOwnNSQDs reports whether q is answered although Readable returned err. A member that has never
// caught up still knows the nsqds that are connected to it, like an upstream nsqlookupd. Without any,
// it knows nothing, and an empty response would mislead its clients.
func (s *Server) servesOwnNSQDs(q *query, err error) bool {
	return q.merged && errors.Is(err, replica.ErrNeverReady) && s.sessions.Overlay() != nil && s.sessions.Len() > 0
}

// stateFor returns the current state for q. It does not wait for the cluster.
func (s *Server) stateFor(q *query) overlay.Merged {
	if o := s.sessions.Overlay(); o != nil && q.merged {
		return o.Merged()
	}
	view := s.reg.View()
	return overlay.Merged{View: view, Committed: view}
}

// overlayChanged returns a channel that is closed at the next change of the overlay.
func (s *Server) overlayChanged() <-chan struct{} {
	if o := s.sessions.Overlay(); o != nil {
		return o.Changed()
	}
	return nil
}

// A lagReporter is a registry that knows whether it is far behind a working leader. The method is
// optional, because replica.Registry is a released interface.
type lagReporter interface {
	Lagging() bool
}

var _ lagReporter = (*replica.Member)(nil)

// lagging reports whether the member is known to be far behind a working leader.
func (s *Server) lagging() bool {
	member, ok := s.reg.(lagReporter)
	return ok && member.Lagging()
}

// markUncommitted returns header with X-Nsq-Uncommitted if changes is not 0.
func markUncommitted(header http.Header, changes int) http.Header {
	if changes > 0 {
		header = maps.Clone(header)
		header.Set("X-Nsq-Uncommitted", strconv.Itoa(changes))
	}
	return header
}

// An overlayWatch follows the overlay for one blocking query.
type overlayWatch struct {
	started  bool
	revision uint64           // of the answer at the first call; 0 if the overlay did not affect it
	expired  <-chan time.Time // fires after maxUncommittedWait; nil until the overlay is in use
}

// changed reports whether the overlay may have changed the answer to q since the first call.
func (w *overlayWatch) changed(s *Server, state overlay.Merged, q *query, watch watch) bool {
	var revision uint64
	if state.Changes > 0 {
		if changed, _ := watch(s, state.View, q.topic); changed > state.Committed.Index() {
			revision = changed
		}
		if w.expired == nil {
			w.expired = time.After(maxUncommittedWait)
		}
	}
	if !w.started {
		w.started = true
		w.revision = revision
	}
	return revision != w.revision
}
