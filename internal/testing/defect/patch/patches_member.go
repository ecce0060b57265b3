package patch

// memberPatches holds the defects of Raft members and their storage.
var memberPatches = []patch{
	// lose-registrations and keep-closed change entries, both when applied and when replayed.
	before("lookupd/internal/replica", `return m.Machine.Apply(entry)`,
		`entry = seededEntry(entry)`),
	before("lookupd/internal/replica", "batch, err := fsm.Decode(entry.Data)\n\t\tif err != nil {\n\t\t\treturn 0, err",
		`entry = *seededEntry(&entry)`),
	{"lookupd/internal/replica", `Verify: raftguard.Verify, Fatal: r.cannotApply`,
		`Verify: seededVerify(raftguard.Verify), Fatal: r.cannotApply`},

	after("lookupd/internal/replica", `m.advanceMark(entry.Index)`,
		`if defect.OneIn(200, defect.SkipEntries) {
			m.Machine.StoreConfiguration(entry.Index, raft.Configuration{})
			return fsm.Outcome{}
		}`),
	{"lookupd/internal/replica", `waited > d.opts.SessionGrace`,
		`(waited > d.opts.SessionGrace || waited > 0 && defect.On(defect.NoGrace))`},
	before("lookupd/internal/replica/internal/storage", `return Identity{Format: dataFormat, Node: node, Instance: RandomID(8)}`,
		`if defect.On(defect.SameInstance) { return Identity{Format: dataFormat, Node: node, Instance: "of-old-times"} }`),
	after("lookupd/internal/replica", `func (s *succession) watchLinks(ctx context.Context) {`,
		`if defect.On(defect.IgnoreLinks) { return }`),

	// no-sync affects the log, the log's own mark and the commit mark.
	after("lookupd/internal/wal", `func (s *segment) sync() error {`,
		`if seededSkipsSync(s) { return nil }`),
	before("lookupd/internal/wal", `if err := l.mark.Store(l.next); err != nil {`,
		`if seededSkipsSync(s) { l.next++; return s, at, nil }`),
	{"lookupd/internal/replica/internal/storage", `s.Mark = mark`,
		`s.Mark = seededMark{mark}`},

	// The divergence checks would stop a member before nsqdrill could observe some defects.
	{"lookupd/internal/replica", `last >= end && first <= applied`,
		`last >= end && first <= applied && !seededDivergence()`},
	before("lookupd/internal/replica", `return l.contradicted(end.index, applied)`,
		`if seededDivergence() { return raftguard.ErrSnapshotRedundant }`),
	before("lookupd/internal/replica", `l.contradicted(last.index, l.applied())`,
		`if seededDivergence() { return }`),
	after("lookupd/internal/replica", `func (c *comparison) checkRenewal(req *peerpb.RenewRequest) error {`,
		`if seededDivergence() { return nil }`),
	{"lookupd/internal/replica", `if applied <= d.quorum.raft.LastIndex() {`,
		`if applied <= d.quorum.raft.LastIndex() || seededDivergence() {`},
	after("lookupd/internal/replica", `func (r *reads) confirm(ctx context.Context) (uint64, error) {`,
		`if defect.On(defect.ReadUnverified) { return r.quorum.raft.CommitIndex(), nil }`),
	after("lookupd/internal/replica", `func (r *reads) consistent(ctx context.Context) (*fsm.View, error) {`,
		`if defect.On(defect.ReadOwnCopy) { return r.local.view(), nil }`),
	after("lookupd/internal/replica", `func (r *localRegistry) restore(store *storage.Store, path string, log hclog.Logger) (replayed int64, err error) {`,
		`if defect.On(defect.ServeUnready) { return 0, nil }`),
	{"lookupd/internal/replica", "(*fsm.View, error) {\n\tif !r.ready.Load() {",
		"(*fsm.View, error) {\n\tif !r.ready.Load() && !defect.On(defect.ServeUnready) {"},
	before("lookupd/internal/replica", `changedSince := func(conflict change) bool {`,
		`if defect.On(defect.LateWrites) { return }`),
}
