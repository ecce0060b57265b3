package compare

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"nsqraft/interop/internal/harness"
)

// outageHold is how long nsqraft may hold the messages of a new topic while the nsqlookupd is stopped.
const outageHold = 7 * time.Second

// A comparison runs sequences against upstream and nsqraft.
type comparison struct {
	check   check
	timeout time.Duration // for the check to pass after an operation
	drain   bool          // consume the remaining messages after the sequence
}

// A result is the outcome of a run.
type result struct {
	executed sequence // ends with the failed operation, if any
	failure  *failure // nil if the check held
	logs     string   // of the system that failed
	copies   bool     // nsqraft had a copied channel
}

// A run is one execution of a sequence.
type run struct {
	comparison
	result
	upstream, subject system
	topics            []string       // those used so far
	published         int            // the number of messages so far
	delay             time.Duration  // the longest so far
	want              state          // upstream's state after the last operation
	pausedCopies      map[queue]bool // paused in nsqraft while upstream had no such channel
	retaining         map[queue]bool // the topics that were created while the nsqlookupd was stopped
}

// run executes s on new processes, until the check fails.
func (c comparison) run(s sequence) result {
	r := &run{comparison: c, pausedCopies: make(map[queue]bool), retaining: make(map[queue]bool)}
	r.executed.Flags = s.Flags
	dir, err := os.MkdirTemp("", "compare")
	if err != nil {
		return result{failure: &failure{upstreamFailed, err.Error()}}
	}
	defer os.RemoveAll(dir)

	r.failure = r.execute(s, dir)
	if r.failure != nil && r.failure.symptom == upstreamFailed {
		r.logs = r.upstream.logs()
	} else if r.failure != nil {
		r.logs = r.subject.logs()
	}
	if err := errors.Join(r.upstream.close(), r.subject.close()); err != nil {
		r.failure = &failure{operationFailed, err.Error()}
	}
	return r.result
}

func (r *run) execute(s sequence, dir string) *failure {
	subjectBin, subjectFlags := cmp.Or(*binDir, harness.NSQRaftBin("")), slices.Concat(s.Flags, r.check.flags)
	if *harness.Against == "stock" {
		subjectBin, subjectFlags, r.subject.isUpstream = harness.UpstreamBin(""), s.Flags, true
	}
	r.upstream.isUpstream = true
	if err := r.upstream.start(harness.UpstreamBin(""), filepath.Join(dir, "upstream"), s.Flags); err != nil {
		return &failure{upstreamFailed, err.Error()}
	}
	if err := r.subject.start(subjectBin, filepath.Join(dir, "subject"), subjectFlags); err != nil {
		return &failure{operationFailed, err.Error()}
	}
	if f := r.settle(lookupd); f != nil {
		return f
	}
	if f := r.steps(s.Operations); f != nil || !r.drain {
		return f
	}
	return r.steps(r.drainOperations())
}

func (r *run) steps(operations []operation) *failure {
	for _, o := range operations {
		if f := r.step(o); f != nil {
			return f
		}
	}
	return nil
}

// drainOperations returns the operations that deliver all messages that are queued in upstream.
func (r *run) drainOperations() (operations []operation) {
	if !r.upstream.lookupdRuns() {
		operations = append(operations, operation{Verb: start, Queue: queue{Daemon: lookupd}, First: nsqdA})
	}
	for _, q := range sortedQueues(r.want.queues) {
		qs := r.want.queues[q]
		if qs.Paused && q.Channel == "" {
			operations = append(operations, operation{Verb: unpauseTopic, Queue: q})
		} else if qs.Paused {
			operations = append(operations, operation{Verb: unpauseChannel, Queue: q})
		}
		if qs.Depth+r.want.queues[q.topic()].Depth > 0 {
			q.Channel = cmp.Or(q.Channel, "rest")
			operations = append(operations, operation{Verb: subscribe, Queue: q, Count: allReady})
		}
	}
	return operations
}

