package queue

import (
	"nsqraft/internal/api/cluster"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/queue/internal/datapath"
)

// Registrations returns the topics and channels to register with the nsqlookupds.
func (b *Broker) Registrations() []lookup.Registration { return b.topics.registrations() }

// PolicyStore returns the receiver of the registry's queue policies.
func (b *Broker) PolicyStore() lookup.PolicyStore { return b.policies }

// State returns the state reported to the nsqlookupds: draining, failing, or "" if healthy.
func (b *Broker) State() string {
	switch {
	case b.Draining():
		return cluster.Draining
	case b.health.Failing(), b.DiskStall().Failing, b.disk.Full():
		return cluster.Failing
	}
	return ""
}

// stateReporter returns a function that notifies the nsqlookupds if State has changed since its
// previous call. Its calls must not overlap.
func (b *Broker) stateReporter() func() {
	reported := ""
	return func() {
		if state := b.State(); state != reported {
			reported = state
			b.env.lookupd.StateChanged()
		}
	}
}

// register reports the creation or deletion of a topic or channel to the nsqlookupds.
func (b *Broker) register(e datapath.Event) {
	if !e.Exists || !b.Draining() { // a draining nsqd must not be listed again
		b.env.lookupd.Notify(e.Topic, e.Channel, e.Exists)
	}
}
