package diskqueue

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestDeletedOpenSegmentLosesNoMessage(t *testing.T) {
	all := nsqMessages(0, 9)
	for name, find := range map[string]func(*testing.T, *Queue){
		"sync":   func(t *testing.T, q *Queue) { must(t, q.Sync()) },
		"Close":  func(*testing.T, *Queue) {},
		"Next":   func(t *testing.T, q *Queue) { want(t, drain(t, q), all[1:6]) },
		"Peek":   func(t *testing.T, q *Queue) { wantUnread(t, q, all[1:6], false) },
		"Reread": func(t *testing.T, q *Queue) { want(t, rereadAll(t, q, 1), all[:1]) },
	} {
		t.Run(name, func(t *testing.T) {
			var r reports
			dir := t.TempDir()
			q := mustOpen(t, dir, checksumOptions(&r))
			mustPut(t, q, all[0])
			drain(t, q)
			must(t, q.flush(true)) // the reader has no descriptor
			mustPut(t, q, all[1:3]...)
			must(t, os.Remove(filepath.Join(dir, segmentName(0))))
			must(t, os.Remove(filepath.Join(dir, checksumName(0))))

			mustPut(t, q, all[3:6]...)
			find(t, q)
			mustPut(t, q, all[6:]...)
			must(t, q.Close())

			wantUnread(t, mustOpen(t, dir, checksumOptions(&r)), all, false)
			if _, err := os.Stat(filepath.Join(dir, checksumName(0))); err != nil || len(r.all()) > 0 {
				t.Errorf("the checksum file: %v; reported %v; want that file and no report", err, r.all())
			}
		})
	}
}

func TestDeletedSegmentThatCannotBeRestoredAcceptsNoMessages(t *testing.T) {
	q, d, dir := openFaulty(t, checksumOptions(new(reports)))
	mustPut(t, q, nsqMessages(0, 3)...)
	must(t, os.Remove(filepath.Join(dir, segmentName(0))))
	d.set("write", syscall.ENOSPC)
	must(t, q.Sync())
	d.set("write", nil)

	mustPut(t, q, nsqMessages(3, 5)...)
	d.set("write", syscall.ENOSPC)
	want(t, drain(t, q), nsqMessages(3, 5))
}
