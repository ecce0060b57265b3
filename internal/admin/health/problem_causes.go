package health

import (
	"cmp"
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/progress"
)

// mergeProblems reports one problem for one cause. The others become part of its evidence, and it takes
// their severity if that is worse.
func (e *evaluation) mergeProblems() {
	all := e.verdict.Problems
	open := make(map[string]*Problem, len(all)) // by ID
	for i := range all {
		if p := &all[i]; p.Severity != Note {
			open[p.ID()] = p
		}
	}

	// The silence of a missing or excluded nsqd must not hide what happens to the others.
	var missing, exclusions []*Problem
	unsilenced, _ := e.verdict.Aside(e.checker.silences)
	for _, p := range unsilenced {
		unavailable := p.Kind == KindNSQDSilent || p.Kind == KindNSQDGone || p.Kind == KindDiskHung
		if unavailable && p.Severity != Note && e.mainProblem(&p, open, nil, nil) == nil {
			missing = append(missing, open[p.ID()])
		}
		if p.Kind == KindReplicaRefused && p.Severity != Note {
			exclusions = append(exclusions, open[p.ID()])
		}
	}

	merged := make(map[string]bool)
	stopsOthers := make(map[*Problem]bool) // a missing nsqd without which another one refuses publishes
	for i := range all {
		p := &all[i]
		if p.Severity == Note {
			continue
		}
		if main := e.mainProblem(p, open, missing, exclusions); main != nil {
			main.include(p)
			merged[p.ID()] = true
			if p.reason == progress.NotReplicated && p.NSQD != main.NSQD && slices.Contains(missing, main) {
				stopsOthers[main] = true
			}
		}
	}
	for p := range stopsOthers {
		p.Why += " " + progress.ReplicaRemedies
	}
	e.verdict.Problems = slices.DeleteFunc(all, func(p Problem) bool { return merged[p.ID()] })
}

// mainProblem returns the problem that p is part of, or nil. The result is not part of another problem.
func (e *evaluation) mainProblem(p *Problem, open map[string]*Problem, missing, exclusions []*Problem) *Problem {
	sameSubject := func(kind Kind) *Problem {
		return open[(&Problem{Kind: kind, Topic: p.Topic, Channel: p.Channel, NSQD: p.NSQD}).ID()]
	}

	switch {
	case followsFromHungDisk(p) && sameSubject(KindDiskHung) != nil:
		return sameSubject(KindDiskHung)
	case p.Kind == KindNSQDSilent:
		return sameSubject(KindNSQDGone)
	case p.Kind == KindCopiesLeft && sameSubject(KindNSQDSilent) != nil:
		return cmp.Or(sameSubject(KindNSQDGone), sameSubject(KindNSQDSilent))
	case (p.Kind == KindNoCopies || p.reason == progress.NotReplicated) && e.unformed(): // a replica requires a cluster
		return open[(&Problem{Kind: KindNoLeader}).ID()]
	case p.Kind == KindNoCopies, p.reason == progress.NotReplicated, p.Kind == KindOneCopy && sameSubject(KindNoCopies) != nil:
		n := e.view.Node(p.NSQD)
		return cmp.Or(e.excludedReplica(n, exclusions), e.missingReplica(n, missing))
	case p.Kind == KindNSQDIll, p.reason == progress.WriteFailed:
		if disk := sameSubject(KindLittleDisk); disk != nil && disk.Severity == Down {
			return disk
		}
		if p.Kind != KindNSQDIll {
			return sameSubject(KindNSQDIll)
		}
	case p.Kind == KindNoConsumer:
		return sameSubject(KindQueueFull)
	}
	return nil
}

// missingReplica returns the problem among missing that explains why n has no replica in sync, or nil.
func (e *evaluation) missingReplica(n *clusterinfo.Node, missing []*Problem) *Problem {
	own := n.Replication()
	for _, p := range missing {
		if own != nil && own.Keeper == p.NSQD {
			return p
		}
	}
	usable := func(n *clusterinfo.Node) bool { return responds(n) && !diskHangs(n) }
	if len(missing) > 0 && e.countNSQDs(usable) == 1 {
		return missing[0]
	}
	return nil
}

// include adds part to the evidence of p.
func (p *Problem) include(part *Problem) {
	p.Why = strings.TrimSpace(p.Why + " " + part.What + " " + part.Why)
	if part.Severity.Rank() > p.Severity.Rank() {
		p.Severity = part.Severity
	}
	if part.Kind == KindCopiesLeft && p.Kind == KindNSQDSilent { // a failover makes the messages available
		p.Do = part.Do
		p.Command = part.Command
		p.Size = part.Size
	}
	if part.Kind == KindDiskFailed {
		p.Command = part.Command
		p.Size = part.Size
	}
}
