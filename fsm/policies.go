package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// Queue policies are independent of the topics that exist. The proposer validates the whole set that
// results from a change (see internal/api/policy), and the registry only orders changes by revision.

// maxPolicySize is the maximum encoded size of a policy in bytes.
const maxPolicySize = 1 << 10

// Policies returns the queue policies, sorted by topic and then by channel.
func (v *View) Policies() []*fsmpb.Policy { return v.policies.GetPolicies() }

// PolicyRevision returns the index of the last change of the policies, or 0 if there was none.
func (v *View) PolicyRevision() uint64 { return v.policies.GetRevision() }

// PoliciesChanged returns the time of the last change in Unix nanoseconds, or 0 if there was none. It
// increases with every change, even if the clocks of the members disagree.
func (v *View) PoliciesChanged() int64 { return v.policies.GetChanged() }

// updatePolicies returns ResultStale if the current revision differs from u.Before.
func (r *Registry) updatePolicies(b *fsmpb.Batch, u *fsmpb.UpdatePolicies) Result {
	if r.policies.GetRevision() != u.GetBefore() {
		return ResultStale
	}
	all := slices.Clone(r.policies.GetPolicies())
	for _, p := range u.GetRemove() {
		if i, found := slices.BinarySearchFunc(all, p, comparePolicies); found {
			r.facts -= policyFact(all[i])
			all = slices.Delete(all, i, i+1)
		}
	}
	for _, p := range u.GetSet() {
		if i, found := slices.BinarySearchFunc(all, p, comparePolicies); found {
			r.facts -= policyFact(all[i])
			all[i] = p
		} else {
			all = slices.Insert(all, i, p)
		}
		r.facts += policyFact(p)
	}
	// The time must increase even if this proposer's clock is behind; see PoliciesChanged.
	changed := max(b.GetTime(), min(r.policies.GetChanged(), math.MaxInt64-1)+1)
	r.facts -= policyRevisionFact(r.policies)
	r.policies = &fsmpb.SnapshotPolicies{Revision: r.index, Changed: changed, Policies: all}
	r.facts += policyRevisionFact(r.policies)
	if u.GetAudit() != nil {
		r.record(u.Audit)
	}
	return ResultOK
}

// policyCommandSet returns the oldest command set that has all settings of the policies.
func policyCommandSet(policies []*fsmpb.Policy) uint32 {
	set := uint32(8)
	for _, p := range policies {
		switch { // the newest set comes first
		case p.GetLossLimit() == math.MaxUint32: // the stored form of 0 percent
			set = max(set, 11)
		case p.GetMaxIdle() != 0 || p.GetDelayLimit() != 0 || p.GetLossLimit() != 0:
			set = max(set, 10)
		}
	}
	return set
}

func comparePolicies(a, b *fsmpb.Policy) int {
	return cmp.Or(cmp.Compare(a.GetTopic(), b.GetTopic()), cmp.Compare(a.GetChannel(), b.GetChannel()))
}

func checkPolicyUpdate(u *fsmpb.UpdatePolicies) error {
	for _, p := range u.GetSet() {
		if err := checkPolicy(p); err != nil {
			return err
		}
	}
	if u.GetAudit() == nil {
		return nil
	}
	if len(u.Audit.Entry) == 0 {
		return errors.New("audit log entry has no text")
	}
	return checkNote(u.Audit.Id, u.Audit.Entry, MaxEntry)
}

func checkPolicy(p *fsmpb.Policy) error {
	switch size := proto.Size(p); {
	case size > maxPolicySize:
		return fmt.Errorf("policy has %d bytes, more than %d", size, maxPolicySize)
	case p.GetTopic() == "":
		return errors.New("policy has no topic")
	}
	return nil
}

func (r *restorer) addPolicies(rec *fsmpb.SnapshotPolicies) error {
	if rec == nil {
		return nil
	}
	if r.version < 7 || rec.Revision == 0 || rec.Revision > r.index {
		return fmt.Errorf("policy revision %d is invalid in a snapshot of version %d at index %d", rec.Revision, r.version, r.index)
	}
	for i, p := range rec.Policies {
		if err := checkPolicy(p); err != nil {
			return err
		}
		if i > 0 && comparePolicies(rec.Policies[i-1], p) >= 0 {
			return fmt.Errorf("policy of topic %q and channel %q is out of order", p.Topic, p.Channel)
		}
		r.facts += policyFact(p)
	}
	r.policies = rec
	r.facts += policyRevisionFact(rec)
	return nil
}
