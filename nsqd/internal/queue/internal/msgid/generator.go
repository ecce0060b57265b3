// Package msgid generates message IDs, and stores how far a queue has used them.
package msgid

import (
	"encoding/binary"
	"sync/atomic"
	"time"

	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/protocol"
)

// Generator generates message IDs. As in upstream nsqd, an ID consists of a timestamp, the node
// ID and a counter, so the IDs of one nsqd sort by time.
type Generator struct {
	node  uint64
	last  atomic.Uint64 // timestamp and counter of the last ID
	limit atomic.Uint64 // the highest number to which the clock advances last; 0 if there is no limit
}

const (
	idEpoch     = 1288834974288 // Unix milliseconds, as in upstream nsqd
	nodeIDBits  = 10
	maxNodeID   = 1 << nodeIDBits
	idCountBits = 12
)

// NewGenerator returns the Generator of the nsqd with this node ID. It is safe for concurrent use.
func NewGenerator(node uint64) *Generator { return &Generator{node: node} }

// Last returns the highest sequence number that is reserved.
func (g *Generator) Last() uint64 { return g.last.Load() }

// SkipTo reserves all sequence numbers up to and including number.
func (g *Generator) SkipTo(number uint64) {
	for last := g.last.Load(); last < number && !g.last.CompareAndSwap(last, number); {
		last = g.last.Load()
	}
}

// Peek returns Last, or the first sequence number of the time now if that is higher. It reserves nothing.
func (g *Generator) Peek(now time.Time) uint64 { return max(g.last.Load(), numberAt(now)) }

// FollowClockUntil makes Take treat every later time as limit. The zero time removes the limit.
func (g *Generator) FollowClockUntil(limit time.Time) {
	if limit.IsZero() {
		g.limit.Store(0)
		return
	}
	g.limit.Store(numberAt(limit))
}

// numberAt returns the first sequence number with the timestamp of t. Before idEpoch, the timestamp is negative and
// wraps around. The result then has only the bits that an ID stores, so that it equals the Number of that ID.
func numberAt(t time.Time) uint64 {
	return idset.Number(uint64(t.UnixNano()>>20-idEpoch) << idCountBits)
}

// Take reserves n consecutive sequence numbers and returns the first; ID converts them to IDs. If
// the clock goes backwards, or more than 4 million IDs per second are needed, their timestamps run
// ahead of the clock.
func (g *Generator) Take(now time.Time, n int) uint64 {
	floor := numberAt(now)
	if limit := g.limit.Load(); limit != 0 {
		floor = min(floor, limit)
	}
	for {
		last := g.last.Load()
		first := max(last+1, floor)
		if g.last.CompareAndSwap(last, first+uint64(n)-1) {
			return first
		}
	}
}

// ID returns the message ID for a sequence number reserved by Take.
func (g *Generator) ID(number uint64) (id protocol.MessageID) {
	n := number>>idCountBits<<(idCountBits+nodeIDBits) | g.node<<idCountBits | number&(1<<idCountBits-1)
	binary.BigEndian.PutUint64(id[:8], hexDigits(uint32(n>>32)))
	binary.BigEndian.PutUint64(id[8:], hexDigits(uint32(n)))
	return id
}

// hexDigits returns the eight lowercase hexadecimal digits of n, one per byte. It converts them in parallel.
func hexDigits(n uint32) uint64 {
	const ones = 0x0101010101010101
	v := uint64(n)
	v = (v | v<<16) & 0x0000ffff0000ffff
	v = (v | v<<8) & 0x00ff00ff00ff00ff
	v = (v | v<<4) & (0x0f * ones)
	letters := (v + 6*ones) >> 4 & ones
	return v + '0'*ones + letters*('a'-'0'-10)
}

// Number returns the idset.Number of a message ID. It increases with each message of an nsqd.
func Number(id protocol.MessageID) uint64 { return idset.Number(idset.Key(id)) }
