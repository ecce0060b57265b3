package devcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/api/cluster"
)

// wipe simulates the loss of an nsqd's host: it kills p, deletes its data, and reports the
// failover. If p is nil, it uses the first running nsqd.
func (s *session) wipe(ctx context.Context, p *localcluster.Process) {
	for _, n := range s.cluster.NSQDs() {
		if p == nil && n.State() == localcluster.Running {
			p = n
		}
	}
	if p == nil || p.Role != localcluster.NSQD {
		s.report("only a running nsqd can be wiped")
		return
	}

	copies := s.replicaOf(ctx, p)
	begun := time.Now()
	if err := p.Kill(); err != nil {
		s.report("%v", err)
		return
	}
	if err := errors.Join(os.RemoveAll(p.Data), os.Mkdir(p.Data, 0o755)); err != nil { // a restart needs the directory
		s.report("%v", err)
		return
	}

	if len(s.cluster.NSQDs()) == 1 {
		s.report("wiped %s -> its messages are lost: a single nsqd has no replica", p.Name)
		return
	}
	if copies == nil { // each acknowledged message is still on the nsqd that was the replica at that time
		s.report("wiped %s -> its replica was down or catching up; its current and previous replicas deliver "+
			"its messages after a failover; r restarts the stopped nsqds", p.Name)
		return
	}

	took, err := s.pollUntil(ctx, begun, func() error {
		kept, err := s.replicationStatus(ctx, copies)
		if err != nil {
			return err
		}
		for _, k := range kept.Kept {
			if k.Owner == p.HTTP {
				return fmt.Errorf("failover to %s has not finished", copies.Name)
			}
		}
		return nil
	})
	if err != nil {
		s.report("wiped %s -> %v", p.Name, err)
		return
	}
	s.report("wiped %s -> %s now delivers its messages (%s); r restarts the wiped nsqd without data",
		p.Name, copies.Name, milliseconds(took))
}

// replicaOf returns the nsqd that holds a complete replica of p, or nil.
func (s *session) replicaOf(ctx context.Context, p *localcluster.Process) *localcluster.Process {
	status, err := s.replicationStatus(ctx, p)
	if err != nil || status.Own == nil || !status.Own.Complete {
		return nil
	}
	for _, n := range s.cluster.NSQDs() {
		if n.HTTP == status.Own.Keeper {
			return n
		}
	}
	return nil
}

func (s *session) replicationStatus(ctx context.Context, p *localcluster.Process) (*cluster.Copies, error) {
	a, err := s.cluster.Ask(ctx, p, "GET", "/copies")
	if err != nil {
		return nil, err
	}
	status := new(cluster.Copies)
	return status, json.Unmarshal(a.Body, status)
}
