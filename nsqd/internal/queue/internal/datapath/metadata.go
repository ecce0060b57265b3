package datapath

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/fsutil"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/iolock"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// A Metadata maintains nsqd.dat, which stores the topics and channels across restarts.
type Metadata struct {
	// Read-only.
	fs      datadir.FS
	opts    *options.Options
	log     hclog.Logger
	health  *diskspace.Health
	reserve *diskspace.Reserve // may be nil
	notify  func(Event)        // called for each event after an attempt to write it

	topics    metadataCache
	checksums checksumRecord

	found   bool         // the file existed when the server was opened; read-only afterwards
	loaded  atomic.Bool  // the file was loaded or is absent, so it may be overwritten
	version atomic.Int64 // incremented for each change, as soon as the change is visible
	saved   atomic.Int64 // the file includes all changes up to this version
	written atomic.Bool  // this server has written the file
	writing iolock.Mutex // held while the file is written
	claim   logClaim     // guarded by writing once the message log is open

	mu     sync.Mutex
	events []Event // sent to the nsqlookupds after the file is written

	wake chan struct{} // signals pending work; has capacity 1
}

// An Event is the creation or deletion of a topic or channel.
type Event struct {
	Topic, Channel string // channel is "" for a topic
	Exists         bool
}

// A SavedTopic is a topic in upstream's format of nsqd.dat.
type SavedTopic struct {
	Name     string         `json:"name"`
	Paused   bool           `json:"paused"`
	Channels []SavedChannel `json:"channels"`

	// These are optional. Upstream nsqd ignores and drops them.
	PausedAt     int64           `json:"paused_ts,omitempty"`    // in Unix seconds
	DeadLetters  bool            `json:"dead_letters,omitempty"` // it is a dead-letter topic
	Subscription *lookup.State   `json:"subscription,omitempty"`
	Retention    *SavedRetention `json:"retention,omitempty"` // nil unless the topic retains its first messages
}

// A SavedRetention is the state of a topic that retains its first messages, in format 1. The messages are in the files
// of the channel replication.RetainedChannel.
type SavedRetention struct {
	Late      []string `json:"late,omitempty"`      // the channels that were created after the first of them
	Backfills []string `json:"backfills,omitempty"` // the channels that may not have received all of them yet
	Deleted   []string `json:"deleted,omitempty"`   // the channels that were deleted meanwhile, and do not receive them
}

// A SavedChannel is a channel of a SavedTopic.
type SavedChannel struct {
	Name   string `json:"name"`
	Paused bool   `json:"paused"`

	// These are optional, as in SavedTopic.
	PausedAt int64 `json:"paused_ts,omitempty"`
	Copied   bool  `json:"copied,omitempty"`
}

type savedMetadata struct {
	logClaim
	Topics  []SavedTopic `json:"topics"`
	Version string       `json:"version"`

	// These are optional, as in SavedTopic.
	Checksums *bool `json:"checksums,omitempty"`        // see checksumState
	Marker    bool  `json:"checksums_marker,omitempty"` // only read; Checksums is then valid only while markerFile exists
}

// dataFormat is the format version of all files in the data directory. A change to the format of
// any file must increment it, and must record it in nsqd.dat before the first file in the new
// format is written. Format 1 consists of upstream's files plus *.deferred.dat, and is not recorded
// in nsqd.dat. Formats 2 and 3 are taken: they are format 1 with a log; see logClaim.
const dataFormat = 1

// formatOf returns the format version recorded in the content of an nsqd.dat, or 0 if there is
// none. It ignores all other fields.
func formatOf(b []byte) int { return claimOf(b).Format }

// claimOf is like formatOf, but also returns the format of the log.
func claimOf(b []byte) (named logClaim) {
	json.Unmarshal(bytes.TrimPrefix(b, byteOrderMark), &named) // decodeMetadata reports a corrupt file
	return named
}

