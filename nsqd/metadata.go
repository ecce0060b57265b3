package nsqd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/wire"
	"nsqraft/nsqd/internal/lookup"
)

// metadata is the state needed to maintain nsqd.dat, which stores the topics and channels across
// restarts.
type metadata struct {
	found   bool         // the file existed when the server was opened; read-only afterwards
	loaded  atomic.Bool  // the file was loaded or is absent, so it may be overwritten
	version atomic.Int64 // incremented for each change, as soon as the change is visible
	saved   atomic.Int64 // the file includes all changes up to this version
	written atomic.Bool  // this server has written the file
	writing sync.Mutex   // held while the file is written

	mu     sync.Mutex
	events []event // sent to the nsqlookupds after the file is written

	wake chan struct{} // signals pending work; has capacity 1
}

// An event is the creation or deletion of a topic or channel.
type event struct {
	topic, channel string // channel is "" for a topic
	exists         bool
}

// savedTopic and savedChannel define upstream's format of nsqd.dat.
type savedTopic struct {
	Name     string         `json:"name"`
	Paused   bool           `json:"paused"`
	Channels []savedChannel `json:"channels"`

	// Subscription is optional. Upstream nsqd and older versions ignore and drop it.
	Subscription *lookup.State `json:"subscription,omitempty"`
}

type savedChannel struct {
	Name   string `json:"name"`
	Paused bool   `json:"paused"`
}

type savedMetadata struct {
	Topics  []savedTopic `json:"topics"`
	Version string       `json:"version"`
}

// dataFormat is the format version of all files in the data directory. A change to the format of
// any file must increment it, and must record it in nsqd.dat before the first file in the new
// format is written. Format 1 consists of upstream's files plus *.deferred.dat, and is not recorded
// in nsqd.dat.
const dataFormat = 1

// formatOf returns the format version recorded in the content of an nsqd.dat, or 0 if there is
// none. It ignores all other fields.
func formatOf(b []byte) int {
	var named struct {
		Format int `json:"format"`
	}
	json.Unmarshal(b, &named) // decodeMetadata reports a corrupt file
	return named.Format
}

// maxMetadata is the maximum size of nsqd.dat in bytes, enough for a million channels.
const maxMetadata = 256 << 20

func (s *Server) metadataPath() string { return filepath.Join(s.opts.DataPath, "nsqd.dat") }

// load creates the topics and channels listed in nsqd.dat.
func (s *Server) load() error {
	path := s.metadataPath()
	if info, err := os.Stat(path); err == nil && info.Size() > maxMetadata {
		return fmt.Errorf("failed to load metadata - %s is %d bytes long; the maximum is %d", path, info.Size(), maxMetadata)
	}
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		s.metadata.loaded.Store(true)
		return nil
	}
	if err != nil {
		return fmt.Errorf("failed to load metadata - %w", err)
	}
	if format := formatOf(b); format > dataFormat {
		return fmt.Errorf("%s was written by a later version of nsqd (format %d; this version reads up to format %d): run the later version", path, format, dataFormat)
	}
	saved, err := decodeMetadata(b)
	if err != nil {
		return fmt.Errorf("failed to parse metadata in %s - %w (restore the file, or delete it to start without topics)", path, err)
	}
	s.metadata.found = true
	for _, st := range saved.Topics {
		if err := s.loadTopic(st); err != nil {
			return err
		}
	}
	s.metadata.loaded.Store(true)
	return nil
}

// decodeMetadata decodes the content of an nsqd.dat. An empty file is an error, as in upstream
// nsqd: its content was lost, and the operator should know that before it is overwritten.
func decodeMetadata(b []byte) (saved savedMetadata, err error) {
	err = json.Unmarshal(b, &saved)
	if wrong, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		err = fmt.Errorf("%s must not be a JSON %s", cmp.Or(wrong.Field, "the top-level value"), wrong.Value)
	}
	return saved, err
}

