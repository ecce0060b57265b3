package nsqd

import (
	"os"
	"sync"
)

// A durability implements the guarantee that an acknowledged publish gives.
type durability interface {
	// inMemory returns how many memory-only messages a durable queue may hold, given most, the
	// value of --mem-queue-size.
	inMemory(most int64) int64
	// write appends b to an auxiliary file of a queue, such as its deadlines.
	write(f *os.File, b []byte) error
	// toEach calls put for each of the n channels that receive a batch, and waits for all calls.
	toEach(n int, put func(i int))
	// names makes the list of topics and channels as durable as their messages. persist writes
	// nsqd.dat if it is out of date.
	names(persist func() error) error
}

// durability returns the mode selected by --sync-every and --copies.
func (o *Options) durability() durability {
	switch {
	case o.SyncEvery == 1:
		return synced{}
	case o.Copies > 1:
		return copiedAside{}
	}
	return buffered{}
}

// buffered is the default mode, and the only one in upstream nsqd: fsyncs happen in the background.
type buffered struct{}

func (buffered) inMemory(most int64) int64 { return most }

func (buffered) write(f *os.File, b []byte) error {
	_, err := f.Write(b)
	return err
}

func (buffered) toEach(n int, put func(i int)) {
	for i := range n {
		put(i)
	}
}

func (buffered) names(func() error) error { return nil }

// copiedAside is the mode of --copies=2. After a primary restarts from a crash, its resend replaces
// the replica's copy, so no message may be in memory only.
type copiedAside struct{ buffered }

func (copiedAside) inMemory(int64) int64 { return 0 }

func (copiedAside) names(persist func() error) error { return persist() }

// synced is the mode of --sync-every=1. Deadlines and nsqd.dat are synced before a publish is
// acknowledged. The disk queue receives the same option and syncs the messages itself.
type synced struct{}

func (synced) inMemory(int64) int64 { return 0 }

func (synced) write(f *os.File, b []byte) error {
	if _, err := f.Write(b); err != nil {
		return err
	}
	return f.Sync()
}

// toEach calls put concurrently, so that the channels wait for their fsyncs in parallel.
func (synced) toEach(n int, put func(i int)) {
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { put(i) })
	}
	wg.Wait()
}

func (synced) names(persist func() error) error { return persist() }