// maxMetadata is the maximum size of nsqd.dat in bytes, enough for a million channels.
const maxMetadata = 256 << 20

func (m *Metadata) path() string { return filepath.Join(m.opts.DataPath, "nsqd.dat") }

// read returns the topics listed in nsqd.dat, or none if the file does not exist.
func (m *Metadata) read() ([]SavedTopic, error) {
	path := m.path()
	if info, err := m.fs.Stat(path); err == nil && info.Size() > maxMetadata {
		return nil, fmt.Errorf("failed to load metadata - %s is %d bytes long; the maximum is %d", path, info.Size(), maxMetadata)
	}
	b, err := datadir.ReadFile(m.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		m.checksums.found = checksumsKept // every version writes the file, so there is no sign of another one
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("failed to load metadata - %w", fsutil.ExplainPermission(err, m.opts.DataPath))
	}

	if named := claimOf(b); named.Format > dataFormat && !named.needsRecovery() {
		return nil, fmt.Errorf("%s was written by a later version of nsqd (format %d; this version reads up to format %d): "+
			"run the later version", path, named.Format, dataFormat)
	}
	saved, err := decodeMetadata(b)
	if err != nil {
		return nil, fmt.Errorf("failed to parse metadata in %s - %w (restore the file, or delete it to start without topics)", path, err)
	}

	if !m.found && (saved.needsRecovery() || saved.Format == 0) {
		m.claim = saved.logClaim
	}
	m.found = true
	m.checksums.found = m.checksumStateOf(saved)
	return saved.Topics, nil
}

// byteOrderMark starts an nsqd.dat that was saved by some editors.
var byteOrderMark = []byte("\ufeff")

// decodeMetadata decodes the content of an nsqd.dat. An empty file is an error, as in upstream
// nsqd: its content was lost, and the operator should know that before it is overwritten.
func decodeMetadata(b []byte) (saved savedMetadata, err error) {
	err = json.Unmarshal(bytes.TrimPrefix(b, byteOrderMark), &saved)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		err = fmt.Errorf("%s must not be a JSON %s", cmp.Or(wrong.Field, "the top-level value"), wrong.Value)
	}
	return saved, err
}

// Persist writes nsqd.dat if it is out of date. A failure is logged, makes the server unhealthy,
// and is retried in the background.
func (m *Metadata) Persist() error {
	if m.saved.Load() >= m.version.Load() && m.written.Load() {
		return nil
	}
	err := m.Save()
	if err != nil {
		if m.health.DataPathError() == nil { // a lost directory was already logged, and this repeats every second
			m.log.Error("failed to persist metadata - " + err.Error())
		}
		m.schedule()
	}
	return err
}

// Save writes the durable topics and channels to nsqd.dat. A call that arrives during another write
// does nothing if that write included all earlier changes.
func (m *Metadata) Save() error {
	wanted := m.version.Load()
	m.writing.Lock()
	defer m.writing.Unlock()
	if m.written.Load() && m.saved.Load() >= wanted {
		return nil
	}
	// The health changes under the lock. Nothing would clear a failure that is recorded after a later success.
	if err := m.write(); err != nil {
		m.health.FailedUntilSuccess(diskspace.MetadataName, err)
		return err
	}
	m.health.Succeeded(diskspace.MetadataName)
	return nil
}

// write replaces nsqd.dat. m.writing is held.
func (m *Metadata) write() error {
	current := m.version.Load()
	path := m.path()
	m.log.Debug("NSQ: persisting topic/channel metadata to " + path)
	buffer := metadataBuffers.Get().(*[]byte)
	defer metadataBuffers.Put(buffer)
	b, err := m.encode((*buffer)[:0])
	if err != nil {
		return err
	}
	*buffer = b
	if err := m.reserve.Spend(int64(len(b)), func() error { return datadir.ReplaceFile(m.fs, path, b) }); err != nil &&
		!(datadir.IsFull(err) && hasContent(m.fs, path, b)) {
		return fsutil.ExplainPermission(err, m.opts.DataPath)
	}
	m.saved.Store(current)
	m.written.Store(true)
	return nil
}

