package overlay

import (
	"context"
	"slices"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
)

// The checkpoint alone does not describe a lost session. The log can have further mutations of the session between
// the checkpoint and the end of the session, and the local registry may apply all of them in one step. The Overlay
// therefore keeps each submitted mutation until every possible checkpoint includes it.

// maxSubmissions bounds the committed mutations that are kept for a local registry that makes no progress.
const maxSubmissions = 1 << 16

// A submission is a proposed registration, removal or FinishReplay.
type submission struct {
	serial   uint64 // of its session
	mutation *fsmpb.Mutation
	proposal *replica.Proposal
}

// includedIn reports whether the submission is committed, and view has applied it.
func (s submission) includedIn(view *fsm.View) bool {
	index := s.proposal.Index()
	return index != 0 && index <= view.Index()
}

// Submit proposes m, a mutation of one of this member's sessions, and does not block. Sessions must use it for their
// direct proposals, so that the Overlay can restore their effect.
func (o *Overlay) Submit(ctx context.Context, m *fsmpb.Mutation) *replica.Proposal {
	serial := restorableSerial(m)
	if serial == 0 {
		return o.member.Submit(ctx, m)
	}
	// The lock keeps restoreLost from running between the commit of m and its record.
	o.mu.Lock()
	defer o.mu.Unlock()
	p := o.member.Submit(ctx, m)
	o.submissions = append(o.submissions, submission{serial, m, p})
	return p
}

// restorableSerial returns the serial number of the session of m, or 0 if restore does not need m. The next PING
// corrects the activity and the state of a session, and a probe changes nothing.
func restorableSerial(m *fsmpb.Mutation) uint64 {
	switch k := m.GetKind().(type) {
	case *fsmpb.Mutation_Register:
		return k.Register.Session
	case *fsmpb.Mutation_Withdraw:
		return k.Withdraw.Session
	case *fsmpb.Mutation_FinishReplay:
		return k.FinishReplay.Session
	case *fsmpb.Mutation_Unregister:
		if k.Unregister.Topic != "" {
			return k.Unregister.Session
		}
	}
	return 0
}

// pruneSubmissions drops the submissions that restore no longer needs. The checkpoint must be nil or view. The caller
// holds o.mu.
func (o *Overlay) pruneSubmissions(view *fsm.View) {
	before := len(o.submissions)
	excess := before - maxSubmissions
	o.submissions = slices.DeleteFunc(o.submissions, func(s submission) bool {
		excess--
		switch index := s.proposal.Index(); {
		case index == 0: // a failed mutation is deferred, or its connection closes
			return s.proposal.Failed()
		case index <= view.Index():
			return true
		case excess >= 0:
			o.discarded = max(o.discarded, index)
			return true
		}
		return false
	})
	if len(o.submissions) < before {
		o.submittedNames = nameIndex{}
	}
	if len(o.submissions) == 0 {
		o.submissions = nil // release the memory of a burst
	}
}

// submissionsAfter returns the submissions that view lacks, in order and by the serial number of their session. The
// caller holds o.mu.
func (o *Overlay) submissionsAfter(view *fsm.View) map[uint64][]submission {
	bySession := make(map[uint64][]submission)
	for _, s := range o.submissions {
		if !s.includedIn(view) {
			bySession[s.serial] = append(bySession[s.serial], s)
		}
	}
	return bySession
}
