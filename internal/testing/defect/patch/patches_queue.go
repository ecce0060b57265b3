package patch

// queuePatches holds the defects of nsqd's topics, channels and clients.
var queuePatches = []patch{
	before("nsqd/internal/queue", `channels, receipt, err := t.admitAndStore(b, delay)`,
		`if defect.On(defect.DeliverNothing) || defect.OneIn(100, defect.DropMessages) { return Pending{topic: t}, nil }
		if defect.OneIn(100, defect.CorruptMessages) { b.chunks[0].frames[frameHeader] ^= 1 }`),
	after("nsqd/internal/queue", `func (t *Topic) retainLocked() *retention {`, `if defect.On(defect.NoRetention) { return nil }`),

	before("nsqd/internal/queue", `return p.to.topic.env.syncStores(p.to.store)`,
		`if defect.On(defect.UnsyncedImport) { return nil }`),
	{"nsqd/internal/queue", "t.dead.snapshots.Add(1)\n\tt.excludePuts()()",
		"t.dead.snapshots.Add(1)\n\tif !defect.On(defect.RacySnapshot) { t.excludePuts()() }"},
	{"nsqd/internal/queue", `q.replication.forwarding(to.topic)`,
		`if !defect.On(defect.EarlyFinish) { q.replication.forwarding(to.topic) }`},
	after("nsqd/internal/queue", `func (q Ref) countedLocked() queueSize {`,
		`if defect.On(defect.CountRecovered) { return q.sizeLocked() }`),

	after("nsqd/internal/tcp", `err := first.publish.Sync()`,
		`if defect.On(defect.EarlyAcknowledgement) { p.mu.Lock(); group, p.added = append(group, p.added...), nil; p.mu.Unlock() }`),
	after("nsqd/internal/tcp", `func (p *pipeline) post(frames []byte) {`,
		`if defect.On(defect.ReorderedResponse) { p.client.sendResponses(frames); return }`),

	after("nsqd/internal/queue", `func (t *Topic) loadRetention(saved *datapath.SavedRetention) {`,
		`if defect.On(defect.ForgetRetention) { saved = nil }`),
	after("nsqd/internal/queue", `func (p *importPart) passRetained() error {`,
		`if defect.On(defect.ImportOnlyRetained) { return nil }`),

	after("nsqd/internal/queue", `func (t *Topic) followsBacklogLocked(n int) bool {`,
		`if defect.On(defect.OvertakeBacklog) { return false }`),
	after("nsqd/internal/queue", `keepFrom, kept := b.held.unchangedTail()`,
		`if defect.On(defect.RequeueReadAhead) { keepFrom, kept = 1<<62, 0 }`),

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
	{"nsqd/internal/queue", `func(b *backlog) { stores = append(stores, b.store) }`,
		`func(b *backlog) { if !defect.On(defect.UnsyncedMove) { stores = append(stores, b.store) } }`},

	after("nsqd/internal/queue", `func (b *backlog) deferredOnDiskLocked(now int64) int64 {`,
		`if defect.On(defect.AllDeferred) { return b.backendDepthLocked() }`),
	{"nsqd/internal/queue", `t.channel(sc.Name, sc.Paused,`,
		`t.channel(sc.Name, sc.Paused && !defect.On(defect.ForgetPause),`},
}
