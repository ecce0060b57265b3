// Package oldcopies migrates the copies that an nsqd of version 0.4.0 or earlier has stored for other nsqds. They
// are in format 1 of message replication.
//
// The registry has no record of such a copy, so nothing shows whether its primary still exists. The copy may be the
// last one, and its messages therefore move into this nsqd's own queues. If the primary still has them, they are
// delivered twice.
//
// # Files
//
//	copies/ID/NUMBER/       a copy of the primary with that ID; a resend can leave several
//	copies/ID.salvage.*/    a replaced copy, which may have messages that its primary has lost
//
// Such a directory has a disk queue and a file NAME.unfinished for each topic or channel; see copy.go. The other
// files of the format only prevent duplicates, and are deleted unread.
package oldcopies

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/replication"
)

const (
	retryInterval = time.Second
	// reportInterval is the interval at which a lasting failure is logged.
	reportInterval = time.Minute
)

// These match paths within the data directory. They are narrow, because other programs may use that directory too.
var (
	formatDir  = regexp.MustCompile(`^copies(/[A-Z0-9]+(/\d+|\.salvage\.\w+)?)?$`)
	copyDir    = regexp.MustCompile(`^copies/[A-Z0-9]+(/\d+|\.salvage\.\w+)$`)
	unreadFile = regexp.MustCompile(`^copies/[A-Z0-9]+(\.taken|\.replaced|/owner\.json|(/\d+|\.salvage\.\w+)/(span|resent))$`)
)

// Queues receives the messages. replication.Queues describes its methods.
type Queues interface {
	Create([]replication.Queue) error
	Import([]replication.Batch) error
}

// A Migration moves the messages of all old copies into the queues, in the background. It deletes a message from
// its copy only after the queues have synced it, and retries after a failure such as a full disk.
type Migration struct {
	// Read-only.
	fs       datadir.FS
	dataPath string
	options  diskqueue.Options
	queues   Queues
	log      hclog.Logger

	stop    context.CancelFunc
	running sync.WaitGroup
	done    atomic.Bool

	// Used only by the goroutine of Start.
	queued   int       // messages, counted per channel
	reported time.Time // when a failure was last logged
}

// New returns the Migration of a data directory. o configures the reads of the old disk queues.
func New(fsys datadir.FS, dataPath string, o diskqueue.Options, queues Queues, log hclog.Logger) *Migration {
	o.FS = fsys
	o.MinMessage, o.MaxMessage = headerSize, o.MaxMessage+deadlineSize
	m := &Migration{fs: fsys, dataPath: dataPath, options: o, queues: queues, log: log, stop: func() {}}
	_, err := fsys.Stat(m.path("copies"))
	m.done.Store(errors.Is(err, fs.ErrNotExist))
	return m
}

// Start begins the migration. The queues must be loaded.
func (m *Migration) Start() {
	for _, name := range []string{"copies.boot", "copies.taken"} { // the files of a primary
		if _, err := m.fs.Stat(m.path(name)); err == nil {
			m.fs.Remove(m.path(name)) // a file that remains has no effect
		}
	}
	if m.Done() {
		return
	}

	ctx, stop := context.WithCancel(context.Background())
	m.stop = stop
	m.running.Go(func() {
		err := m.retry(ctx, func() error { return m.migrate(ctx, "copies") })
		if m.queued > 0 {
			m.log.Warn("queued the messages that an earlier version had stored for other nsqds; "+
				"those that their primary still has are delivered twice", "messages", m.queued, "complete", err == nil)
		}
		m.done.Store(err == nil)
	})
}

// Stop interrupts the migration and waits for its goroutine. The next Migration continues it.
func (m *Migration) Stop() {
	m.stop()
	m.running.Wait()
}

// Done reports whether no message remains in an old copy.
func (m *Migration) Done() bool { return m.done.Load() }

func (m *Migration) path(name string) string { return filepath.Join(m.dataPath, name) }

// retry calls step until it succeeds or ctx is done.
func (m *Migration) retry(ctx context.Context, step func() error) error {
	for ctx.Err() == nil {
		err := step()
		if err == nil {
			return nil
		}
		if ctx.Err() == nil && time.Since(m.reported) >= reportInterval {
			m.reported = time.Now()
			m.log.Error("failed to queue the messages that an earlier version has stored for other nsqds; "+
				"keeping their files and retrying", "dir", m.path("copies"), "err", err)
		}
		ctxtime.Sleep(ctx, retryInterval)
	}
	return ctx.Err()
}

// migrate queues the messages in and below dir, which is relative to the data directory, and deletes their files.
// A failure in one copy does not delay the others.
func (m *Migration) migrate(ctx context.Context, dir string) error {
	if info, err := m.fs.Stat(m.path(dir)); errors.Is(err, fs.ErrNotExist) || (err == nil && !info.IsDir()) {
		return nil
	}
	files, err := datadir.Names(m.fs, m.path(dir))
	if err != nil {
		return err
	}
	slices.Sort(files)
	if copyDir.MatchString(dir) {
		if err := m.migrateCopy(ctx, m.path(dir), files); err != nil {
			return fmt.Errorf("migrate %s: %w", dir, err)
		}
	}

	for _, file := range files {
		if name := path.Join(dir, file); formatDir.MatchString(name) {
			err = errors.Join(err, m.migrate(ctx, name))
		} else if unreadFile.MatchString(name) {
			m.fs.Remove(m.path(name)) // a file that remains has no effect
		}
	}
	// The directory stays if it has other files, such as the .bad files with corrupt data.
	if rest, errList := datadir.Names(m.fs, m.path(dir)); errList == nil && len(rest) == 0 {
		m.fs.Remove(m.path(dir))
	}
	return err
}
