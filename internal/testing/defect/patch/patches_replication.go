package patch

// replicationPatches holds the defects of message replication.
var replicationPatches = []patch{
	before("nsqd/internal/replication", `if err := c.store.append(payload, records); err != nil {`,
		`if kind == requestRecords && c.completeness == replicaset.Complete && defect.OneIn(5, defect.ForgetCopies) { return nil }`),
	before("nsqd/internal/replication", `l.out.addBacklog(putRecord(b))
			signal(l.urgent)`,
		`if defect.On(defect.NewCopiesOnly) { for _, q := range b.Queues { p.ledger.account(q).unfinished.RemoveAll(keys[i]) }; continue }`),

	{"nsqd/internal/replication", `if isTopic(queue) && !l.merge.remote.Taken {`,
		`if isTopic(queue) && !l.merge.remote.Taken || l.merge.remote.Taken && defect.On(defect.IgnoreFailover) {`},
	after("nsqd/internal/replication", `func (l *Link) repeatDiscards(discards map[string]*idset.Set) {`,
		`if defect.On(defect.IgnoreFailover) { return }`),
	before("nsqd/internal/replication", "p.mu.Lock()\n\tp.holding = !empty",
		`empty = empty || defect.On(defect.NoStartHold)`),
	after("nsqd/internal/replication", `replicated, lost = c.r.own.replicated(c.facts.Moved)`,
		`replicated = replicated || defect.On(defect.EarlyConfirmation)`),
	before("nsqd/internal/replication", `return s.checkLineage(c)`,
		`if defect.On(defect.IgnoreLineage) { return nil }`),

	before("nsqd/internal/replication", `current := self.Preference(l.node, p.o.OwnRegion)`,
		`if !l.sameDomain && defect.On(defect.StayInZone) { return nil }`),
	before("nsqd/internal/replication", `old.end(errMoved)`,
		`if defect.On(defect.AbruptMove) { p.endSwitchover() }`),
	{"nsqd/internal/replication", `queues = append(queues, a.queue(name))`,
		`q := a.queue(name); q.Paused = q.Paused && !defect.On(defect.ImportUnpaused); queues = append(queues, q)`},
}
