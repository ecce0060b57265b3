package replicaset

import (
	"slices"
	"time"
)

// A Kind names a transition.
type Kind string

// The transitions that a primary proposes.
const (
	Start   Kind = "start"   // a process takes charge of the record, and creates it if necessary
	Join    Kind = "join"    // Member begins to receive the stream
	Degrade Kind = "degrade" // the primary acknowledges messages without an in-sync replica
	Promote Kind = "promote" // Member is in sync, and supersedes the copies in Superseded
	Retire  Kind = "retire"  // the primary needs no replica, nor the copies in Superseded
	Stop    Kind = "stop"    // the primary exits gracefully
)

// The transitions that Member proposes as the holder of a copy.
const (
	Report   Kind = "report"    // it has a copy that the record does not list
	FailOver Kind = "fail_over" // it begins to deliver its copy
	Progress Kind = "progress"  // it has moved its copy into its own queues
	Release  Kind = "release"   // it has deleted its copy
	Missing  Kind = "missing"   // it is the replica, but its data directory lacks the copy
)

// A Proposal requests one transition. It is the body of nsqlookupd's POST /replication.
type Proposal struct {
	Kind    Kind   `json:"kind"`
	Primary Member `json:"primary"` // Address is used only by Start
	Epoch   uint64 `json:"epoch"`   // of the Config that the proposer decided on; 0 if there is none
	Member  Member `json:"member,omitzero"`

	// Set by the primary.
	Instance      string        `json:"instance,omitempty"`
	Backlog       int64         `json:"backlog,omitempty"`
	TakeoverAfter time.Duration `json:"takeover_after,omitempty"`
	Superseded    []Obsolete    `json:"superseded,omitempty"`
	// StoredEpoch and StoredHolders are what the primary's disk remembers. Start uses them to
	// repair a registry that was restored from a backup.
	StoredEpoch   uint64   `json:"stored_epoch,omitempty"`
	StoredHolders []Member `json:"stored_holders,omitempty"`

	// Failover is set for FailOver and Progress. Its By and At are ignored.
	Failover Failover `json:"failover,omitzero"`
	// Forced lets a failover proceed although the primary is running or has stopped gracefully.
	Forced bool `json:"forced,omitempty"`
}

// Facts are the registry's observations at the time of a proposal.
type Facts struct {
	Now       time.Time
	Instances []string // the responsive processes that are registered with the primary's ID
	Replaced  bool     // see Status.Replaced
}

// A Refusal is the reason why a proposal was rejected. Its value is the error code in nsqlookupd's
// response.
type Refusal string

// The errors of Apply.
const (
	ErrInvalid      Refusal = "INVALID_PROPOSAL"
	ErrConflict     Refusal = "EPOCH_CHANGED"
	ErrNoRecord     Refusal = "NO_RECORD"
	ErrUnregistered Refusal = "NOT_REGISTERED"
	ErrCloned       Refusal = "DUPLICATE_ID"
	ErrFenced       Refusal = "FENCED"
	ErrRunning      Refusal = "PRIMARY_RUNNING"
	ErrStopped      Refusal = "PRIMARY_STOPPED"
)

var explanations = map[Refusal]string{
	ErrInvalid:      "the proposal has an unknown kind, or a missing or oversized field",
	ErrConflict:     "the replication record has changed since it was read",
	ErrNoRecord:     "the registry has no replication record of this primary",
	ErrUnregistered: "this nsqd is not registered yet",
	ErrCloned:       "another registered nsqd has the same ID (copies.id); was a data path copied?",
	ErrFenced:       "another process or a failover has taken over the replication record",
	ErrRunning:      "the primary is still registered and delivers its own messages",
	ErrStopped:      "the primary has stopped gracefully and is expected to return",
}

func (r Refusal) Error() string { return explanations[r] }

// ParseRefusal returns the Refusal with the given error code.
func ParseRefusal(code string) (Refusal, bool) {
	_, ok := explanations[Refusal(code)]
	return Refusal(code), ok
}

// Apply returns the Config that follows c, or a Refusal. It does not modify c. A zero result
// without an error means that the record is to be removed.
func Apply(c Config, p Proposal, f Facts) (Config, error) {
	switch {
	case !p.valid():
		return c, ErrInvalid
	case p.Epoch != c.Epoch:
		return c, ErrConflict
	case c.Epoch == 0 && p.Kind != Start:
		return c, ErrNoRecord
	}
	next := c
	next.Obsolete = slices.Clone(c.Obsolete)
	next.Former = slices.DeleteFunc(slices.Clone(c.Former), func(m Former) bool { return f.Now.Sub(m.Since) > Retention })
	next.Changed = f.Now
	var err error
	switch p.Kind {
	case Start:
		err = next.start(p, f)
	case Join, Degrade, Promote, Retire, Stop:
		err = next.byPrimary(p)
	default:
		err = next.byHolder(p, f)
	}
	if err != nil {
		return c, err
	}
	next.Former = next.Former[max(0, len(next.Former)-MaxListed):]
	next.Obsolete = next.Obsolete[max(0, len(next.Obsolete)-MaxListed):]
	next.Epoch++

	// The record is removed once no primary replicates under it, and no nsqd has a copy left to deliver or delete.
	primaryGone := len(f.Instances) == 0 && (next.Stopped || next.State == FailedOver)
	ended := next.State == Single || (p.Kind == Release && primaryGone)
	if ended && len(next.Holders()) == 0 && len(next.Obsolete) == 0 {
		return Config{}, nil
	}
	return next, nil
}

