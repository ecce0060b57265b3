package datapath

import (
	"encoding/json"
	"path/filepath"
	"time"

	"nsqraft/internal/api/progress"
	"nsqraft/nsqd/internal/datadir"
)

// crashFile exists in the data directory from startup until a graceful exit, so finding it at startup
// means that the previous process crashed. It is not synced, and nsqd runs without it, because it only
// serves diagnostics and selects a failover delay.
const crashFile = "nsqd.crashes.json"

// A crashRecord is the content of crashFile. Times are those of the restarts, in Unix seconds.
type crashRecord struct {
	Format int   `json:"format"` // 1
	Count  int   `json:"count"`  // crashes in the current run
	First  int64 `json:"first"`
	Last   int64 `json:"last"`

	Syncs bool `json:"syncs,omitempty"` // the process that wrote the file syncs its publishes

	synced bool // the process before it did
}

func hasCrashFile(fsys datadir.FS, dir string) bool {
	_, err := fsys.Stat(filepath.Join(dir, crashFile))
	return err == nil
}

// recordStart updates crashFile in dir for a start at now, and returns its new content. The record is
// valid even if it could not be written. syncs is the new value of crashRecord.Syncs.
func recordStart(fsys datadir.FS, dir string, now time.Time, syncs bool) (crashRecord, error) {
	path := filepath.Join(dir, crashFile)
	r := crashRecord{Format: 1}
	if text, err := datadir.ReadFile(fsys, path); err == nil {
		// A power failure may leave the file empty or damaged, which is still a crash.
		intact := json.Unmarshal(text, &r) == nil && r.Format == 1
		synced := intact && r.Syncs
		if !intact || now.Sub(time.Unix(r.Last, 0)) > progress.CrashGap {
			r = crashRecord{Format: 1, First: now.Unix()}
		}
		r.synced = synced
		r.Count++
		r.Last = now.Unix()
	}
	r.Syncs = syncs
	text, err := json.Marshal(r)
	if err != nil {
		return r, err
	}
	return r, datadir.WriteFile(fsys, path, text)
}

// recordExit removes crashFile from dir.
func recordExit(fsys datadir.FS, dir string) error {
	return datadir.RemoveIfExists(fsys, filepath.Join(dir, crashFile))
}

// measure returns the record in the form of /stats.
func (r crashRecord) measure(now time.Time) progress.Crashes {
	if r.Count == 0 {
		return progress.Crashes{}
	}
	return progress.Crashes{
		Count: r.Count,
		For:   progress.Seconds(now.Sub(time.Unix(r.First, 0))),
		Since: progress.Seconds(now.Sub(time.Unix(r.Last, 0))),

		Synced: r.synced,
	}
}
