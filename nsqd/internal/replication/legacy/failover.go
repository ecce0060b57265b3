package legacy

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/replication"
)

const (
	// pollInterval is the interval at which the registry is asked about a disconnected primary.
	// takenInterval applies once its copy was delivered.
	pollInterval  = time.Second
	takenInterval = 10 * time.Second
	// inheritTimeout is how long a leaving nsqd waits for the registry before it takes over the copy
	// of an absent primary.
	inheritTimeout = 15 * time.Second
	// convertTimeout is how long an upgraded primary waits for a conversion to begin.
	convertTimeout = 5 * time.Second
	// adoptionSize is the number of message bytes that are converted with one sync.
	adoptionSize = 8 << 20
)

var (
	errNoAssignment = errors.New("this replica's nsqlookupds have no record of the copy: " +
		"its primary may belong to another cluster, or may have only just sent it. " +
		"If the primary is permanently lost, run nsqctl nsqd failover with its address")
	errRegistered = errors.New("an nsqd is still registered at the primary's address. " +
		"If the primary is down, the registration expires within a minute; " +
		"if a different nsqd uses that address, run nsqctl nsqd failover with it")
)

// A verdict is what a Replica does with the copy of a disconnected primary.
type verdict int

const (
	wait verdict = iota
	discard
	convert
	failOver // record the failover, and then deliver
	deliver  // deliver without recording the failover, because the assignment is missing or names another nsqd
)

// facts are the registry's answers about one primary.
type facts struct {
	assigned cluster.Copy      // zero if there is no assignment
	record   replicaset.Status // its Epoch is 0 unless the primary has been upgraded
	other    bool              // assigned.Keeper is the address of another registered nsqd
	older    bool              // the nsqlookupds have no replication records
}

// decide applies the three rules in the package comment to the copy k, in their order, and changes nothing. The
// parameter due is true if the time for a failover has come. An error accompanies only the verdict wait, and explains
// why a due failover is blocked. Only the verdict discard drops messages; the others can at worst cause duplicates.
func decide(k cluster.Kept, f facts, due bool) (verdict, error) {
	a := f.assigned // a.NSQD is the primary's address, and a.Keeper is the replica's
	assigned := a.Keeper != ""
	registered := a.Owner == cluster.OwnerThere // the primary runs, in any version; false without an assignment

	// Rule 1. A recorded failover (a.Taken) suspends the rule, because the assigned replica has then given up its
	// copy by delivering the messages.
	if assigned && !a.Taken {
		superseded := registered && f.other // the primary has its messages, and another nsqd has a complete copy
		disabled := a.Keeper == a.NSQD      // a primary with --copies=1 assigns itself
		if superseded || disabled {
			return discard, nil
		}
	}

	// Rule 2 applies only to an upgraded primary.
	if upgraded := f.record.Epoch > 0; !upgraded {
		return decideFailover(f, due)
	}
	if k.HandedOver && !registered {
		// The primary has asked this nsqd to deliver the copy. A conversion would lose that request, because a
		// replication.Adoption does not carry it.
		if !assigned {
			// There is no assignment in which to record the failover first. f.record.Running is ignored, because
			// it is still true while the primary is leaving.
			return deliver, nil
		}
		if !f.record.Running {
			return decideFailover(f, due)
		}
	}
	if registered && !f.record.Running { // the primary was rolled back, and uses format 1 again
		return decideFailover(f, due)
	}
	// A running primary merges only copies in format 2. If the primary is down, its record decides about the
	// failover of the converted copy.
	return convert, nil
}

// decideFailover applies rule 3 in the package comment. Its parameters and results are described at the function decide.
func decideFailover(f facts, due bool) (verdict, error) {
	a := f.assigned
	// A primary is not expected to return once an nsqd with a new data directory has its address.
	if replaced := a.Owner == cluster.OwnerReplaced; !due && !replaced {
		return wait, nil
	}

	// Without an assignment, the primary may be working in another cluster. Only an operator can tell that it is lost.
	if a.Keeper == "" {
		if f.older {
			return wait, fmt.Errorf("%w, and %w", replication.ErrUnsupported, errNoAssignment)
		}
		return wait, errNoAssignment
	}
	// A running primary delivers its own messages, unless a failover is already recorded.
	if a.Owner == cluster.OwnerThere && !a.Taken {
		return wait, errRegistered
	}

	if f.other {
		// Only the assigned replica records the failover. This nsqd delivers too, because it may have messages
		// that the assigned replica lacks.
		return deliver, nil
	}
	// The assigned address is this nsqd's, or no other registered nsqd has it. In the second case, this nsqd may
	// have changed its address, so it records the failover under the assigned one. A wrong guess causes only duplicates.
	return failOver, nil
}