func (s *Server) loadTopic(saved savedTopic) error {
	if !wire.ValidTopic(saved.Name) {
		s.log.Warn("skipping creation of invalid topic " + saved.Name)
		return nil
	}
	t, made, err := s.topic(saved.Name, saved.Paused, true)
	if err != nil {
		return err
	}
	if made { // the file may name a topic twice
		t.subscribe(&saved)
		defer t.start()
	}
	for _, sc := range saved.Channels {
		if !wire.ValidChannel(sc.Name) {
			s.log.Warn("skipping creation of invalid channel " + sc.Name)
			continue
		}
		if _, _, err := t.channel(sc.Name, sc.Paused, byRequest); err != nil {
			return err
		}
	}
	return nil
}

// persist writes nsqd.dat if it is out of date. A failure is logged, makes the server unhealthy,
// and is retried in the background.
func (s *Server) persist() error {
	if s.metadata.saved.Load() >= s.metadata.version.Load() && s.metadata.written.Load() {
		return nil
	}
	err := s.save()
	if err != nil {
		if s.health.lost() == nil { // a lost directory was already logged, and this repeats every second
			s.log.Error("failed to persist metadata - " + err.Error())
		}
		s.health.failed(metadataName, err)
		s.wakeMetadata()
	}
	return err
}

// metadataName is the key of nsqd.dat in health.
const metadataName = "nsqd.dat"

// save writes the durable topics and channels to nsqd.dat. A call that arrives during another write
// does nothing if that write included all earlier changes.
func (s *Server) save() error {
	wanted := s.metadata.version.Load()
	s.metadata.writing.Lock()
	defer s.metadata.writing.Unlock()
	if s.metadata.written.Load() && s.metadata.saved.Load() >= wanted {
		return nil
	}
	version := s.metadata.version.Load()
	path := s.metadataPath()
	s.log.Debug("NSQ: persisting topic/channel metadata to " + path)
	saved := savedMetadata{Topics: []savedTopic{}, Version: Version}
	for _, t := range s.sorted() {
		if t.ephemeral {
			continue
		}
		saved.Topics = append(saved.Topics, t.saved())
	}
	b, err := json.Marshal(saved)
	if err != nil {
		return err
	}
	if err := writeFile(path, b); err != nil {
		return err
	}
	s.metadata.saved.Store(version)
	s.metadata.written.Store(true)
	s.health.succeeded(metadataName)
	return nil
}

func (t *Topic) saved() savedTopic {
	t.mu.Lock()
	channels := byName(t.channels)
	saved := savedTopic{Name: t.name, Paused: t.paused, Subscription: t.subscription.State()}
	t.mu.Unlock()
	for _, c := range channels {
		if c.ephemeral {
			continue
		}
		c.mu.Lock()
		saved.Channels = append(saved.Channels, savedChannel{Name: c.name, Paused: c.paused})
		c.mu.Unlock()
	}
	return saved
}

// changed schedules the creation or deletion of a topic or channel to be written to nsqd.dat and
// then reported to the nsqlookupds, in this order. It does not block.
func (s *Server) changed(topic, channel string, exists bool) {
	s.metadata.mu.Lock()
	s.metadata.events = append(s.metadata.events, event{topic, channel, exists})
	s.metadata.mu.Unlock()
	s.wakeMetadata()
}

// saveSoon schedules a write of nsqd.dat in the background.
func (s *Server) saveSoon() {
	s.metadata.version.Add(1)
	s.wakeMetadata()
}

func (s *Server) wakeMetadata() {
	select {
	case s.metadata.wake <- struct{}{}:
	default:
	}
}

// metadataRetry is the delay before a failed write of nsqd.dat is retried.
const metadataRetry = time.Second

// keepMetadata writes changes to nsqd.dat and reports them to the nsqlookupds until the server
// closes. Changes that arrive during a write are batched into the next one.
func (s *Server) keepMetadata() {
	for {
		select {
		case <-s.metadata.wake:
		case <-s.stopping.Done():
			return // Close does the final write
		}
		s.metadata.mu.Lock()
		events := s.metadata.events
		s.metadata.events = nil
		s.metadata.mu.Unlock()
		err := s.persist()
		for _, e := range events { // even after an error, because the topic or channel exists regardless
			if !e.exists || !s.Draining() { // a draining nsqd must not be listed again
				s.links.Notify(e.topic, e.channel, e.exists)
			}
		}
		if err == nil {
			continue
		}
		select {
		case <-time.After(metadataRetry): // persist has already signalled the retry
		case <-s.stopping.Done():
			return
		}
	}
}
