package backend

import (
	"context"
	"sync/atomic"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
)

// silenceRefreshInterval is the interval at which silences are fetched from the nsqlookupds.
const silenceRefreshInterval = 5 * time.Second

// silences caches the problem silences that the nsqlookupds store. It is safe for concurrent use.
type silences struct {
	client   *clusterinfo.Client
	lookupds func() []string
	notices  atomic.Pointer[map[string]health.Silence] // nil: never fetched
}

// run refreshes the cached silences until ctx ends. Upstream nsqlookupds
// cannot store silences, so with them there are none.
func (s *silences) run(ctx context.Context) {
	tick := time.NewTicker(silenceRefreshInterval)
	defer tick.Stop()
	for {
		s.fetch(ctx)
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// fetch refreshes the cache. On error, the cache keeps its content.
func (s *silences) fetch(ctx context.Context) {
	if kept, err := s.client.Notices(ctx, s.lookupds()); err == nil {
		notices := health.Silences(kept)
		s.notices.Store(&notices)
	}
}

// all returns the silences, keyed by problem ID.
func (s *silences) all() map[string]health.Silence {
	if notices := s.notices.Load(); notices != nil {
		return *notices
	}
	return nil
}