// run supervises the copies and the lists of taken messages until ctx is done.
func (r *Replica) run(ctx context.Context) {
	var takenAt time.Time // when the lists of taken messages were last checked; zero if a check is due at once
	salvageProblem := ""  // the last logged error of r.salvage, which is not repeated even after a success
	for ctx.Err() == nil {
		for _, k := range r.keeper.List() {
			if !k.Connected { // a connected primary delivers its own messages
				r.explain(k, r.supervise(ctx, k))
			}
		}

		// If a resend has omitted messages of the older copy, the primary may have lost them, so they are delivered.
		if err := r.salvage(); err != nil && err.Error() != salvageProblem {
			salvageProblem = err.Error()
			r.o.Log.Error("failed to deliver the messages that another nsqd did not send again", "err", err)
		}

		// r.keeper.Given returns the primaries for which there is a list of taken messages. This nsqd already
		// delivers those messages, so the lists are checked less often than the copies.
		if now := r.o.Now(); now.Sub(takenAt) >= takenInterval {
			takenAt = now
			for _, primary := range r.keeper.Given() {
				if err := r.superviseTaken(ctx, primary); err != nil {
					r.o.Log.Debug("failed to check a failover of an earlier version", "id", primary, "err", err)
					takenAt = time.Time{} // the next round tries again
				}
			}
		}

		select {
		case <-time.After(pollInterval):
		case <-r.wake:
		case <-ctx.Done():
		}
	}
}

// explain records why the failover of a copy is blocked, and logs the reason if it has changed.
func (r *Replica) explain(k cluster.Kept, err error) {
	problem := ""
	if err != nil && !errors.Is(err, copies.ErrConnected) && !errors.Is(err, context.Canceled) {
		problem = err.Error()
	}
	if r.keeper.Explain(k.ID, problem) && problem != "" {
		r.o.Log.Warn("automatic failover of another nsqd's messages is blocked", "primary", k.Owner, "reason", problem)
	}
}

func (r *Replica) ask(ctx context.Context, primary string) (f facts, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if f.record, err = r.o.Registry.Get(ctx, primary); err != nil && !errors.Is(err, replication.ErrUnsupported) {
		return f, err
	}
	f.older = err != nil
	f.assigned, err = r.o.assignment(ctx, primary)
	if keeper := f.assigned.Keeper; err != nil || keeper == "" || keeper == r.o.Self().HTTP {
		return f, err
	}
	nodes, err := r.o.Registry.Nodes(ctx)
	f.other = slices.ContainsFunc(nodes, func(n replicaset.Node) bool { return n.HTTP == f.assigned.Keeper && n.ID != r.o.ID })
	return f, err
}

// supervise deletes, converts or delivers the copy of a disconnected primary when that is due. The error explains
// why a failover is blocked.
func (r *Replica) supervise(ctx context.Context, k cluster.Kept) error {
	// A failover is due after a hand-over or the failover delay. It is also due if the copy is orphaned: this nsqd
	// is leaving, and may have the last copy of the messages. leavingSince is zero for any other copy.
	leavingSince := r.orphanedSince(k)
	orphaned := !leavingSince.IsZero()
	due := copies.Due(k, r.o.Now()) || orphaned

	f, err := r.ask(ctx, k.ID)
	if err != nil && !due { // the registry is unavailable, but no failover is waiting for it yet
		return nil
	}
	v := wait
	if err == nil {
		v, err = decide(k, f, due)
	}

	permitted := false // the registry's answers allow the delivery
	switch v {
	case discard:
		if err = r.keeper.ForgetListed(k); err == nil { // it fails if the primary has connected since k was listed
			r.o.Log.Info("deleting an obsolete copy of another nsqd's messages", "primary", k.Owner)
		}
		return err
	case convert:
		return r.convert(ctx, k)
	case failOver: // the registry can still refuse, for example if the primary has returned
		err = r.recordFailover(ctx, k.ID, f.assigned.Keeper, false)
		permitted = err == nil
	case deliver:
		permitted = true
	case wait: // err has the reason, if there is one
	}

	// After inheritTimeout, an orphaned copy is delivered without permission. The copy would otherwise leave with
	// this nsqd, and duplicates are better than a loss.
	if permitted || (orphaned && r.o.Now().Sub(leavingSince) > inheritTimeout) {
		_, err = r.deliver(k.ID)
	}
	return err
}

// recordFailover asks the registry to commit the failover to the replica with the given address.
// asked means that the primary is running and has requested it.
func (r *Replica) recordFailover(ctx context.Context, primary, replica string, asked bool) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return r.o.post(ctx, "/copies/take", url.Values{"id": {primary}, "keeper": {replica}, "asked": {strconv.FormatBool(asked)}})
}

// deliver moves the messages of a copy into this nsqd's queues, and returns their number.
func (r *Replica) deliver(primary string) (int, error) {
	k, _ := r.find(primary)
	messages, err := r.keeper.Take(primary, r.give)
	if err == nil {
		r.o.Log.Warn("failover complete: this nsqd now delivers the messages of another nsqd",
			"primary", k.Owner, "id", primary, "messages", messages)
	}
	return messages, err
}

