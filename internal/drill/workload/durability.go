package workload

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// ReadDurability returns the guarantee that each nsqd of e is configured for, by name. The guarantee of
// an nsqd that lacks one of the settings, such as an upstream nsqd, is unknown. An nsqd that does not
// respond is an error.
func ReadDurability(ctx context.Context, e env.Env) (map[string]history.Durability, error) {
	all := make(map[string]history.Durability)
	for _, n := range e.NSQDs() {
		d, err := durabilityOf(ctx, n)
		if err != nil {
			return nil, fmt.Errorf("read the settings of %s: %w", n.Name, err)
		}
		all[n.Name] = d
	}
	return all, nil
}

func durabilityOf(ctx context.Context, n env.Node) (history.Durability, error) {
	a := newAPI(n)
	defer a.close()
	var copies, required, syncEvery, memQueueSize int64
	for key, value := range map[string]*int64{
		"copies": &copies, "copies_required": &required, "sync_every": &syncEvery, "mem_queue_size": &memQueueSize,
	} {
		r, err := a.do(ctx, http.MethodGet, "/config/"+key, "")
		if err != nil || r.Status != http.StatusOK {
			return history.Durability{}, err
		}
		*value, err = strconv.ParseInt(strings.TrimSpace(string(r.Body)), 10, 64)
		if err != nil {
			return history.Durability{}, fmt.Errorf("/config/%s: %w", key, err)
		}
	}

	d := history.Durability{Known: true, Synced: syncEvery == 1, Replicated: copies > 1, ReplicaRequired: copies > 1 && required > 1}
	d.Written = d.Synced || d.Replicated || memQueueSize == 0
	return d, nil
}
