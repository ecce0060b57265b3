package patch

// storagePatches holds the defects of nsqd's disk queues and its message log.
var storagePatches = []patch{
	{"nsqd/internal/msglog", `e.err = f.file.SyncData()`,
		`if !defect.On(defect.UnsyncedLog) { e.err = f.file.SyncData() }`},
	{"nsqd/internal/datadir", `err = f.SyncData()`,
		`if !defect.On(defect.UnsyncedSpill) { err = f.SyncData() }`},
	after("nsqd/internal/msglog", `func (w *writer) begin(c commit) error {`,
		`if defect.On(defect.EarlyReuse) { w.current = 1 - w.current }`),
	before("nsqd/internal/msglog", `extents := r.view.Extents
		if !all {`,
		`if all && r.hasFile && defect.On(defect.MissedTransit) { continue }`),
	before("nsqd/internal/msglog", `s.released, s.stored = released, stored`,
		`if defect.On(defect.ReplayFinished) { released = Position{} }`),
	before("nsqd/internal/msglog", `c.small = append(c.small, smallState{s.name, s.content})`,
		`omits := func(d defect.Defect, suffix string) bool { return len(s.name) > len(suffix) && s.name[len(s.name)-len(suffix):] == suffix && defect.On(d) }
		if omits(defect.UnloggedPositions, ".meta.dat") || omits(defect.UnloggedReadMark, ".read.dat") || omits(defect.UnloggedState, ".state.dat") { continue }`),
	after("nsqd/internal/msglog", `func (a appender) Write(b []byte) (int, error) {`,
		`if defect.On(defect.UnloggedOrigins) && bytes.HasSuffix([]byte(a.run.stream.name), []byte(".origins.dat")) { defer a.run.stream.omitFromCommits() }`),
	before("nsqd/internal/msglog", `func (s *Stream) listLocked() {`,
		`func (s *Stream) omitFromCommits() {
			s.log.mu.Lock()
			defer s.log.mu.Unlock()
			s.file.logged = s.file.view.Size()
		}`),
	{"nsqd/internal/datadir", `if info.Size() <= offset {`,
		`if info.Size() <= offset || defect.On(defect.ReuseFailedRange) {`},
	before("nsqd/internal/datadir", `info, err := f.Stat()
	if err == nil && info.Size() > offset {`,
		`if defect.On(defect.ReuseFailedRange) { return errors.Join(write(f), f.SyncData(), fsys.SyncDir(filepath.Dir(path))) }`),
	before("nsqd/internal/diskqueue", `return cmp.Or(err, checksums.SyncData())`,
		`if defect.On(defect.UnloggedChecksums) { return err }`),
	{"nsqd/internal/diskqueue", `!q.Logged() || hasZeroedSector(`,
		`!q.Logged() || defect.On(defect.UnloggedChecksums) || hasZeroedSector(`},
	{"nsqd/internal/diskqueue", `d.Unsynced = reason == reasonReplaceable`,
		`d.Unsynced = !defect.On(defect.UnloggedChecksums) && reason == reasonReplaceable`},
	after("nsqd/internal/diskqueue", `func (q *Queue) letGo() error {`,
		`if defect.On(defect.UnsyncedBacklog) { return nil }`),
}
