package workload

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/drill/history"
)

const (
	sampleInterval = 100 * time.Millisecond
	sampleTimeout  = time.Second
)

// sample records n's view of the cluster until Run ends. Requests do not overlap, so the
// samples are in response order.
func (w *Workload) sample(n *daemon) {
	every(w.run, sampleInterval, func() {
		s, ok := w.ask(n)
		if ok {
			w.rec.Sample(s)
		}
	})
}

// ask takes one sample, timestamped when the response arrives. ok is false if Run has ended.
// For upstream NSQ, a sample shows only whether the node responded.
func (w *Workload) ask(n *daemon) (s history.Sample, ok bool) {
	ctx, cancel := context.WithTimeout(w.run, w.limit(sampleTimeout))
	defer cancel()
	path := "/cluster"
	if w.opts.Stock {
		path = "/ping"
	}
	r, err := n.api.do(ctx, http.MethodGet, path, "")
	s = history.Sample{At: w.rec.Now(), Node: n.Name, Answered: err == nil && r.Status == http.StatusOK}
	if w.run.Err() != nil {
		return s, false
	}
	if !s.Answered || w.opts.Stock {
		return s, true
	}
	var status cluster.Status
	if json.Unmarshal(r.Body, &status) != nil {
		s.Answered = false
		return s, true
	}
	s.Role = status.Role
	s.Leader = status.Leader
	s.Term = status.Term
	s.Ready = status.Ready
	s.Committed = status.CommitIndex
	s.Applied = status.AppliedIndex
	s.Hash = status.RegistryHash
	return s, true
}
