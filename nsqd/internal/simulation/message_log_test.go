//go:build invariants

package simulation

import (
	"bytes"
	"io/fs"
	"math/rand/v2"
	"os"
	"path"
	"strings"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// logActions cut the power at the fsyncs of a host with --sync-every=1.
var logActions = []action{
	{"power failure in a commit", false, func(w *world, h *host, rng *rand.Rand) bool {
		return w.cutPowerAtSync(h, rng, func(s syncCall) bool { return isMessageLog(s.path) })
	}},
	{"power failure in a spill or a snapshot", false, func(w *world, h *host, rng *rand.Rand) bool {
		return w.cutPowerAtSync(h, rng, func(s syncCall) bool { return (s.beginsFile && isMessageLog(s.path)) || isSegment(s.path) })
	}},
	{"power failure in a recovery", false, func(w *world, h *host, rng *rand.Rand) bool {
		return w.cutPower(h, rng) && w.cutPowerAtSync(h, rng, func(s syncCall) bool { return !s.serving })
	}},
}

func isMessageLog(path string) bool { return strings.Contains(path, "nsqd.messages.") }
func isSegment(path string) bool    { return strings.Contains(path, ".diskqueue.0") }

// A syncCall is an fsync that is about to begin.
type syncCall struct {
	path       string
	beginsFile bool // the last write was at the offset of a snapshot
	serving    bool // the process has finished its start
}

// A tripwire signals the matching fsyncs of a host.
type tripwire struct {
	matches func(syncCall) bool
	tripped chan struct{}
}

// cutPowerAtSync cuts the power during one of the next matching fsyncs.
func (w *world) cutPowerAtSync(h *host, rng *rand.Rand, matches func(syncCall) bool) bool {
	return w.awaitSyncs(h, 1+rng.IntN(8), matches) && w.cutPower(h, rng)
}

// awaitSyncs returns true at the start of the nth matching fsync, or false if there is none soon.
func (w *world) awaitSyncs(h *host, n int, matches func(syncCall) bool) bool {
	wire := &tripwire{matches, make(chan struct{})}
	if !h.tripwire.CompareAndSwap(nil, wire) {
		return false
	}
	defer h.tripwire.Store(nil)
	timeout := time.After(30 * time.Second)
	for range n {
		select {
		case <-wire.tripped:
		case <-timeout:
			return false
		case <-w.faulty.Done():
			return false
		}
	}
	return true
}

// walkQueues is Disk.Walk, but presents the messages that are only in the message log as one more segment of each queue.
func walkQueues(d *simdisk.Disk, visit func(path string, data []byte)) {
	log := copiedFiles{content: make(map[string][]byte)}
	d.Walk(func(name string, data []byte) {
		if isMessageLog(name) {
			log.content[name] = bytes.Clone(data)
		} else {
			visit(name, data)
		}
	})
	recovery, _ := msglog.Recover(log, "") // reading copiedFiles cannot fail
	for name, parts := range recovery.Unstored() {
		visit(name+".log", bytes.Join(parts, nil))
	}
}

// copiedFiles is a file system that supports only datadir.ReadFile.
type copiedFiles struct {
	datadir.FS
	content map[string][]byte
}

func (c copiedFiles) OpenFile(name string, flag int) (datadir.File, error) {
	content, ok := c.content[path.Base(name)]
	if !ok || flag != os.O_RDONLY {
		return nil, fs.ErrNotExist
	}
	return copiedFile{content: bytes.NewReader(content)}, nil
}

type copiedFile struct {
	datadir.File
	content *bytes.Reader
}

func (f copiedFile) Read(b []byte) (int, error) { return f.content.Read(b) }
func (copiedFile) Stat() (fs.FileInfo, error)   { return nil, fs.ErrInvalid }
func (copiedFile) Close() error                 { return nil }
