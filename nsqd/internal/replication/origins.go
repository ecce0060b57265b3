package replication

import (
	"encoding/binary"
	"iter"

	"nsqraft/nsqd/internal/origin"
)

// The origin of a dead letter travels in its frame, so a holder stores, compacts and frees it with the
// message. In a Batch with Origins, each body is followed by an encoded origin, which may be empty, and one
// byte with its length.

// AppendWithOrigin appends the form that a frame has in a Batch with Origins.
func AppendWithOrigin(b, frame, encoded []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(frame)-4+len(encoded)+1))
	return append(append(append(b, frame[4:]...), encoded...), byte(len(encoded)))
}

// CutOrigin splits a body from a Batch with Origins into the message's body and its encoded origin.
func CutOrigin(b []byte) (body, encoded []byte) {
	end := len(b) - 1 - int(b[len(b)-1])
	return b[:end:end], b[end : len(b)-1]
}

// validOrigins reports whether CutOrigin accepts every body in well-formed frames.
func validOrigins(frames []byte) bool {
	for _, frame := range eachFrame(frames) {
		if len(frame)-frameHeader <= int(frame[len(frame)-1]) {
			return false
		}
	}
	return true
}

// sourceTopics yields the source topic of each dead letter in the batches.
func sourceTopics(batches []Batch) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, b := range batches {
			if !b.Origins {
				continue
			}
			for _, frame := range eachFrame(b.Frames) {
				_, encoded := CutOrigin(frame)
				if o := origin.Decode(encoded); o != nil && !yield(o.Topic) {
					return
				}
			}
		}
	}
}

// createSources creates the existing queues of the topics from which the dead letters in the batches came,
// even if they are empty, so that a redrive finds them on this nsqd. mu is held.
func (c *heldCopy) createSources(batches []Batch) error {
	topics := make(map[string]bool)
	for topic := range sourceTopics(batches) {
		topics[topic] = true
	}
	if len(topics) == 0 {
		return nil
	}
	return c.r.o.Queues.Create(c.store.ledger.queuesOf(topics))
}