// salvage delivers the messages of an older copy that its primary has neither sent again nor finished, and so may
// have lost.
func (r *Replica) salvage() error {
	messages, err := r.keeper.Salvage(r.give)
	if messages > 0 {
		r.o.Log.Warn("delivering messages that another nsqd neither sent again nor reported as finished; they may be duplicates",
			"messages", messages)
	}
	return err
}

func (r *Replica) give(queue string, messages []copies.Message) error {
	var batches []replication.Batch
	for _, m := range messages {
		batches = appendMessage(batches, queue, m)
	}
	return r.o.Queues.Import(batches)
}

// appendMessage appends a copy of m to the last batch, or to a new one.
func appendMessage(batches []replication.Batch, queue string, m copies.Message) []replication.Batch {
	n := len(batches) - 1
	sameKind := n >= 0 && batches[n].Queues[0] == queue && batches[n].Until == m.Until
	if !sameKind || len(batches[n].Frames) >= commandSize {
		batches = append(batches, replication.Batch{Queues: []string{queue}, Until: m.Until})
	}
	last := &batches[len(batches)-1]
	b := binary.BigEndian.AppendUint32(last.Frames, uint32(idOffset-4+idSize+len(m.Body)))
	b = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint64(b, uint64(m.Timestamp)), m.Attempts)
	last.Frames = append(append(b, m.ID[:]...), m.Body...)
	return batches
}

// convert moves a copy to format 2. The old files are deleted after the last part is synced, so a
// crash only repeats the conversion.
func (r *Replica) convert(ctx context.Context, k cluster.Kept) error {
	r.setConverting(k.ID)
	defer r.setConverting("")

	names, err := r.keeper.Queues(k.ID)
	if err != nil {
		return err
	}
	part := replication.Adoption{Primary: k.ID, Address: k.Owner, TakeoverAfter: k.TakeoverAfter, Queues: queuesNamed(names)}
	size := 0
	adopt := func() error {
		err := errors.Join(ctx.Err(), r.node.Replica.Adopt(part))
		part.Batches, size = nil, 0
		return err
	}

	err = r.keeper.Export(k.ID, func(queue string, m copies.Message) error {
		part.Batches = appendMessage(part.Batches, queue, m)
		size += idOffset + idSize + len(m.Body)
		if size < adoptionSize {
			return nil
		}
		return adopt()
	}, adopt)
	if err != nil {
		return fmt.Errorf("convert the copy from an earlier version: %w", err)
	}
	r.o.Log.Info("converted the copy of an upgraded nsqd's messages", "primary", k.Owner)
	return nil
}

// recordMissedFailover records this nsqd's finished failover of a primary if the assignment a does not show it. The
// registry can miss a failover that needs no permission, such as a manual one. An error means that the registry has
// neither accepted nor refused the request, so the next call repeats the request.
func (r *Replica) recordMissedFailover(ctx context.Context, primary string, a cluster.Copy) error {
	self := r.o.Self().HTTP
	reliedOn := a.Keeper == self && !a.Taken // the registry assumes that this nsqd has an undelivered copy
	if !reliedOn || r.recorded[primary] || r.Holds(primary) {
		return nil
	}
	if err := r.recordFailover(ctx, primary, self, false); !final(err) {
		return err
	}
	r.recorded[primary] = true // also after a refusal, which a repetition would not change
	return nil
}

// superviseTaken handles the list of messages that this nsqd took over from a primary. It converts the list once the
// primary is upgraded. It deletes the list once the primary is in sync, because the primary may request the list
// until then (command TAKEN).
func (r *Replica) superviseTaken(ctx context.Context, primary string) error {
	f, err := r.ask(ctx, primary)
	if err != nil {
		return err
	}
	if err := r.recordMissedFailover(ctx, primary, f.assigned); err != nil {
		return err
	}

	// The conversion turns the list into finishes in format 2. An upgraded primary drops the finished messages,
	// so this nsqd must first have replicated them to its own replica.
	if upgraded := f.record.Epoch > 0; !upgraded || !r.replicated() {
		return nil
	}
	list, err := r.keeper.Taken(primary)
	if err != nil {
		return err
	}
	// Adopt ends the primary's session, so an unchanged list is not converted again. Comparing lengths is enough,
	// because a missed change only causes duplicates. The length is 0 before the first conversion.
	if r.adopted[primary] != len(list) {
		err := r.node.Replica.Adopt(replication.Adoption{
			Primary: primary, Address: f.record.Primary.Address, TakeoverAfter: f.record.TakeoverAfter,
			Taken: parseTaken(list),
		})
		if err != nil {
			return err
		}
		r.adopted[primary] = len(list)
	}

	if f.record.State != replicaset.InSync { // the primary may still request the list
		return nil
	}
	delete(r.adopted, primary)
	delete(r.recorded, primary)
	return r.keeper.ForgetTaken(primary)
}