func (c *Config) start(p Proposal, f Facts) error {
	switch {
	case !slices.Contains(f.Instances, p.Instance): // otherwise a failover could follow at once
		return ErrUnregistered
	case c.Instance != p.Instance && slices.Contains(f.Instances, c.Instance):
		return ErrCloned
	}
	if c.Epoch == 0 && p.StoredEpoch == 0 {
		c.Created = f.Now
	} else if c.Primary.Address != p.Primary.Address {
		c.Created = time.Time{}
	}
	c.Primary = p.Primary
	c.Instance = p.Instance
	c.Stopped = false
	c.Backlog = p.Backlog
	c.Started = f.Now
	c.TakeoverAfter = p.TakeoverAfter
	if p.StoredEpoch > c.Epoch {
		c.Epoch = p.StoredEpoch
		for _, m := range p.StoredHolders {
			c.keep(m)
		}
	}
	if c.State == FailedOver {
		c.State = Resuming
	}
	c.degrade()
	return nil
}

func (c *Config) byPrimary(p Proposal) error {
	if p.Instance != c.Instance || c.State == FailedOver {
		return ErrFenced
	}
	replica := c.Replica
	joining := c.Joining
	c.Backlog = p.Backlog
	switch p.Kind {
	case Join:
		c.remove(p.Member.ID)
		c.Joining = (Member{})
		if p.Member.ID == replica.ID {
			c.Replica = p.Member
		} else {
			c.Joining = p.Member
		}
		c.degrade()
	case Degrade:
		c.degrade()
	case Promote:
		c.remove(p.Member.ID)
		c.Replica = p.Member
		c.Joining = Member{}
		c.State = InSync
		c.Backlog = 0
	case Retire:
		c.Replica, c.Joining, c.State = Member{}, Member{}, Single
	case Stop:
		c.Stopped = true
	}
	c.keep(replica)
	c.keep(joining)
	if p.Kind == Promote || p.Kind == Retire {
		for _, o := range p.Superseded {
			if o.ID != c.Replica.ID {
				c.remove(o.ID)
				c.Obsolete = append(c.Obsolete, o)
			}
		}
	}
	return nil
}

func (c *Config) byHolder(p Proposal, f Facts) error {
	switch p.Kind {
	case Report:
		c.keep(p.Member)
	case FailOver:
		return c.failOver(p, f)
	case Progress:
		if o := &c.Failover; o.By.ID == p.Member.ID {
			o.Messages = p.Failover.Messages
			o.Imported = p.Failover.Imported
			o.Replicated = p.Failover.Replicated
			if p.Failover.Completeness == Incomplete { // the import has found damage
				o.Completeness = Incomplete
			}
		}
	case Release:
		c.remove(p.Member.ID)
	case Missing:
		if len(f.Instances) > 0 {
			return ErrRunning
		}
		// As a former replica, it keeps the record in use, which may be the only trace of the loss.
		c.remove(p.Member.ID)
		c.keep(p.Member)
	}
	return nil
}

// failOver lets every holder deliver, because each may have messages that the others lack. The
// record describes the failover to the replica, or to the first holder until the replica follows.
func (c *Config) failOver(p Proposal, f Facts) error {
	switch {
	case p.Forced:
	case len(f.Instances) > 0:
		return ErrRunning
	case c.Stopped && c.State != FailedOver && !f.Replaced:
		return ErrStopped
	}
	c.keep(p.Member)
	isReplica := p.Member.ID == c.Replica.ID
	if c.State == FailedOver && (!isReplica || c.Failover.By.ID == p.Member.ID) {
		return nil
	}
	completeness := p.Failover.Completeness
	switch {
	case p.Failover.HandedOver: // the primary has verified the copy
	case c.State == FailedOver: // the first holder's verdict reflects the earlier state
		completeness = Unknown
		if c.Failover.Completeness == Incomplete {
			completeness = Incomplete
		}
	case c.State != InSync:
		completeness = Incomplete
	case !isReplica:
		completeness = Unknown
	}
	c.State = FailedOver
	c.Failover = Failover{By: p.Member, At: f.Now, Completeness: completeness, HandedOver: p.Failover.HandedOver}
	return nil
}

func (c *Config) degrade() {
	if c.State != Resuming {
		c.State = Degraded
	}
}

// keep lists m as a former replica, unless it is nobody or already a holder.
func (c *Config) keep(m Member) {
	if m.ID != "" && !c.Holds(m.ID) {
		c.remove(m.ID)
		c.Former = append(c.Former, Former{m, c.Changed})
	}
}

// remove drops every mention of the nsqd's copy.
func (c *Config) remove(id string) {
	if c.Replica.ID == id {
		c.Replica = (Member{})
		if c.State == InSync {
			c.State = Degraded
		}
	}
	if c.Joining.ID == id {
		c.Joining = Member{}
	}
	c.Former = slices.DeleteFunc(c.Former, func(m Former) bool { return m.ID == id })
	c.Obsolete = slices.DeleteFunc(c.Obsolete, func(o Obsolete) bool { return o.ID == id })
}