// step applies an operation to both systems and compares them.
func (r *run) step(o operation) *failure {
	r.executed.Operations = append(r.executed.Operations, o)
	if o.Queue.Topic != "" && !slices.Contains(r.topics, o.Queue.Topic) {
		r.topics = append(r.topics, o.Queue.Topic)
	}
	r.delay = max(r.delay, o.Delay)

	bodies := r.bodies(o)
	want, err := r.upstream.apply(o, bodies)
	if err != nil {
		return &failure{upstreamFailed, err.Error()}
	}
	got, err := r.subject.apply(o, bodies)
	switch {
	case err != nil:
		return &failure{operationFailed, err.Error()}
	case got != want && r.check.sameResponses:
		return &failure{differentResponse, fmt.Sprintf("upstream %q, nsqraft %q", want, got)}
	case got != want && got == succeeded && o.Verb == pauseChannel:
		r.pausedCopies[o.Queue] = true
	}

	before := r.want
	if f := r.settle(o.Queue.Daemon); f != nil || r.check.name != equal.name {
		return f
	}
	if err := r.endRetentions(before); err != nil {
		return &failure{operationFailed, err.Error()}
	}
	return nil
}

// endRetentions empties the topics that nsqraft has created without its nsqlookupd, whenever they have no backlog.
// Their later channels would otherwise receive older messages. before is upstream's previous state.
func (r *run) endRetentions(before state) error {
	for q, qs := range r.want.queues {
		if _, existed := before.queues[q]; !existed {
			r.retaining[q] = q.Channel == "" && !ephemeral(q.Topic) && !r.subject.lookupdRuns()
		}
		if r.retaining[q] && qs.Depth == 0 {
			if err := r.subject.daemons[q.Daemon].mustPost(emptyTopic, q); err != nil {
				return err
			}
		}
	}
	return nil
}

// bodies returns the messages of an operation. Both systems finish or requeue the messages that
// upstream's consumer holds, although nsqraft's may hold more.
func (r *run) bodies(o operation) (bodies []string) {
	switch o.Verb {
	case pub, mpub, dpub, httpPub, httpMPub:
		for range max(1, o.Count) {
			r.published++
			bodies = append(bodies, fmt.Sprint("m", r.published))
		}
	case finish, requeue:
		bodies = r.upstream.consumers[o.Queue].firstHeld(o.Count)
	}
	return bodies
}

// settle waits until both systems have completed an operation on the named daemon and the check passes.
func (r *run) settle(name string) *failure {
	before := r.want
	var err error
	if r.want, err = r.upstream.settled(name, r.topics, r.delay == shortDelay); err != nil {
		return &failure{upstreamFailed, err.Error()}
	}
	if err := r.unpauseCopies(); err != nil {
		return &failure{operationFailed, err.Error()}
	}
	if f := r.awaitCheck(name, before); f != nil || r.want.sameNames(before) {
		return f
	}
	// nsqraft may pass the check before it has registered or copied a channel.
	if err := r.subject.synchronize(name); err != nil {
		return &failure{operationFailed, err.Error()}
	}
	return r.awaitCheck(name, before)
}

// unpauseCopies undoes each pause of a copied channel once upstream has created the channel.
func (r *run) unpauseCopies() error {
	for q := range r.pausedCopies {
		if _, exists := r.want.queues[q]; exists {
			delete(r.pausedCopies, q)
			if _, err := r.subject.daemons[q.Daemon].post(operation{Verb: unpauseChannel, Queue: q}, ""); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitCheck waits until nsqraft passes the check against upstream's settled state.
func (r *run) awaitCheck(name string, before state) (f *failure) {
	timeout := r.timeout
	if !r.subject.lookupdRuns() {
		timeout += outageHold
	}
	await(timeout, func() error {
		got, err := r.observeSubject(name)
		if err != nil {
			f = &failure{operationFailed, err.Error()}
			return nil // waiting does not undo an error
		}
		for _, qs := range got.queues {
			r.copies = r.copies || qs.Copied
		}
		f = r.check.verify(before, r.want, got)
		if f != nil {
			return f
		}
		return nil
	})
	return f
}

func (r *run) observeSubject(name string) (state, error) {
	if r.subject.isUpstream {
		return r.subject.settled(name, r.topics, r.want.delaysExpire)
	}
	return r.subject.observe(r.topics)
}
