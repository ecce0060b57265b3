package history

import "slices"

// reducePending returns t's writes without the PENDING commands that no consistent lookup can have
// observed. Each command without a deadline doubles the search.
//
// An nsqd that came and went in the overlay can only have created durable names. Its
// registrations become creations of unknown outcome. If the topic has no deletions, the
// earliest creation of each name suffices. Removing a durable channel changes no answer.
func (e *evidence) reducePending(t *topic) (reduced []*Op) {
	if ephemeral(t.name) || !slices.ContainsFunc(t.ops, func(op *Op) bool { return op.Pending }) {
		return t.ops
	}

	observed := e.observedProducers(t)
	deletions := slices.ContainsFunc(t.ops, func(op *Op) bool { return op.Kind == DeleteTopic || op.Kind == DeleteChannel })
	created := make(map[string]bool)
	create := func(op Op, kind Kind, channel string) {
		if deletions || !created[channel] {
			op.Kind = kind
			op.Channel = channel
			op.Pending = false
			created[channel] = true
			reduced = append(reduced, &op)
		}
	}

	for _, op := range t.ops {
		switch {
		case op.Pending && op.Kind == Unregister && op.Channel != "" && !ephemeral(op.Channel):
		case !op.Pending || observed[op.Producer]:
			reduced = append(reduced, op)
		case op.Kind == Register:
			create(*op, CreateTopic, "")
			if op.Channel != "" {
				create(*op, CreateChannel, op.Channel)
			}
		}
	}
	return reduced
}

// observedProducers returns the producers that a consistent lookup of t has listed, and
// those with a registration that reducePending must keep.
func (e *evidence) observedProducers(t *topic) map[string]bool {
	observed := make(map[string]bool)
	for _, l := range t.consistent {
		for _, producer := range l.Answer.Producers {
			observed[producer] = true
		}
	}
	for _, op := range t.ops {
		if op.Kind == Register && (!op.Pending || ephemeral(op.Channel) || e.appliedBy(t, op) < never) {
			observed[op.Producer] = true
		}
	}
	return observed
}