// metadataBuffers lets consecutive writes share a buffer, which an idle server does not keep.
var metadataBuffers = sync.Pool{New: func() any { return new([]byte) }}

// encode appends the JSON encoding of the current savedMetadata to b. m.writing is held.
func (m *Metadata) encode(b []byte) ([]byte, error) {
	if err := m.topics.refresh(); err != nil {
		return nil, err
	}
	rest, err := json.Marshal(savedMetadata{logClaim: m.claim, Version: version.Version, Checksums: m.checksums.key()})
	if err != nil {
		return nil, err
	}
	before, after, _ := bytes.Cut(rest, []byte("null")) // the value of Topics
	return append(m.topics.appendArray(append(b, before...)), after...), nil
}

// hasContent reports whether the file at path holds exactly b, apart from the spaces of an overwritten claim.
func hasContent(fsys datadir.FS, path string, b []byte) bool {
	stored, err := datadir.ReadFile(fsys, path)
	var compact bytes.Buffer
	return err == nil && json.Compact(&compact, stored) == nil && bytes.Equal(compact.Bytes(), b)
}

// PersistSetting is Persist after a pause or unpause, which has already taken effect. A full disk is not
// an error if it does not stop traffic either: the write is retried, and a shutdown uses the reserve.
func (m *Metadata) PersistSetting() error {
	if err := m.Persist(); !datadir.IsFull(err) || !options.KeepsMessagesInMemory(m.opts) {
		return err
	}
	return nil
}

// IsLoaded reports whether the file was loaded or is absent, so that it may be overwritten.
func (m *Metadata) IsLoaded() bool { return m.loaded.Load() }

// Invalidate records that the named durable topic was created, changed or deleted. The next write encodes it again.
func (m *Metadata) Invalidate(topic string) { m.topics.invalidate(topic) }

// NextVersion makes the next Persist write the file, and returns the version of the changes so far.
func (m *Metadata) NextVersion() int64 { return m.version.Add(1) }

// HasVersion reports whether the file includes a result of NextVersion.
func (m *Metadata) HasVersion(version int64) bool { return m.saved.Load() >= version }

// Changed schedules the creation or deletion of a topic or channel to be written to nsqd.dat and
// then reported to the nsqlookupds, in this order. It does not block.
func (m *Metadata) Changed(topic, channel string, exists bool) {
	m.mu.Lock()
	m.events = append(m.events, Event{topic, channel, exists})
	m.mu.Unlock()
	m.schedule()
}

// SaveSoon schedules a write of nsqd.dat in the background.
func (m *Metadata) SaveSoon() {
	m.version.Add(1)
	m.schedule()
}

// schedule wakes run.
func (m *Metadata) schedule() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// metadataRetry is the delay before a failed write of nsqd.dat is retried.
const metadataRetry = time.Second

// run writes changes to nsqd.dat and passes their events to notify until ctx is done.
// Changes that arrive during a write are batched into the next one.
func (m *Metadata) run(ctx context.Context) {
	for {
		select {
		case <-m.wake:
		case <-ctx.Done():
			return // Close does the final write
		}

		m.mu.Lock()
		events := m.events
		m.events = nil
		m.mu.Unlock()
		err := m.Persist()
		for _, e := range events { // even after an error, because the topic or channel exists regardless
			m.notify(e)
		}
		if err != nil && !ctxtime.Sleep(ctx, metadataRetry) { // persist has already signalled the retry
			return
		}
	}
}

// watching returns checkDataPath, but also notes the loss of the directory, whose replacement needs nsqd.dat too.
func (m *Metadata) watching(checkDataPath func() error) func() error {
	return func() error {
		err := checkDataPath()
		if errors.Is(err, fsutil.ErrLost) && m.health.DataPathError() == nil {
			m.written.Store(false)
		}
		return err
	}
}
