package replication

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/idset"
)

// A Batch holds messages that are added to one or more queues together. A queue is a topic, or a
// channel written as "topic:channel".
type Batch struct {
	Queues []string
	Frames []byte // one or more messages in the format of the disk queue
	Until  int64  // deferral deadline, in Unix nanoseconds; 0 if not deferred

	Origins bool // the frames include the origins of dead letters; see AppendWithOrigin

	// Only in an Import to a RetainedChannel: the messages that each channel has received, and the channels that were
	// deleted after receiving some.
	Served  map[string]*idset.Set
	Deleted []string
}

// RetainedChannel names the queue with the first messages of a topic, which it retains for channels that do not exist
// yet. No durable channel can have this name. If version 0.12.0 creates the channel, it collects no backlog on disk.
const RetainedChannel = "retained#ephemeral"

var errCannotRetain = errors.New("the replica runs a version that cannot take over retained messages")

// ByQueue groups batches that name one queue each.
func ByQueue(batches []Batch) map[string][]Batch {
	groups := make(map[string][]Batch)
	for _, b := range batches {
		groups[b.Queues[0]] = append(groups[b.Queues[0]], b)
	}
	return groups
}

// QueueErrors has the error of each queue for which an operation failed. It is not empty.
type QueueErrors map[string]error

// Error returns the text of the first queue's error.
func (e QueueErrors) Error() string { return e.Unwrap().Error() }

// Unwrap returns the error of the first queue by name.
func (e QueueErrors) Unwrap() error { return e[slices.Min(slices.Collect(maps.Keys(e)))] }

// A Queue describes a durable topic or channel.
type Queue struct {
	Name   string
	Paused bool // on this nsqd; a pause that the registry holds needs no replication

	Retention bool // a topic retains its first messages; a channel may not have received all of them
}

// A Log receives the changes of an nsqd's durable queues. Only AwaitReplica and Save block, so the other
// methods may be called with the queues' locks held.
type Log interface {
	// AwaitReplica precedes Admit. It waits for a few seconds at most, while a required replica is replaced.
	AwaitReplica()
	// Admit returns ErrNoReplica, or an error that wraps ErrDiskFailed, if a publish to the topic must
	// be refused.
	Admit(topic string) error
	// Append is called before the messages are queued, and so before a consumer can finish them.
	// The batches belong to one topic, and are not retained. The caller must wait for the receipt
	// before it appends much more, because nothing else bounds the messages in transit.
	Append(batches []Batch) Receipt
	// Finish reports messages that left a queue, by their keys. It does not retain keys.
	Finish(queue string, keys []idset.Range)
	// Forward directly precedes the Finish of messages that were appended to the topic to, or to its
	// channels. No holder then receives their finishes before it has the appended messages.
	Forward(queue, to string)
	// Requeue reports the attempts and the deferral deadline of a message that was returned.
	Requeue(queue string, key uint64, attempts uint16, until int64)
	// Open reports that a queue exists, or that its pause has changed.
	Open(Queue)
	// Empty and Delete report that a queue's messages, or the queue itself, were removed.
	Empty(queue string)
	Delete(queue string)
	// Save makes an Empty or Delete durable, so that no holder restores the messages after a crash.
	Save()
}

// ErrNoReplica means that --copies-required=2 is set and no recorded replica is connected.
var ErrNoReplica = errors.New("no replica is available (--copies-required)")

