package load

import "time"

const (
	// initialBytes is the size limit of the first batch. It fits into a socket's send buffer.
	initialBytes = 32 << 10

	// maxBytes is the largest size limit. It is well below the default --max-body-size of 5 MiB.
	maxBytes = 512 << 10

	// MaxRecords is the largest number of records in a batch. It bounds the records whose outcome
	// is unknown after a failure.
	MaxRecords = 1000

	// slowBatch is the duration of a publish above which batches do not grow beyond initialBytes.
	// On a slow network, a large batch would exceed go-nsq's write timeout of one second.
	slowBatch = 250 * time.Millisecond
)

// A Refusal states whether nsqd refused a batch for a reason that a smaller batch can avoid. nsqd
// has stored no record of a batch that is Full, TooLarge or Unbatched.
type Refusal int

const (
	Other     Refusal = iota // any other failure
	Full                     // a queue has no space for the batch now
	TooLarge                 // nsqd will never accept the batch, or one of its records
	Unbatched                // the batch was not sent, because this nsqd should receive single records now
)

// A Batcher chooses the size of batches. nsqd does not announce its limits, so the size is halved
// after a refusal, and grows again while batches are acknowledged.
type Batcher struct {
	classify func(error) Refusal
	limit    int // of the next batch, in bytes
	ceiling  int // of limit; a TooLarge refusal lowers it permanently
}

// NewBatcher returns a Batcher that interprets the errors of publishes with classify.
func NewBatcher(classify func(error) Refusal) *Batcher {
	return &Batcher{classify: classify, limit: initialBytes, ceiling: maxBytes}
}

// Send publishes one batch from the start of records, which must not be empty, and returns the
// number of records in it. While publish returns a refusal other than Other, Send tries a smaller
// batch. Send returns such a refusal only if it applies to the first record alone.
func (b *Batcher) Send(records []Record, publish func(batch []Record) error) (int, error) {
	records = records[:min(len(records), MaxRecords)]
	for {
		batch := b.fitting(records)
		begun := time.Now()
		err := publish(batch)
		if err == nil {
			b.adapt(time.Since(begun), len(batch) < len(records))
			return len(batch), nil
		}

		refusal := b.classify(err)
		if refusal == Other || len(batch) == 1 {
			return 0, err
		}
		if refusal == Unbatched { // the limit stays valid for other nsqds
			records = records[:1]
			continue
		}
		b.limit = Size(batch) / 2
		if refusal == TooLarge {
			b.ceiling = b.limit
		}
	}
}

// fitting returns the longest prefix of records within the limit, but at least one record.
func (b *Batcher) fitting(records []Record) []Record {
	size := Size(records[:1])
	for i := 1; i < len(records); i++ {
		size += sizeField + len(records[i].Body)
		if size > b.limit {
			return records[:i]
		}
	}
	return records
}

// adapt changes the limit after an acknowledged batch. limited states that the limit left records out.
func (b *Batcher) adapt(took time.Duration, limited bool) {
	switch {
	case took > slowBatch && b.limit >= initialBytes:
		b.limit = max(b.limit/2, initialBytes)
	case limited:
		b.limit = min(b.limit+b.limit/4, b.ceiling)
	}
}

// sizeField is the length of the count and of each size in the body of an MPUB, in bytes.
const sizeField = 4

// Size returns the size of batch as the body of an MPUB, in bytes.
func Size(batch []Record) int {
	size := sizeField
	for _, r := range batch {
		size += sizeField + len(r.Body)
	}
	return size
}

// Bodies returns the body of each record.
func Bodies(batch []Record) [][]byte {
	bodies := make([][]byte, len(batch))
	for i, r := range batch {
		bodies[i] = r.Body
	}
	return bodies
}
