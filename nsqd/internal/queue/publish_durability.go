package queue

import (
	"sync"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
)

// A durability implements the guarantee that an acknowledged publish gives.
type durability interface {
	// inMemory returns how many memory-only messages a durable queue may hold, given most, the
	// value of --mem-queue-size.
	inMemory(most int64) int64
	// write appends b to an auxiliary file of a queue, such as its deadlines.
	write(f datadir.File, b []byte) error
	// forEachChannel calls put for each of the n channels that receive a batch, and waits for all
	// calls.
	forEachChannel(n int, put func(i int))
	// syncMetadata makes the list of topics and channels as durable as their messages. persist writes
	// nsqd.dat if it is out of date.
	syncMetadata(persist func() error) error
}

// durabilityOf returns the mode selected by --sync-every and --copies.
func durabilityOf(o *options.Options) durability {
	switch {
	case o.SyncEvery == 1:
		return synced{}
	case o.Copies > 1:
		return replicated{}
	}
	return buffered{}
}

// buffered is the default mode, and the only one in upstream nsqd: fsyncs happen in the background.
type buffered struct{}

func (buffered) inMemory(most int64) int64 { return most }

func (buffered) write(f datadir.File, b []byte) error {
	_, err := f.Write(b)
	return err
}

func (buffered) forEachChannel(n int, put func(i int)) {
	for i := range n {
		put(i)
	}
}

func (buffered) syncMetadata(func() error) error { return nil }

// replicated is the mode of --copies=2. No message is in memory only, so that a crash of the
// process does not leave the replica with the only copy.
type replicated struct{ buffered }

func (replicated) inMemory(int64) int64 { return 0 }

func (replicated) syncMetadata(persist func() error) error { return persist() }

// synced is the mode of --sync-every=1. Deadlines and nsqd.dat are synced before a publish is
// acknowledged. The disk queue receives the same option and syncs the messages itself.
type synced struct{}

func (synced) inMemory(int64) int64 { return 0 }

func (synced) write(f datadir.File, b []byte) error {
	if _, err := f.Write(b); err != nil {
		return err
	}
	return f.Sync()
}

// forEachChannel calls put concurrently, so that the channels wait for their fsyncs in parallel.
func (synced) forEachChannel(n int, put func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { put(i) })
	}
	wg.Wait()
}

func (synced) syncMetadata(persist func() error) error { return persist() }
