package datapath

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/ctxtime"
	"nsqraft/nsqd/internal/datadir"
)

// badFileName matches the files in which nsqd preserves unusable data. It is narrow, because the data directory
// may be the working directory of other programs.
var badFileName = regexp.MustCompile(`^(nsqd\..+|.+\.diskqueue\.\d+\.dat)\.bad$`)

// badFileInterval is the time between two measurements of the .bad files.
const badFileInterval = time.Second

// A damageReport counts the messages that were skipped as damaged, and measures the .bad files. It is safe for
// concurrent use. Only survey and run do I/O, so that a hung disk does not block the statistics.
type damageReport struct {
	fs   datadir.FS
	dir  string
	wake chan struct{} // signals that a .bad file may be new; has capacity 1

	names []string // of the .bad files; owned by survey, and then by run

	mu       sync.Mutex
	totals   stats.Damage
	lastSkip time.Time
}

func newDamageReport(fsys datadir.FS, dir string) *damageReport {
	return &damageReport{fs: fsys, dir: filepath.Clean(dir), wake: make(chan struct{}, 1)}
}

// skipped counts messages of the named disk queue.
func (r *damageReport) skipped(queue string, messages int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.totals.Messages += messages
	r.totals.LastQueue = queue
	r.lastSkip = time.Now()
}

// preserved makes run look for new .bad files.
func (r *damageReport) preserved() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// stats returns the report in the form of /stats.
func (r *damageReport) stats() stats.Damage {
	r.mu.Lock()
	defer r.mu.Unlock()
	d := r.totals
	if d.Messages > 0 {
		d.Since = progress.Seconds(time.Since(r.lastSkip))
	}
	return d
}

// survey finds and measures the .bad files. After a failure, run tries again.
func (r *damageReport) survey() {
	names, err := datadir.Names(r.fs, r.dir)
	if err != nil {
		r.preserved()
		return
	}
	r.names = nil
	for _, name := range names {
		if filepath.Ext(name) == ".bad" && badFileName.MatchString(name) {
			r.names = append(r.names, name)
		}
	}
	r.measure()
}

// measure updates the size of the known .bad files, and forgets the removed ones.
func (r *damageReport) measure() {
	var bytes int64
	r.names = slices.DeleteFunc(r.names, func(name string) bool {
		info, err := r.fs.Stat(filepath.Join(r.dir, name))
		if err == nil {
			bytes += info.Size()
		}
		return errors.Is(err, fs.ErrNotExist)
	})

	r.mu.Lock()
	defer r.mu.Unlock()
	r.totals.BadFiles, r.totals.BadBytes = len(r.names), bytes
}

// run keeps the measurement current until ctx is done. It is idle while there is no .bad file.
func (r *damageReport) run(ctx context.Context) {
	for {
		if len(r.names) > 0 && len(r.wake) == 0 {
			r.measure()
		} else {
			select {
			case <-r.wake:
				r.survey()
			case <-ctx.Done():
				return
			}
		}

		if !ctxtime.Sleep(ctx, badFileInterval) {
			return
		}
	}
}
