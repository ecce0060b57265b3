package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/ctxtime"
)

// A handOverResult is what the replicas and the registry show after a leaving nsqd has exited.
type handOverResult struct {
	text  string // a clause that describes a success; empty after a failure
	err   error
	final bool // the daemons have nothing more to report
	left  int  // messages that remain in a copy
}

// confirmHandOver reports the result of the hand-over of n, which has exited with left messages at its
// last response. nsqctl cannot see its exit status, and the daemons may need a moment to record it.
func (p *program) confirmHandOver(ctx context.Context, n *clusterinfo.Node, left int64) error {
	for changed, remaining := time.Now(), 0; ; {
		v, err := p.view(ctx)
		r := handOverResult{err: fmt.Errorf("the result of the hand-over is unknown: %w", err)}
		if err == nil {
			r = handOverResultOf(v, n, left)
		}
		if r.left != remaining { // the replica is still importing
			changed = time.Now()
			remaining = r.left
		}
		if !r.final && time.Since(changed) < p.daemons.timeout && ctxtime.Sleep(ctx, 200*time.Millisecond) {
			continue
		}
		if r.err != nil {
			return &failure{exitFailed, r.err, "keep the disk of " + n.Address + "; nsqctl status shows where its messages are"}
		}
		p.console.note("%s", r.text)
		return nil
	}
}

func handOverResultOf(v *clusterinfo.View, n *clusterinfo.Node, left int64) handOverResult {
	c, _ := v.Cluster()
	var f *cluster.Copy
	if c != nil {
		if i := slices.IndexFunc(c.Taken, func(f cluster.Copy) bool { return n.Is(f.ID, f.NSQD) }); i >= 0 {
			f = &c.Taken[i]
		}
	}

	if f != nil && f.Imported && f.Completeness == "complete" {
		r := handOverResult{text: fmt.Sprintf("%s has taken over %s", f.Keeper, format.Count(f.Messages, "message")), final: true}
		heir := v.Responding(f.KeeperID, f.Keeper)
		if f.Messages > 0 && heir != nil {
			own := heir.Replication()
			replicated := own != nil && (own.Complete || f.Replicated)
			if !replicated {
				r.text += "; they have only this one copy"
			}
		}
		return r
	}

	for _, holder := range v.Nodes {
		if holder.Stale() || holder.Copies == nil {
			continue
		}
		for _, k := range holder.Copies.Kept {
			if n.Is(k.ID, k.Owner) && k.Messages > 0 {
				return handOverResult{left: k.Messages, err: fmt.Errorf("the hand-over did not finish: %s has not taken over %s",
					holder.Address, format.Count(k.Messages, "message"))}
			}
		}
	}

	switch listed := v.Node(n.Address); {
	case f != nil:
		return handOverResult{err: fmt.Errorf("the hand-over did not finish: %s has not confirmed that it has all messages", f.Keeper)}
	case c != nil && slices.ContainsFunc(c.Absent, func(a cluster.Absence) bool { return n.Is(a.ID, a.NSQD) }):
		return handOverResult{err: errors.New("the hand-over failed: no replica has taken over the remaining messages")}
	case left == 0 || (c != nil && (listed == nil || !listed.GoneSince.IsZero())):
		return handOverResult{text: "no messages were left to hand over", final: left == 0}
	}
	return handOverResult{err: errors.New("the result of the hand-over is unknown: the registry has not recorded it")}
}
