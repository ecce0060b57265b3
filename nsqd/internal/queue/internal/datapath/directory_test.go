package datapath

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// pausedTopics is a TopicSource that maps names to pauses.
type pausedTopics map[string]bool

func (p pausedTopics) DurableNames() []string { return slices.Collect(maps.Keys(p)) }

func (p pausedTopics) Saved(name string) (SavedTopic, bool) {
	paused, exists := p[name]
	return SavedTopic{Name: name, Paused: paused}, exists
}

// newTestDirectory returns a directory that saves nothing in the background.
func newTestDirectory(t *testing.T, topics pausedTopics) *Directory {
	o, log := options.Default(), hclog.NewNullLogger()
	o.SyncEvery, o.DataPath, o.MemQueueSize, o.DiskReserve = 2500, t.TempDir(), 0, 0
	disk := diskspace.New(diskspace.Config{FS: datadir.OS, Options: o, Log: log})
	return New(Config{FS: datadir.OS, Options: o, Log: log, Disk: disk, Topics: topics})
}

func TestMetadataWriteEncodesOnlyChangedTopics(t *testing.T) {
	topics := make(pausedTopics)
	f := newTestDirectory(t, topics).metadata
	set := func(paused bool, names ...string) {
		for _, name := range names {
			topics[name] = paused
			f.Invalidate(name)
		}
		if version, err := f.NextVersion(), f.Persist(); err != nil || !f.HasVersion(version) {
			t.Fatalf("version %d was not written: %v", version, err)
		}
	}
	set(false, "a", "b")
	unchanged := &f.topics.entries[0].json[0]
	set(true, "b", "c")
	if entries := f.topics.entries; len(entries) != 3 || &entries[0].json[0] != unchanged {
		t.Errorf("the unchanged topic was encoded again, or a topic is missing: %q", entries)
	}
}

func TestMetadataInALaterFormatIsRefused(t *testing.T) {
	for content, refused := range map[string]bool{
		`{"format":2,"topics":{"any":"form"}}`: true,
		`{"topics":[],"format":3}`:             true,
		`{"format":1,"topics":[]}`:             false,
		`{"topics":[],"version":"99.0.0"}`:     false, // a later version that uses the same format
	} {
		d := newTestDirectory(t, nil)
		if err := os.WriteFile(d.metadata.path(), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := d.Prepare(0); (err != nil) != refused || (refused && !strings.Contains(err.Error(), "later version")) {
			t.Errorf("nsqd.dat is %s: %v, want it refused: %v", content, err, refused)
		}
	}
}

func TestMetadataMayStartWithAByteOrderMark(t *testing.T) {
	b := []byte("\ufeff" + `{"format":9,"topics":[{"name":"t"}]}`)
	if saved, err := decodeMetadata(b); err != nil || len(saved.Topics) != 1 || formatOf(b) != 9 {
		t.Errorf("got %+v in format %d, %v; want one topic in format 9", saved, formatOf(b), err)
	}
}

// errorHook is a logger that calls a function for each error.
type errorHook struct {
	hclog.Logger
	onError func()
}

func (l errorHook) Error(string, ...any) { l.onError() }

func TestConcurrentSaveClearsAMetadataFailure(t *testing.T) {
	d := newTestDirectory(t, nil)
	f := d.metadata
	f.log = errorHook{f.log, func() {
		if err := os.Remove(f.path()); err != nil {
			t.Error(err)
		}
		if err := f.Save(); err != nil {
			t.Error(err)
		}
	}}
	if err := os.Mkdir(f.path(), 0o700); err != nil {
		t.Fatal(err)
	}
	if f.Persist() == nil {
		t.Fatal("nsqd.dat has replaced a directory")
	}
	if err := d.disk.Health().Err(); err != nil {
		t.Errorf("nsqd.dat is up to date, but the server is unhealthy: %v", err)
	}
}
