package patch

// before returns a patch that inserts code in front of the statement that starts with old.
func before(dir, old, code string) patch { return patch{dir, old, code + "\n" + old} }

// after returns a patch that inserts code after old, which must end a line of code.
func after(dir, old, code string) patch { return patch{dir, old, old + "\n" + code} }

// patches holds the code of all defects. Every patch must leave the behaviour unchanged unless its
// defect is selected. The functions whose names start with "seeded" are in testdata.
var patches = []patch{
	// lose-registrations and keep-closed change entries, both when applied and when replayed.
	before("lookupd/replica", `return m.Machine.Apply(entry)`,
		`entry = seededEntry(entry)`),
	before("lookupd/replica", "batch, err := fsm.Decode(entry.Data)\n\t\tif err != nil {\n\t\t\treturn 0, err",
		`entry = *seededEntry(&entry)`),
	{"lookupd/replica", `Verify: raftguard.Verify, Fatal: c.cannotApply`,
		`Verify: seededVerify(raftguard.Verify), Fatal: c.cannotApply`},

	after("lookupd/replica", `m.advanceMark(entry.Index)`,
		`if defect.OneIn(200, defect.SkipEntries) {
			m.Machine.StoreConfiguration(entry.Index, raft.Configuration{})
			return fsm.Outcome{}
		}`),
	{"lookupd/replica", `waited > d.opts.SessionGrace`,
		`(waited > d.opts.SessionGrace || waited > 0 && defect.On(defect.NoGrace))`},
	before("lookupd/replica/internal/storage", `return Identity{Format: dataFormat, Node: node, Instance: RandomID(8)}`,
		`if defect.On(defect.SameInstance) { return Identity{Format: dataFormat, Node: node, Instance: "of-old-times"} }`),
	after("lookupd/replica", `func (s *succession) watchLinks(ctx context.Context) {`,
		`if defect.On(defect.IgnoreLinks) { return }`),

	// no-sync affects the log, the log's own mark and the commit mark.
	after("lookupd/wal", `func (s *segment) sync() error {`,
		`if seededSkipsSync(s) { return nil }`),
	before("lookupd/wal", `if err := l.mark.Store(l.next); err != nil {`,
		`if seededSkipsSync(s) { l.next++; return s, at, nil }`),
	{"lookupd/replica/internal/storage", `s.Mark = mark`,
		`s.Mark = seededMark{mark}`},

	// The divergence checks would stop a member before nsqdrill could observe some defects.
	{"lookupd/replica", `last >= end && first <= applied`,
		`last >= end && first <= applied && !seededDivergence()`},
	before("lookupd/replica", `return l.contradicted(end.index, applied)`,
		`if seededDivergence() { return raftguard.ErrSnapshotRedundant }`),
	before("lookupd/replica", `l.contradicted(last.index, l.applied())`,
		`if seededDivergence() { return }`),
	after("lookupd/replica", `func (c *comparison) checkRenewal(req *peerpb.RenewRequest) error {`,
		`if seededDivergence() { return nil }`),
	{"lookupd/replica", `if applied <= d.quorum.raft.LastIndex() {`,
		`if applied <= d.quorum.raft.LastIndex() || seededDivergence() {`},

	// nsqlookupd: responses.
	after("lookupd/internal/session", `func (s *session) propose(m *fsmpb.Mutation) response {`,
		`if defect.On(defect.AckFirst) { s.reg.Submit(context.Background(), m); return response{} }`),
	after("lookupd/replica", `func (r *reads) confirm(ctx context.Context) (uint64, error) {`,
		`if defect.On(defect.ReadUnverified) { return r.quorum.raft.CommitIndex(), nil }`),
	after("lookupd/replica", `func (r *reads) consistent(ctx context.Context) (*fsm.View, error) {`,
		`if defect.On(defect.ReadOwnCopy) { return r.local.view(), nil }`),
	after("lookupd/replica", `func (c *localRegistry) restore(store *storage.Store, path string, log hclog.Logger) (replayed int64, err error) {`,
		`if defect.On(defect.ServeUnready) { return 0, nil }`),
	{"lookupd/replica", "(*fsm.View, error) {\n\tif !r.ready.Load() {",
		"(*fsm.View, error) {\n\tif !r.ready.Load() && !defect.On(defect.ServeUnready) {"},
	before("lookupd/internal/api", `if last := a.headerCache.Load();`,
		`if defect.On(defect.AlwaysFresh) { s.stale = 0 }
		if defect.OneIn(100, defect.IndexGoesBack) { s.index -= min(s.index, 10) }`),
	after("lookupd/internal/api", `func (a *Server) tombstoned(at, now time.Time) (hidden bool, until time.Time) {`,
		`if defect.On(defect.ShowTombstoned) { return false, time.Time{} }`),
	after("lookupd/internal/api", `func (a *Server) commit(r *http.Request, m *fsmpb.Mutation) (fsm.Result, error) {`,
		`if defect.OneIn(3, defect.RefuseWrites) { return 0, errNoLeader }`),
	after("lookupd/internal/api", `func (a *Server) awaitConsistent(ctx context.Context) error {`,
		`if defect.OneIn(10, defect.RefuseReads) { return errNoQuorum }`),

	// nsqlookupd: the overlay.
	{"lookupd/internal/api", `q.merged = !q.consistent`,
		`q.merged = !q.consistent && !defect.On(defect.HidePending)`},
	after("lookupd/internal/overlay", `func (p *pass) add(m *fsmpb.Mutation, commandSet uint32) {`,
		`if defect.On(defect.DropPending) && m.GetRegister() != nil { return }`),
	after("fsm", `func (s *state) fencedOut(topic, channel string, fence uint64) bool {`,
		`if defect.On(defect.NoFences) { return false }`),
	{"lookupd/internal/overlay", `slices.Contains(results[sh.from:sh.to], fsm.ResultStale)`,
		`slices.Contains(results[sh.from:sh.to], fsm.ResultStale) && !defect.On(defect.HideRejection)`},

	// nsqd.
	before("nsqd/internal/queue", `receipt, err := t.admitAndStore(b, delay)`,
		`if defect.On(defect.DeliverNothing) || defect.OneIn(100, defect.DropMessages) { return Pending{topic: t}, nil }
		if defect.OneIn(100, defect.CorruptMessages) { b.chunks[0].frames[frameHeader] ^= 1 }`),
	before("nsqd/internal/replication", `if err := c.store.append(payload, records); err != nil {`,
		`if kind == requestRecords && c.completeness == replicaset.Complete && defect.OneIn(5, defect.ForgetCopies) { return nil }`),
	before("nsqd/internal/replication", `l.out.addBacklog(putRecord(b.forRevision(l.remote.Revision)))
			signal(l.urgent)`,
		`if defect.On(defect.NewCopiesOnly) { for _, q := range b.Queues { p.ledger.account(q).unfinished.RemoveAll(keys[i]) }; continue }`),

	before("nsqd/internal/queue", `return p.commit.Sync(written.queue)`,
		`if defect.On(defect.UnsyncedImport) { return nil }`),
	{"nsqd/internal/queue", "t.excludePuts()()\n\tb, inMemory :=",
		"if !defect.On(defect.RacySnapshot) { t.excludePuts()() }\n\tb, inMemory :="},
	{"nsqd/internal/queue", `q.replication.forwarding(to.topic)`,
		`if !defect.On(defect.EarlyFinish) { q.replication.forwarding(to.topic) }`},
	after("nsqd/internal/queue", `func (q Ref) countedLocked() queueSize {`,
		`if defect.On(defect.CountRecovered) { return q.sizeLocked() }`),
	before("fsm", `ch.Wait = max(ch.Wait, m.Waits[i])`,
		`if defect.On(defect.LastIdleAnswer) { ch.Wait = 0 }`),

	{"nsqd/internal/replication", `if isTopic(queue) && !l.remote.Taken {`,
		`if isTopic(queue) && !l.remote.Taken || l.remote.Taken && defect.On(defect.IgnoreFailover) {`},
	after("nsqd/internal/replication", `func (l *Link) repeatDiscards(discards map[string]*idset.Set) {`,
		`if defect.On(defect.IgnoreFailover) { return }`),
	before("nsqd/internal/replication", "p.mu.Lock()\n\tp.holding = !empty",
		`empty = empty || defect.On(defect.NoStartHold)`),
	after("nsqd/internal/replication", `replicated, lost = c.r.own.replicated(c.facts.Moved)`,
		`replicated = replicated || defect.On(defect.EarlyConfirmation)`),

	before("nsqd/internal/replication", `current := self.Preference(l.node, p.o.OwnRegion)`,
		`if !l.sameDomain && defect.On(defect.StayInZone) { return nil }`),
	before("nsqd/internal/replication", `old.end(errMoved)`,
		`if defect.On(defect.AbruptMove) { p.endSwitchover() }`),

	after("nsqd/internal/tcp", `err := first.publish.Sync()`,
		`if defect.On(defect.EarlyAcknowledgement) { p.mu.Lock(); group, p.added = append(group, p.added...), nil; p.mu.Unlock() }`),
	after("nsqd/internal/tcp", `func (p *pipeline) post(frames []byte) {`,
		`if defect.On(defect.ReorderedResponse) { p.client.sendResponses(frames); return }`),

	before("nsqd/internal/queue", `b.markRewrittenLocked(stuck,`,
		`if defect.On(defect.TruncatedCopies) { for _, m := range rewrites { m.Body = m.Body[:len(m.Body)-1] } }`),
	after("nsqd/internal/queue", `m := &Message{notBefore: b.Until}`,
		`if p.foreign && defect.On(defect.ImportUndeferred) { m.notBefore = 0 }`),
	after("nsqd/internal/queue", `release := b.held.forget() - kept`,
		`if defect.On(defect.KeepFinished) { release = 0 }`),
	before("nsqd/internal/queue", `for _, r := range b.state.reads {`,
		`if defect.On(defect.ForgetGaps) { return true }`),
	before("nsqd/internal/queue", `u.notBefore = b.store.deadlines.Of(u.ID)`,
		`if u.finished && defect.On(defect.ForgetDeletions) { continue }`),
	before("nsqd/internal/queue", `m.Attempts, until = state.Attempts, state.Until`,
		`if defect.On(defect.ForgetAttempts) { state.Attempts = m.Attempts }; if defect.On(defect.ForgetDelays) { state.Until = 0 }`),
	before("nsqd/internal/queue/internal/chanstate", `if len(p.ranges) == 0 || at.Before(`,
		`if len(p.ranges) > 0 && defect.On(defect.WideRanges) { return p.ranges[0].Change }`),
	{"nsqd/internal/queue", `func(st *store) { queues = append(queues, st.queue) }`,
		`func(st *store) { if !defect.On(defect.UnsyncedMove) { queues = append(queues, st.queue) } }`},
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
	before("nsqd/internal/redo", `at, found := p.bodies[sum]`,
		`if defect.On(defect.UnloggedOrigins) && bytes.HasSuffix([]byte(name), []byte(".origins.dat")) { p.frame = appendRecord(p.frame, kindSize, name, offset+int64(len(b))); return true }`),

	after("nsqd/internal/redo", `func (s *pageSums) appendLocked(b []byte, offset int64) {`,
		`if defect.On(defect.UnverifiedPages) { return }`),
	before("nsqd/internal/redo", `clear(tail[index(w.from):index(w.to)])`,
		`if defect.On(defect.KeepTornWrite) { return }`),
	before("nsqd/diskqueue", `e, err := r.entries.find(offset, prefix+n, w.end)`,
		`if defect.On(defect.SkipLoneMessage) { return false, nil }`),
	{"nsqd/internal/redo", `f.Truncate(from)`,
		`func() error { if defect.On(defect.ReuseFailedRange) { return nil }; return f.Truncate(from) }()`},
	{"nsqd/internal/redo", `if info.Size() <= offset {`,
		`if info.Size() <= offset || defect.On(defect.ReuseFailedRange) {`},
	after("nsqd/internal/queue/internal/datapath", `func isLogged(name string) bool {`,
		`if defect.On(defect.UnloggedChecksums) && strings.HasSuffix(name, ".crc") { return false }`),
	{"nsqd/diskqueue", `(!q.o.Logged || hasZeroedSector(`,
		`(!q.o.Logged || defect.On(defect.UnloggedChecksums) || hasZeroedSector(`},
	{"nsqd/diskqueue", `d.Unsynced = reason == reasonReplaceable`,
		`d.Unsynced = !defect.On(defect.UnloggedChecksums) && reason == reasonReplaceable`},
	after("nsqd/diskqueue", `func (q *Queue) letGo() error {`,
		`if defect.On(defect.UnsyncedBacklog) { return nil }`),

	after("nsqd/internal/queue", `func (b *backlog) deferredOnDiskLocked(now int64) int64 {`,
		`if defect.On(defect.AllDeferred) { return b.backendDepthLocked() }`),
	{"nsqd/internal/queue", `t.channel(sc.Name, sc.Paused,`,
		`t.channel(sc.Name, sc.Paused && !defect.On(defect.ForgetPause),`},
	{"nsqd/internal/replication", `Queue{name, a.flags&flagPaused != 0}`,
		`Queue{name, a.flags&flagPaused != 0 && !defect.On(defect.ImportUnpaused)}`},
}
