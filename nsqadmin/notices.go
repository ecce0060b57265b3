package nsqadmin

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"nsqraft/internal/clusterinfo"
	"nsqraft/internal/judge"
)

// noticesEvery is the interval at which silences are fetched from the nsqlookupds.
const noticesEvery = 5 * time.Second

// followNotices refreshes the cached silences until the server stops. Upstream nsqlookupds
// cannot store silences, so with them there are none.
func (s *Server) followNotices() {
	tick := time.NewTicker(noticesEvery)
	defer tick.Stop()
	for {
		s.askForNotices(s.stopping)
		select {
		case <-tick.C:
		case <-s.stopping.Done():
			return
		}
	}
}

func (s *Server) askForNotices(ctx context.Context) {
	if kept, err := s.client.Notices(ctx, *s.lookupds.Load()); err == nil {
		notices := judge.Notices(kept)
		s.notices.Store(&notices)
	}
}

// known returns the silences, keyed by problem ID.
func (s *Server) known() map[string]judge.Notice {
	if notices := s.notices.Load(); notices != nil {
		return *notices
	}
	return nil
}

// acknowledge silences the action's problems with a.notice, or removes their silences if
// a.notice is nil.
func (s *Server) acknowledge(ctx context.Context, a *action, _ *clusterinfo.View) []clusterinfo.Result {
	start := time.Now()
	lookupds := *s.lookupds.Load()
	var errs []error
	for _, id := range a.problems {
		if a.notice == nil {
			errs = append(errs, s.client.WithdrawNotice(ctx, lookupds, id))
			continue
		}
		text, err := json.Marshal(a.notice)
		if err == nil {
			err = s.client.Acknowledge(ctx, lookupds, id, text)
		}
		errs = append(errs, err)
	}
	s.askForNotices(ctx)
	return []clusterinfo.Result{{Address: "all", Kind: "nsqlookupd", Err: errors.Join(errs...), Took: time.Since(start)}}
}