// Queues gives replication access to an nsqd's durable topics and channels. Its methods may block,
// and may call the Log.
type Queues interface {
	// IDs returns the generator of the message IDs.
	IDs() IDs
	// Snapshot pins the unfinished messages of a queue, including those of every earlier Append. A
	// queue that does not exist is empty. With newestFirst, recent messages tend to come first.
	Snapshot(queue string, newestFirst bool) Cursor
	// Create creates the missing queues. A topic passes on no message until all its channels exist.
	Create([]Queue) error
	// Restore durably queues this nsqd's own messages again, with their IDs. Import does so with
	// another nsqd's messages, and assigns new IDs. Each batch names one queue. An error concerns all
	// queues, unless it is a QueueErrors. Such a queue has none of the messages, except after a failed fsync.
	// Only Import creates missing queues, so that Restore cannot undo a concurrent deletion.
	Restore([]Batch) error
	Import([]Batch) error
	// Awaited reports whether a queue is empty and has consumers for its next messages.
	Awaited(queue string) bool
	// Reclaim frees the disk space of a queue's finished messages as far as possible.
	Reclaim(queue string)
	// EndRetentions deletes every RetainedChannel soon, because the replica cannot hold it. It does not block.
	EndRetentions(reason error)
	// Discard drops the messages with these keys, because they were finished elsewhere. Messages in flight
	// stay. It takes ownership of keys.
	Discard(queue string, keys *idset.Set)
	// Suppress is the part of Discard that reads no messages. It prevents their delivery, but they may still
	// count towards the depth.
	Suppress(queue string, keys *idset.Set)
	// Distrust makes the queued messages with these keys count as damaged if their checksums are missing,
	// because a holder has them or has finished them. A Snapshot must follow. It takes ownership of keys.
	Distrust(queue string, keys *idset.Set)
	// Resume starts delivery, which a Primary holds back at first. Hold stops it again.
	Resume()
	Hold()
	// AwaitTransfers waits until no message is passing from one queue to another. The nsqd must be exiting, so
	// that no transfer begins afterwards.
	AwaitTransfers()
	// Quiesce stops deliveries and transfers between queues until EndQuiescence. It does not wait, and is called
	// until it reports that the last transfer has ended.
	Quiesce() bool
	EndQuiescence()
	// DeliverUntil also stops delivery from the deadline on, until it is called with a later one.
	DeliverUntil(deadline time.Time)
	// Consumed reports whether a consumer has sent a command since the last call.
	Consumed() bool
	// Unfinished returns the number of unfinished messages, counted per channel.
	Unfinished() int
	// Size estimates the bytes of a copy of the unfinished messages: if the channels of each topic
	// share all bodies, and if they share none.
	Size() (shared, separate int64)
	// Published reports whether a client has tried to publish since the last call.
	Published() bool
	// Health returns an error while the nsqd cannot store messages safely. It ignores Options.Stall.
	Health() error
	// SetFailure makes Health return err, until it is called with nil.
	SetFailure(err error)
}

// IDs controls the numbers (idset.Number) of an nsqd's message IDs, which increase with each message and with the
// clock. Its methods do not block.
type IDs interface {
	// Peek returns the highest number that is reserved, or the number of the time now if that is higher.
	Peek(now time.Time) uint64
	// SkipTo reserves all numbers up to and including number.
	SkipTo(number uint64)
	// FollowClockUntil keeps the numbers from advancing with the clock beyond limit. The zero time removes the limit.
	FollowClockUntil(limit time.Time)
}

// A Cursor reads a snapshot. It may return a message twice, and skips damaged ones.
type Cursor interface {
	// Next returns some messages, or io.EOF. They are valid until the next call.
	Next() ([]Batch, error)
	Close()
}

// A Registry is the nsqlookupd cluster. Its methods return ErrUnsupported if the nsqlookupds have
// no replication records, and Propose returns a replicaset.Refusal if it was rejected.
type Registry interface {
	// Nodes may be stale, and needs no quorum.
	Nodes(context.Context) ([]replicaset.Node, error)
	// Get is linearizable.
	Get(ctx context.Context, primary string) (replicaset.Status, error)
	Propose(context.Context, replicaset.Proposal) (replicaset.Config, error)
}

// ErrUnsupported means that the nsqlookupds cannot record replicas.
var ErrUnsupported = errors.New("upstream nsqlookupds do not support replication")

// A Network connects a primary to other nsqds.
type Network interface {
	// Connect does not block. It dials l.Address, and then advances l until it has ended.
	Connect(l *Link)
	// Loads returns the result of each nsqd's Replica.Load, or math.MaxInt if it has not responded. It
	// returns soon after a suitable nsqd has responded. urgent means that publishes wait for the result.
	Loads(ctx context.Context, probes []Probe, urgent bool) []int
}

// A Probe asks a candidate for the replica for its load.
type Probe struct {
	Address   string // TCP
	Bytes     int64  // the size of the copy
	Preferred bool   // no other candidate is better
}
