package patch

// frontendPatches holds the defects of nsqlookupd's front ends and its overlay.
var frontendPatches = []patch{
	after("lookupd/internal/session", `func (s *session) propose(m *fsmpb.Mutation) response {`,
		`if defect.On(defect.AckFirst) { s.reg.Submit(context.Background(), m); return response{} }`),
	before("lookupd/internal/api", `if last := s.headerCache.Load();`,
		`if defect.On(defect.AlwaysFresh) { next.stale = 0 }
		if defect.OneIn(100, defect.IndexGoesBack) { next.index -= min(next.index, 10) }`),
	after("lookupd/internal/api", `func (s *Server) tombstoned(at, now time.Time) (hidden bool, until time.Time) {`,
		`if defect.On(defect.ShowTombstoned) { return false, time.Time{} }`),
	after("lookupd/internal/api", `func (s *Server) commit(r *http.Request, m *fsmpb.Mutation) (fsm.Result, error) {`,
		`if defect.OneIn(3, defect.RefuseWrites) { return 0, errNoLeader }`),
	after("lookupd/internal/api", `func (s *Server) awaitConsistent(ctx context.Context) error {`,
		`if defect.OneIn(10, defect.RefuseReads) { return errNoQuorum }`),

	{"lookupd/internal/api", `q.merged = !q.consistent`,
		`q.merged = !q.consistent && !defect.On(defect.HidePending)`},
	after("lookupd/internal/overlay", `for _, m := range s.sent[:sent] {`,
		`if defect.On(defect.DropPending) && m.GetRegister() != nil { continue }`),
	{"lookupd/internal/overlay", `slices.Contains(results[sh.from:sh.to], fsm.ResultStale)`,
		`slices.Contains(results[sh.from:sh.to], fsm.ResultStale) && !defect.On(defect.HideRejection)`},
}
