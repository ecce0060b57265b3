package patch

// storagePatches holds the defects of nsqd's disk queues and its redo log.
var storagePatches = []patch{
	{"nsqd/internal/redo", `f.file.SyncData()`,
		`func() error { if defect.On(defect.UnsyncedLog) { return nil }; return f.file.SyncData() }()`},
	before("nsqd/internal/redo", `c := new(checkpoint)`,
		`if defect.On(defect.EmptyCheckpoint) { upTo = 0 }`),
	before("nsqd/internal/redo", `if info.Size() > c.size {`,
		`if defect.On(defect.KeepUncommitted) { return errors.Join(c.writeTo(f), f.Sync()) }`),
	before("nsqd/internal/redo", `return f.Sync()`,
		`if defect.On(defect.UnsyncedRecovery) { return nil }`),
	after("nsqd/internal/redo", `func (s *smallFile) appendRecordLocked(frame []byte) []byte {`,
		`omits := func(d defect.Defect, pattern string) bool { ok, _ := filepath.Match(pattern, s.name); return ok && defect.On(d) }
		if omits(defect.UnloggedPositions, "*.meta.dat") || omits(defect.UnloggedReadMark, "*.read.dat") || omits(defect.UnloggedState, "*.state.dat") { return frame }`),
	before("nsqd/internal/redo", `at, found := b.bodies[sum]`,
		`if defect.On(defect.UnloggedOrigins) && bytes.HasSuffix([]byte(name), []byte(".origins.dat")) { b.frame = appendRecord(b.frame, kindSize, name, offset+int64(len(data))); return true }`),

	after("nsqd/internal/redo", `func (s *pageSums) appendLocked(b []byte, offset int64) {`,
		`if defect.On(defect.UnverifiedPages) { return }`),
	before("nsqd/internal/redo", `clear(tail[index(w.from):index(w.to)])`,
		`if defect.On(defect.KeepTornWrite) { return }`),
	before("nsqd/internal/diskqueue", `e, err := r.entries.find(offset, prefix+n, w.end)`,
		`if defect.On(defect.SkipLoneMessage) { return false, nil }`),
	{"nsqd/internal/redo", `f.Truncate(from)`,
		`func() error { if defect.On(defect.ReuseFailedRange) { return nil }; return f.Truncate(from) }()`},
	{"nsqd/internal/redo", `if info.Size() <= offset {`,
		`if info.Size() <= offset || defect.On(defect.ReuseFailedRange) {`},
	{"nsqd/internal/diskqueue", `!q.o.Logged || hasZeroedSector(`,
		`!q.o.Logged || defect.On(defect.UnloggedChecksums) || hasZeroedSector(`},
	{"nsqd/internal/diskqueue", `d.Unsynced = reason == reasonReplaceable`,
		`d.Unsynced = !defect.On(defect.UnloggedChecksums) && reason == reasonReplaceable`},
	after("nsqd/internal/diskqueue", `func (q *Queue) letGo() error {`,
		`if defect.On(defect.UnsyncedBacklog) { return nil }`),
}
