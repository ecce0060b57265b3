package main

import (
	"context"
	"encoding/json"
	"slices"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

// loadHistory reads from the audit log when the paused topics and channels in v were paused, which a
// single View does not show. Call loadHistory before the health check examines v.
func (hc *healthChecker) loadHistory(ctx context.Context, v *clusterinfo.View) {
	ctx, cancel := context.WithTimeout(ctx, min(hc.daemons.limit(pollTimeout), hc.daemons.timeout))
	defer cancel()
	paused := func(t *clusterinfo.Topic) bool {
		return t.Paused || slices.ContainsFunc(t.Channels, func(c *clusterinfo.Channel) bool { return c.Paused })
	}
	if !slices.ContainsFunc(v.Topics, paused) {
		return
	}
	entries, _ := hc.daemons.client.Journal(ctx, hc.daemons.lookupds) // without an audit log, the times stay unknown
	var done []cluster.Event
	for _, entry := range entries {
		var e cluster.Event
		if json.Unmarshal(entry.Text, &e) == nil {
			done = append(done, e)
		}
	}
	hc.checker.PausedBy(done)
}
