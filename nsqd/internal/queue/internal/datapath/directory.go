package datapath

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/diskwork"
	"nsqraft/nsqd/internal/msglog"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue/internal/diskspace"
)

// A Config holds the dependencies of a Directory. All fields are required.
type Config struct {
	FS      datadir.FS
	Options *options.Options
	Log     hclog.Logger
	Disk    *diskspace.Monitor
	Topics  TopicSource

	Notify        func(Event) // called for each event after an attempt to write it to nsqd.dat
	ApplyPolicies func(*policy.Set)
}

// A TopicSource provides the content of nsqd.dat.
type TopicSource interface {
	// DurableNames returns the names of the durable topics.
	DurableNames() []string
	// Saved returns the entry of the named topic, if that exists.
	Saved(name string) (SavedTopic, bool)
}

// A Directory is the data directory of one nsqd.
//
// Its owner calls Prepare, Load and Run to start it, and RecordExit, CloseLog and Release to stop it. The other
// methods are safe for concurrent use.
type Directory struct {
	// Read-only once a queue is open.
	fs       datadir.FS // messages, if that is not nil, and otherwise base
	base     datadir.FS
	messages *msglog.Log // nil unless options.SyncsPublishes
	opts     *options.Options
	log      hclog.Logger
	disk     *diskspace.Monitor
	work     *diskwork.Scheduler
	metadata *Metadata
	policies *PolicyFile
	crashes  crashRecord
	crashed  bool // see FollowsCrash
	damage   *damageReport
	restored bool // a log was recovered at the start, so the queue files have no torn write
	skipTorn bool
	segments map[string][]int64 // at the start; see listFiles

	loading atomic.Pointer[dataFiles] // the listing during Load, and otherwise nil
}

// New returns the directory at Options.DataPath. It opens no file and starts no goroutine.
func New(c Config) *Directory {
	return &Directory{
		fs: c.FS, base: c.FS, opts: c.Options, log: c.Log, disk: c.Disk, damage: newDamageReport(c.FS, c.Options.DataPath),
		work: diskwork.New(),
		metadata: &Metadata{
			fs: c.FS, opts: c.Options, log: c.Log, health: c.Disk.Health(), reserve: c.Disk.Reserve(),
			topics: metadataCache{source: c.Topics}, notify: c.Notify, wake: make(chan struct{}, 1),
		},
		policies: &PolicyFile{
			fs: c.FS, opts: c.Options, log: c.Log, health: c.Disk.Health(),
			apply: c.ApplyPolicies, wake: make(chan struct{}, 1),
		},
	}
}

// Prepare checks the format, recovers the message log, loads the policies and preallocates the reserves. The caller
// must have locked the directory. logMemory bounds the memory of the log's messages in bytes, unless it is 0.
func (d *Directory) Prepare(logMemory int64) error {
	topics, err := d.metadata.read() // first, so that a directory of a later version stays unchanged
	if err != nil {
		return err
	}
	d.crashes.synced = d.metadata.claim.needsRecovery() // unlike the crash file, this survives a power failure
	if err := d.openLog(topics, logMemory); err != nil {
		return err
	}
	if d.opts.Copies <= 1 { // before the reserve takes the free space
		if err := d.metadata.endChecksums(topics); err != nil {
			return err
		}
	}

	d.crashed = hasCrashFile(d.fs, d.opts.DataPath)
	d.policies.load()
	d.disk.Open()
	return nil
}

// SkipTorn sets diskqueue.Options.SkipTorn for all queues, if their checksums allow it. It must precede Load.
func (d *Directory) SkipTorn() { d.skipTorn = true }

// SkipsTorn reports whether SkipTorn is in effect.
func (d *Directory) SkipsTorn() bool { return d.skipTorn }

// Load brings the files up to date around a call of open, which calls LoadTopics and returns all disk queues.
func (d *Directory) Load(open func() ([]*diskqueue.Queue, error)) error {
	files := d.listFiles()
	d.segments = files.segments
	d.loading.Store(&files)
	defer d.loading.Store(nil)

	d.reviewChecksums(files)
	unlistedErr := d.recordUnlisted(files)
	queues, err := open()
	if err != nil {
		return err
	}
	d.beginChecksums(queues, unlistedErr)
	d.damage.survey()

	// An existing directory must open on a full disk, so that consumers can free space.
	if err := d.metadata.Persist(); err != nil && !d.metadata.found {
		return fmt.Errorf("failed to persist metadata - %w", err)
	}
	return nil
}

// LoadTopics calls open with each topic in nsqd.dat, and then records the start of the process.
func (d *Directory) LoadTopics(open func(SavedTopic) error) error {
	topics, err := d.metadata.read()
	if err != nil {
		return err
	}
	for _, saved := range topics {
		if err := open(saved); err != nil {
			return err
		}
	}

	d.metadata.loaded.Store(true)
	crashes, err := recordStart(d.fs, d.opts.DataPath, time.Now(), options.SyncsPublishes(d.opts))
	if err != nil {
		d.log.Warn("cannot record the start; a crash of this process may not be reported", "err", err)
	}
	crashes.synced = crashes.synced || d.crashes.synced
	d.crashes = crashes
	return nil
}

// Run maintains the files and monitors the disk until ctx is done. For the functions, see diskspace.Monitor.Run.
func (d *Directory) Run(ctx context.Context, checkDataPath func() error, reportState func()) {
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() { d.metadata.run(ctx) })
	running.Go(func() { d.policies.run(ctx) })
	running.Go(func() { d.damage.run(ctx) })
	d.disk.Run(ctx, d.metadata.watching(checkDataPath), reportState)
}

// RecordExit keeps the next start from reporting a crash. All queues are closed.
func (d *Directory) RecordExit() {
	if !d.metadata.IsLoaded() {
		return
	}
	if err := recordExit(d.fs, d.opts.DataPath); err != nil {
		d.log.Warn("cannot record the graceful exit; the next start will report a crash", "err", err)
	}
}

// Release stores the policies that arrived during the shutdown, and releases the reserves. Run has returned.
func (d *Directory) Release() {
	d.work.Close()
	d.policies.save()
	d.disk.Close()
}

// FS returns the file system for the files of the queues.
func (d *Directory) FS() datadir.FS { return d.fs }

// Work returns the scheduler of the queues' background I/O.
func (d *Directory) Work() *diskwork.Scheduler { return d.work }

// Path returns the path of the named file.
func (d *Directory) Path(name string) string { return filepath.Join(d.opts.DataPath, name) }

// Metadata returns nsqd.dat.
func (d *Directory) Metadata() *Metadata { return d.metadata }

// Policies returns the policy file.
func (d *Directory) Policies() *PolicyFile { return d.policies }

// FollowsCrash reports whether the previous process ended without a graceful exit. It requires Prepare.
func (d *Directory) FollowsCrash() bool { return d.crashed }

// Crashes returns the recent crashes in the form of /stats.
func (d *Directory) Crashes() progress.Crashes { return d.crashes.measure(time.Now()) }

// Damage returns the skipped messages and the .bad files in the form of /stats. It does no I/O.
func (d *Directory) Damage() stats.Damage { return d.damage.stats() }
