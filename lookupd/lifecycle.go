package lookupd

import (
	"context"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/lookupd/replica"
)

// lifeCycleCommandSet is the command set that introduced the life cycle of names.
var lifeCycleCommandSet = fsm.CommandSetOf(fsm.EnableLifeCycle())

// submit is reg.Submit for the mutation of a command or request. It first enables the life cycle of
// names, if m needs that and all members support it.
func submit(ctx context.Context, reg replica.Registry, m *fsmpb.Mutation) *replica.Proposal {
	if reg.View().NeedsLifeCycle(m) && reg.CommandSet() >= lifeCycleCommandSet {
		reg.Submit(ctx, fsm.EnableLifeCycle())
	}
	return reg.Submit(ctx, m)
}
