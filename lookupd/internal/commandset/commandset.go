// Package commandset names the command sets that introduced the registry's features; see
// fsm.CommandSet. During a rolling upgrade, a feature is available once replica.Registry.CommandSet has
// reached its value.
//
// The fallbacks for older members can be removed together with the support for these versions:
//
//	SharedAddresses, AuditLog  0.1.0
//	Replication, Policies      0.4.0 and earlier
//	LifeCycle, MaxIdle         0.5.0 and earlier
//	Abandonment, Exits         0.6.0 and earlier
package commandset

import (
	"context"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/internal/replica"
)

// The command set of each feature.
var (
	// SharedAddresses lets several sessions have one address, and lets an nsqd's commands and exit
	// affect its sessions on other members.
	SharedAddresses = fsm.CommandSetOf(fsm.Withdraw(0, "", ""))
	// AuditLog introduced the audit log and silences.
	AuditLog = fsm.CommandSetOf(fsm.Record("", nil))
	// Replication introduced replication records and incidents.
	Replication = fsm.CommandSetOf(fsm.SetReplicaSet("", 0, nil))
	// Policies introduced queue policies.
	Policies = fsm.CommandSetOf(fsm.UpdatePolicies(nil))
	// LifeCycle introduced the life cycle of names.
	LifeCycle = fsm.CommandSetOf(fsm.EnableLifeCycle())
	// MaxIdle introduced the expiry of idle channels, and the health limits of policies.
	MaxIdle = fsm.CommandSetOf(fsm.StartIdleCheck(0, 0, nil))
	// Abandonment restricted the expiry of channels to those that an nsqd has deleted.
	Abandonment = fsm.CommandSetOf(fsm.EnableAbandonment())
	// Exits introduced the record of the nsqds that have sent BYE.
	Exits = fsm.CommandSetOf(fsm.RecordExit(""))
)

// EnableLifeCycle returns the mutation that enables the newest life cycle of names in the given command
// set, which must be at least LifeCycle.
func EnableLifeCycle(set uint32) *fsmpb.Mutation {
	if set >= Abandonment {
		return fsm.EnableAbandonment()
	}
	return fsm.EnableLifeCycle()
}

// Prepare enables the life cycle of names, if m needs that and all members support it. The caller
// submits m next.
func Prepare(ctx context.Context, reg replica.Registry, m *fsmpb.Mutation) {
	if reg.View().NeedsLifeCycle(m) && reg.CommandSet() >= LifeCycle {
		reg.Submit(ctx, EnableLifeCycle(reg.CommandSet()))
	}
}

// Submit calls Prepare and then reg.Submit.
func Submit(ctx context.Context, reg replica.Registry, m *fsmpb.Mutation) *replica.Proposal {
	Prepare(ctx, reg, m)
	return reg.Submit(ctx, m)
}
