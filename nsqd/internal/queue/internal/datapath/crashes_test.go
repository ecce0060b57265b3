package datapath

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

func TestCrashRecordCountsRecentCrashes(t *testing.T) {
	const format1 = `{"format":1,"count":2,"first":900,"last":950}`
	for _, c := range []struct {
		name, stored string
		now          int64
		want         crashRecord
	}{
		{"continues a run", format1, 1000, crashRecord{Format: 1, Count: 3, First: 900, Last: 1000}},
		{"after a process that synced", `{"format":1,"syncs":true}`, 1000, crashRecord{Format: 1, Count: 1, First: 1000, Last: 1000, synced: true}},
		{"long after the last crash", format1, 5000, crashRecord{Format: 1, Count: 1, First: 5000, Last: 5000}},
		{"empty file", "", 1000, crashRecord{Format: 1, Count: 1, First: 1000, Last: 1000}},
		{"later format", `{"format":2,"count":9,"last":950,"syncs":true}`, 1000, crashRecord{Format: 1, Count: 1, First: 1000, Last: 1000}},
	} {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, crashFile), []byte(c.stored), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := recordStart(datadir.OS, dir, time.Unix(c.now, 0), false); got != c.want || err != nil {
			t.Errorf("%s: got %+v, %v; want %+v", c.name, got, err, c.want)
		}
		if err := recordExit(datadir.OS, dir); err != nil {
			t.Fatal(err)
		}
		if got, err := recordStart(datadir.OS, dir, time.Unix(c.now, 0), false); got.Count != 0 || err != nil {
			t.Errorf("%s, after a graceful exit: got %+v, %v; want no crashes", c.name, got, err)
		}
	}
}
