package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	// evictionInterval is the interval at which the hook polls nsqd and Kubernetes.
	evictionInterval = time.Second
	// stallTimeout ends a wait without progress. It covers an election, a primary's wait for its last
	// replica, and the 30 s for which CoreDNS caches the old address of a pod.
	stallTimeout = 40 * time.Second
	// shutdownMargin is the part of the grace period that is left to nsqd's shutdown, but at most half of it.
	shutdownMargin = 30 * time.Second
	// leastGrace is the shortest grace period of the chart with replication. It applies until Kubernetes responds.
	leastGrace = time.Minute
)

// An eviction delays the stop of a pod whose volume may not return. A disruption budget cannot do that,
// because an nsqd is ready before its messages are replicated.
type eviction struct {
	began     time.Time // the start of the grace period
	readSet   func(context.Context) (statefulSet, error)
	readState func(context.Context) (*podState, error)
	note      func(format string, args ...any)
}

// await returns nil once no message depends on the pod's volume, or the StatefulSet is deleted. If waiting
// cannot achieve that within the grace period, it returns an error that describes the unreplicated messages.
func (e eviction) await(ctx context.Context) error {
	grace := leastGrace
	progressed := time.Now()
	least := make(map[string]int64) // the fewest messages that each subject has had
	for {
		set, err := e.readSet(ctx)
		if set.deleted {
			return err
		}
		if err == nil {
			grace = set.grace
		}
		deadline := e.began.Add(grace - min(shutdownMargin, grace/2))

		risks := e.risks(ctx, deadline)
		if len(risks) == 0 {
			return nil
		}
		for _, r := range risks {
			fewest, known := least[r.subject]
			if !known && r.outlook != hopeless {
				e.note("waiting for replication: %s", r.text)
			}
			if !known || r.messages < fewest || r.outlook == advancing {
				least[r.subject] = r.messages
				progressed = time.Now()
			}
		}

		switch {
		case !slices.ContainsFunc(risks, func(r risk) bool { return r.outlook != hopeless }):
			return unreplicated("replication is not possible now", risks)
		case !time.Now().Before(deadline):
			return unreplicated(fmt.Sprintf("the grace period of %v is too short", grace), risks)
		case time.Since(progressed) >= stallTimeout:
			return unreplicated(fmt.Sprintf("replication made no progress for %v", stallTimeout), risks)
		case !ctxtime.Sleep(ctx, evictionInterval):
			return unreplicated("the wait was interrupted", risks)
		}
	}
}

// risks returns the current risks. A state that cannot be read is one.
func (e eviction) risks(ctx context.Context, deadline time.Time) []risk {
	state, err := e.readState(ctx)
	if err == nil {
		return state.risks(deadline)
	}

	unknown := risk{subject: "unknown", text: "the state of replication is unknown", outlook: uncertain}
	if notReached(err) {
		unknown.outlook = hopeless
	}
	return []risk{unknown.blockedBy(err.Error())}
}

func unreplicated(reason string, risks []risk) error {
	texts := make([]string, len(risks))
	for i, r := range risks {
		texts[i] = r.text
	}
	return &failure{exitFailed, fmt.Errorf("wait for replication: %s: %s", reason, strings.Join(texts, "; ")),
		"keep this pod's volume, and start the pod with it again"}
}
