package raftguard

import (
	"cmp"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// maxSnapshotBuffers allows for the newest transfer and the one that is closest to its end. A new
	// leader thus never waits for a slow or silent predecessor, and new attempts cannot starve a slow one.
	maxSnapshotBuffers = 2

	// snapshotChunk is the unit of allocation in bytes. Memory grows with the received data, not with the
	// announced size.
	snapshotChunk = 64 << 10

	// snapshotSilence is the time without data after which a transfer's memory is released.
	snapshotSilence = 5 * time.Minute
)

var errSnapshotDiscarded = errors.New("the transfer stalled, or another snapshot replaced it")

// snapshotBuffers bounds the memory of the snapshots that are being received. The zero value is ready to
// use.
type snapshotBuffers struct {
	mu   sync.Mutex // a leaf; also guards each buffer
	live []*snapshotBuffer
}

// A snapshotBuffer holds the received part of one snapshot.
type snapshotBuffer struct {
	owner   *snapshotBuffers
	chunks  net.Buffers
	missing int64 // bytes
	expiry  *time.Timer
}

// open returns a buffer for size bytes, and discards another one if there are too many. The caller must
// call take or discard.
func (s *snapshotBuffers) open(size int64) *snapshotBuffer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.live) == maxSnapshotBuffers {
		slices.MaxFunc(s.live, func(a, b *snapshotBuffer) int { return cmp.Compare(a.missing, b.missing) }).discardLocked()
	}
	b := &snapshotBuffer{owner: s, missing: size}
	b.expiry = time.AfterFunc(snapshotSilence, b.discard)
	s.live = append(s.live, b)
	return b
}

// Write appends p, or drops it if the buffer was discarded. It never fails.
func (b *snapshotBuffer) Write(p []byte) (int, error) {
	b.owner.mu.Lock()
	defer b.owner.mu.Unlock()
	if !slices.Contains(b.owner.live, b) {
		return len(p), nil
	}
	b.expiry.Reset(snapshotSilence)
	b.missing -= int64(len(p))

	for rest := p; len(rest) > 0; {
		if len(b.chunks) == 0 || len(b.chunks[len(b.chunks)-1]) == snapshotChunk {
			b.chunks = append(b.chunks, make([]byte, 0, snapshotChunk))
		}
		last := &b.chunks[len(b.chunks)-1]
		n := min(len(rest), snapshotChunk-len(*last))
		*last = append(*last, rest[:n]...)
		rest = rest[n:]
	}
	return len(p), nil
}

// take removes and returns the data. The reader releases each chunk that has been read.
func (b *snapshotBuffer) take() (io.Reader, error) {
	b.owner.mu.Lock()
	defer b.owner.mu.Unlock()
	if !slices.Contains(b.owner.live, b) {
		return nil, errSnapshotDiscarded
	}
	data := b.chunks
	b.discardLocked()
	return &data, nil
}

// discard releases the data. It may be called repeatedly.
func (b *snapshotBuffer) discard() {
	b.owner.mu.Lock()
	defer b.owner.mu.Unlock()
	b.discardLocked()
}

func (b *snapshotBuffer) discardLocked() {
	b.expiry.Stop()
	b.chunks = nil
	b.owner.live = slices.DeleteFunc(b.owner.live, func(other *snapshotBuffer) bool { return other == b })
}
