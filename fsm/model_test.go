package fsm

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"nsqraft/fsm/fsmpb"
)

// A model is the reference implementation of the registry, with flat lists and linear scans. A
// Registry must behave identically.
type model struct {
	index, term uint64
	lives       []modelLife
	sessions    []modelSession // in the order they were opened
	topics      []string
	channels    [][2]string // topic, channel
	regs        []modelReg
	tombstones  []Tombstone
	deletions   []deletion
	strays      []Stray
	journal     []Note
	notices     []Note
	states      map[string]string // by ProducerID
	paused      [][2]string       // topic and channel; an empty channel means the topic
	copies      []Copy
	sets        []*fsmpb.ReplicaSet
	incidents   []*fsmpb.Incident
	imported    uint64
	cycle       modelLifeCycle

	policies        []*fsmpb.Policy
	policyRevision  uint64
	policiesChanged int64
	idleCheck       *fsmpb.IdleCheck

	// The index of the last mutation that changed each response.
	topicsChanged, nodesChanged, journalChanged, noticesChanged uint64
	changed                                                     map[string]uint64
}

type modelLife struct {
	node     string
	epoch    uint64
	orphaned bool
	since    uint64 // index of the orphaning, or 0
	sequence uint64
	results  []Result
	applied  uint64
}

// orphan orphans l at index, unless it is already orphaned.
func (l *modelLife) orphan(index uint64) {
	if !l.orphaned {
		l.orphaned, l.since = true, index
	}
}

type modelSession struct {
	id       SessionID
	info     *fsmpb.Producer
	inactive bool
	replayed bool
	aside    [][2]string // topic, channel: withdrawn by another session
}

// A modelReg is a registration. An empty channel means the topic itself.
type modelReg struct {
	id             SessionID
	topic, channel string
}

func newModel() *model {
	return &model{changed: make(map[string]uint64), states: make(map[string]string), cycle: newModelLifeCycle()}
}

func (w *model) apply(index, term uint64, b *fsmpb.Batch) Outcome {
	w.index, w.term, w.cycle.now = index, term, b.Time
	if b.Writer == "" {
		return Outcome{Status: StatusApplied, Index: index, Results: w.mutate(b)}
	}
	l := w.newest(b.Writer)
	known := func(s Status) Outcome {
		if l == nil {
			return Outcome{Status: s}
		}
		return Outcome{Status: s, Epoch: l.epoch, Sequence: l.sequence}
	}
	switch {
	case l != nil && b.Epoch < l.epoch:
		return known(StatusFenced)
	case l != nil && b.Epoch == l.epoch && b.Sequence == l.sequence:
		return Outcome{StatusApplied, l.applied, l.results, l.epoch, l.sequence}
	case l != nil && b.Epoch == l.epoch && b.Sequence != l.sequence+1:
		return known(StatusGap)
	case (l == nil || b.Epoch > l.epoch) && b.Sequence != 1:
		return known(StatusGap)
	}
	if l == nil || b.Epoch > l.epoch {
		for i := range w.lives {
			if w.lives[i].node == b.Writer {
				w.lives[i].orphan(index)
			}
		}
		w.lives = append(w.lives, modelLife{node: b.Writer, epoch: b.Epoch})
		w.dropSpentLives()
	}
	results := w.mutate(b)
	l = w.newest(b.Writer)
	l.sequence, l.results, l.applied = b.Sequence, results, index
	return Outcome{StatusApplied, index, results, b.Epoch, b.Sequence}
}

// mutate applies the mutations, and records which responses each one changed.
func (w *model) mutate(b *fsmpb.Batch) []Result {
	results := make([]Result, len(b.Mutations))
	for i, m := range b.Mutations {
		topics, nodes, names := w.topicAnswers(), w.producerLines(false), slices.Concat(w.topics, []string{""}, w.cycle.dormant)
		results[i] = w.mutateOne(b, m)
		for name, answer := range w.topicAnswers() {
			if before, known := topics[name]; !known || before != answer {
				w.changed[name] = w.index
			}
		}
		if !slices.Equal(nodes, w.producerLines(false)) {
			w.nodesChanged = w.index
		}
		if !slices.Equal(names, slices.Concat(w.topics, []string{""}, w.cycle.dormant)) {
			w.topicsChanged = w.index
		}
	}
	return results
}

func (w *model) topicAnswers() map[string]string {
	answers := make(map[string]string)
	for _, t := range w.topics {
		answers[t] = topicLine(t, w.channelsOf(t), w.producersOf(t, "")) + fmt.Sprintf("%q", w.pausedOf(t))
	}
	return answers
}

func (w *model) mutateOne(b *fsmpb.Batch, m *fsmpb.Mutation) Result {
	at := func(serial uint64) (SessionID, bool) {
		id := SessionID{b.Writer, b.Epoch, serial}
		return id, w.session(id) != nil
	}
	switch k := m.Kind.(type) {
	case *fsmpb.Mutation_OpenSession:
		id, _ := at(k.OpenSession.Session)
		info := k.OpenSession.Producer
		for _, s := range slices.Clone(w.sessions) {
			sameProducer := ProducerID(s.info) == ProducerID(info) && s.id.Node == id.Node && s.id.Epoch == id.Epoch
			if s.id == id || sameProducer {
				w.end(s.id)
			}
		}
		w.sessions = append(w.sessions, modelSession{id: id, info: info})
		w.found(info)
	case *fsmpb.Mutation_OpenBeside:
		id, known := at(k.OpenBeside.Session)
		if known {
			w.end(id)
		}
		w.sessions = append(w.sessions, modelSession{id: id, info: k.OpenBeside.Producer})
		w.found(k.OpenBeside.Producer)
	case *fsmpb.Mutation_Register:
		id, ok := at(k.Register.Session)
		if !ok {
			return ResultNoSession
		}
		if w.fencedOut(queue{k.Register.Topic, k.Register.Channel}, k.Register.Fence) {
			return ResultStale
		}
		w.know(k.Register.Topic, k.Register.Channel)
		w.hold(modelReg{id, k.Register.Topic, ""})
		w.hold(modelReg{id, k.Register.Topic, k.Register.Channel})
		w.dropAside(id, func(a [2]string) bool {
			return a[0] == k.Register.Topic && (a[1] == "" || a[1] == k.Register.Channel)
		})
	case *fsmpb.Mutation_Unregister:
		id, ok := at(k.Unregister.Session)
		if !ok {
			return ResultNoSession
		}
		producer := w.producer(id)
		w.recordUnregister(id, k.Unregister.Topic, k.Unregister.Channel)
		w.unregister(id, queue{k.Unregister.Topic, k.Unregister.Channel}, func(r modelReg) bool {
			return r.topic == k.Unregister.Topic &&
				(k.Unregister.Channel == "" || r.channel == k.Unregister.Channel) &&
				(r.id == id || (w.producer(r.id) == producer && w.orphaned(r.id)))
		})
		w.dropAside(id, func(a [2]string) bool {
			return a[0] == k.Unregister.Topic && (k.Unregister.Channel == "" || a[1] == k.Unregister.Channel)
		})
	case *fsmpb.Mutation_SetAside:
		id, ok := at(k.SetAside.Session)
		if !ok {
			return ResultNoSession
		}
		w.recordDisconnect(id)
		own := func(r modelReg) bool { return r.id == id }
		for _, r := range w.regs {
			if own(r) {
				w.session(id).aside = append(w.session(id).aside, [2]string{r.topic, r.channel})
			}
		}
		w.removeRegs(own)
		w.session(id).inactive = true
	case *fsmpb.Mutation_Withdraw:
		id, ok := at(k.Withdraw.Session)
		if !ok {
			return ResultNoSession
		}
		w.withdraw(id, k.Withdraw.Topic, k.Withdraw.Channel)
	case *fsmpb.Mutation_EndProducer:
		for _, s := range w.sessions {
			if ProducerID(s.info) == k.EndProducer.Producer && !w.orphaned(s.id) {
				return ResultStale
			}
		}
		for _, s := range slices.Clone(w.sessions) {
			if ProducerID(s.info) == k.EndProducer.Producer {
				w.end(s.id)
			}
		}
	case *fsmpb.Mutation_EndSession:
		id, ok := at(k.EndSession.Session)
		if !ok {
			return ResultNoSession
		}
		w.end(id)
	case *fsmpb.Mutation_FinishReplay:
		id, ok := at(k.FinishReplay.Session)
		if !ok {
			return ResultNoSession
		}
		w.session(id).replayed = true
		w.releaseAbsences(id, func(_ queue, since uint64) bool { return since < k.FinishReplay.Fence })
		producer := w.producer(id)
		for _, s := range slices.Clone(w.sessions) {
			if s.id != id && ProducerID(s.info) == producer && w.orphaned(s.id) {
				w.end(s.id)
			}
		}
	case *fsmpb.Mutation_SetActive:
		id, ok := at(k.SetActive.Session)
		if !ok {
			return ResultNoSession
		}
		w.session(id).inactive = !k.SetActive.Active
		if k.SetActive.Active {
			for _, a := range w.session(id).aside {
				vanishes := strings.HasSuffix(a[0], "#ephemeral")
				if !slices.Contains(w.topics, a[0]) && !vanishes {
					continue
				}
				w.know(a[0], "")
				w.hold(modelReg{id, a[0], ""})
				if slices.Contains(w.channels, a) || (vanishes && w.cycle.since == 0) || strings.HasSuffix(a[1], "#ephemeral") {
					w.know(a[0], a[1])
					w.hold(modelReg{id, a[0], a[1]})
				}
			}
			w.session(id).aside = nil
		}
	case *fsmpb.Mutation_SetState:
		id, ok := at(k.SetState.Session)
		if !ok {
			return ResultNoSession
		}
		w.states[w.producer(id)] = k.SetState.State
	case *fsmpb.Mutation_SetPaused:
		name := [2]string{k.SetPaused.Topic, k.SetPaused.Channel}
		if !slices.Contains(w.channels, name) && (name[1] != "" || !slices.Contains(w.topics, name[0])) {
			return ResultNotFound
		}
		w.forgetPaused(name)
		if k.SetPaused.Paused {
			w.paused = append(w.paused, name)
		}
	case *fsmpb.Mutation_SetCopy:
		i := slices.IndexFunc(w.copies, func(c Copy) bool { return c.Owner == k.SetCopy.Copy.Owner })
		switch {
		case i < 0 && k.SetCopy.After > 0, i >= 0 && w.copies[i].Index != k.SetCopy.After:
			return ResultStale
		case i >= 0:
			w.copies = slices.Delete(w.copies, i, i+1)
		}
		w.copies = append(w.copies, Copy{w.index, k.SetCopy.Copy})
	case *fsmpb.Mutation_RemoveCopy:
		i := slices.IndexFunc(w.copies, func(c Copy) bool { return c.Owner == k.RemoveCopy.Owner && c.Index == k.RemoveCopy.After })
		if i < 0 {
			return ResultStale
		}
		w.copies = slices.Delete(w.copies, i, i+1)
	case *fsmpb.Mutation_SetReplicaSet:
		i := slices.IndexFunc(w.sets, func(s *fsmpb.ReplicaSet) bool { return s.Primary.Id == k.SetReplicaSet.Primary })
		switch {
		case i < 0 && k.SetReplicaSet.Before > 0, i >= 0 && w.sets[i].Epoch != k.SetReplicaSet.Before:
			return ResultStale
		case i >= 0:
			w.sets = slices.Delete(w.sets, i, i+1)
		}
		if k.SetReplicaSet.Next != nil {
			w.sets = append(w.sets, k.SetReplicaSet.Next)
		}
	case *fsmpb.Mutation_UpdateIncidents:
		return w.updateIncidents(k.UpdateIncidents)
	case *fsmpb.Mutation_UpdatePolicies:
		u := k.UpdatePolicies
		if u.Before != w.policyRevision {
			return ResultStale
		}
		for i, p := range slices.Concat(u.Remove, u.Set) {
			w.policies = slices.DeleteFunc(w.policies, func(q *fsmpb.Policy) bool { return q.Topic == p.Topic && q.Channel == p.Channel })
			if i >= len(u.Remove) {
				w.policies = append(w.policies, p)
			}
		}
		w.policyRevision, w.policiesChanged = w.index, max(b.Time, w.policiesChanged+1)
		if u.Audit != nil {
			w.mutateOne(b, Record(u.Audit.Id, u.Audit.Entry))
		}
	case *fsmpb.Mutation_CreateTopic:
		if w.fencedOut(queue{k.CreateTopic.Topic, ""}, k.CreateTopic.Fence) {
			return ResultStale
		}
		w.know(k.CreateTopic.Topic, "")
	case *fsmpb.Mutation_CreateChannel:
		n := queue{k.CreateChannel.Topic, k.CreateChannel.Channel}
		if w.fencedOut(n, k.CreateChannel.Fence) {
			return ResultStale
		}
		w.know(n.topic, n.channel)
		w.pin(n)
	case *fsmpb.Mutation_EnableLifeCycle:
		w.cycle.since = cmp.Or(w.cycle.since, w.index)
	case *fsmpb.Mutation_EnableAbandonment:
		w.cycle.since, w.cycle.abandonment = cmp.Or(w.cycle.since, w.index), true
		clear(w.cycle.absent)
	case *fsmpb.Mutation_RecordExit:
		instance := k.RecordExit.Instance
		if !slices.Contains(w.cycle.exits, instance) {
			w.cycle.exits = append(w.cycle.exits, instance)
		}
		w.strays = slices.DeleteFunc(w.strays, func(s Stray) bool { return s.Producer.Instance == instance })
		w.incidents = slices.DeleteFunc(w.incidents, func(i *fsmpb.Incident) bool { return i.Kind == fsmpb.Incident_ABSENCE && i.Instance == instance })
	case *fsmpb.Mutation_StartIdleCheck:
		return w.startIdleCheck(k.StartIdleCheck)
	case *fsmpb.Mutation_AnswerIdleCheck:
		return w.answerIdleCheck(k.AnswerIdleCheck)
	case *fsmpb.Mutation_FinishIdleCheck:
		return w.finishIdleCheck(b, k.FinishIdleCheck)
	case *fsmpb.Mutation_KeepName:
		return w.keepName(k.KeepName)
	case *fsmpb.Mutation_ExpireChannel:
		return w.expireChannel(k.ExpireChannel)
	case *fsmpb.Mutation_DeleteTopic:
		topic := k.DeleteTopic.Topic
		w.recordDeleted(queue{topic, ""})
		w.removeRegs(func(r modelReg) bool { return r.topic == topic })
		w.forgetTopic(topic)
	case *fsmpb.Mutation_DeleteChannel:
		return w.deleteChannel(b, k.DeleteChannel.Topic, k.DeleteChannel.Channel)
	case *fsmpb.Mutation_Tombstone:
		for _, p := range w.producersOf(k.Tombstone.Topic, "") {
			if nodeAddress(p.Info) == k.Tombstone.Node {
				w.clearTombstone(k.Tombstone.Topic, p.ID)
				w.tombstones = append(w.tombstones, Tombstone{k.Tombstone.Topic, p.ID, time.Unix(0, b.Time)})
			}
		}
	case *fsmpb.Mutation_ClearTombstone:
		c := k.ClearTombstone
		if w.tombstonedAt(c.Topic, c.Producer).Equal(time.Unix(0, c.Time)) {
			w.clearTombstone(c.Topic, c.Producer)
		}
	case *fsmpb.Mutation_OrphanNode:
		o := k.OrphanNode
		selfOrphaning := o.Term == 0 && o.Node == b.Writer && o.Epoch == b.Epoch
		l := w.life(o.Node, o.Epoch)
		if (o.Term != w.term && !selfOrphaning) || l == nil {
			return ResultStale
		}
		l.orphan(w.index)
	case *fsmpb.Mutation_ReclaimNode:
		l := w.newest(k.ReclaimNode.Node)
		if k.ReclaimNode.Term != w.term || l == nil || l.epoch != k.ReclaimNode.Epoch {
			return ResultStale
		}
		l.orphaned, l.since = false, 0
	case *fsmpb.Mutation_EndNode:
		e := k.EndNode
		l := w.life(e.Node, e.Epoch)
		if e.Term != w.term || l == nil || !l.orphaned {
			return ResultStale
		}
		var serials []uint64
		for _, s := range w.sessions {
			if s.id.Node == e.Node && s.id.Epoch == e.Epoch {
				serials = append(serials, s.id.Serial)
			}
		}
		slices.Sort(serials)
		for i, serial := range serials {
			if e.Limit == 0 || i < int(e.Limit) {
				id := SessionID{e.Node, e.Epoch, serial}
				info := w.session(id).info
				w.end(id)
				if !slices.Contains(w.cycle.exits, info.Instance) && !slices.ContainsFunc(w.sessions, func(s modelSession) bool { return ProducerID(s.info) == ProducerID(info) }) {
					w.strays = append(w.strays, Stray{info, time.Unix(0, b.Time)})
				}
			}
		}
	case *fsmpb.Mutation_Record:
		for _, n := range w.journal {
			if n.ID == k.Record.Id {
				return ResultOK
			}
		}
		w.journal, w.journalChanged = append(w.journal, Note{w.index, k.Record.Id, k.Record.Entry}), w.index
		for tooMany(w.journal, 2000, 2<<20) {
			w.journal = w.journal[1:]
		}
	case *fsmpb.Mutation_Acknowledge:
		before := len(w.notices)
		w.notices = slices.DeleteFunc(w.notices, func(n Note) bool { return n.ID == k.Acknowledge.Problem })
		if len(k.Acknowledge.Notice) > 0 {
			w.notices = append(w.notices, Note{w.index, k.Acknowledge.Problem, k.Acknowledge.Notice})
		} else if len(w.notices) == before {
			return ResultOK
		}
		w.noticesChanged = w.index
		for tooMany(w.notices, 1000, math.MaxInt) {
			w.notices = w.notices[1:]
		}
	default:
		panic(fmt.Sprintf("the model does not implement %T: add it here", k))
	}
	return ResultOK
}

func tooMany(notes []Note, most, mostBytes int) bool {
	size := 0
	for _, n := range notes {
		size += len(n.ID) + len(n.Text)
	}
	return len(notes) > most || size > mostBytes
}

func (w *model) found(p *fsmpb.Producer) {
	same := func(id string, sameAddress bool) bool {
		return (id != "" && id == p.DataId) || (sameAddress && (id == "" || p.DataId == ""))
	}
	w.strays = slices.DeleteFunc(w.strays, func(s Stray) bool { return same(s.Producer.DataId, ProducerID(s.Producer) == ProducerID(p)) })
	w.incidents = slices.DeleteFunc(w.incidents, func(i *fsmpb.Incident) bool {
		return i.Kind == fsmpb.Incident_ABSENCE && same(i.DataId, i.Address == nodeAddress(p))
	})
}

func (w *model) updateIncidents(u *fsmpb.UpdateIncidents) Result {
	if u.ImportedThrough > 0 {
		if u.ImportedAfter != w.imported {
			return ResultStale
		}
		w.imported = u.ImportedThrough
	}
	find := func(kind fsmpb.Incident_Kind, id, address string) int {
		return slices.IndexFunc(w.incidents, func(i *fsmpb.Incident) bool {
			return i.Kind == kind && i.DataId == id && (id != "" || i.Address == address)
		})
	}
	for _, i := range u.Remove {
		if at := find(i.Kind, i.DataId, i.Address); at >= 0 && w.incidents[at].Since == i.Since {
			w.incidents = slices.Delete(w.incidents, at, at+1)
		}
	}
	for _, i := range u.Set {
		at := find(i.Kind, i.DataId, i.Address)
		registered := slices.ContainsFunc(w.sessions, func(s modelSession) bool { return i.DataId != "" && s.info.DataId == i.DataId })
		notAbsent := i.Kind == fsmpb.Incident_ABSENCE && (registered || slices.Contains(w.cycle.exits, i.Instance))
		repeated := at >= 0 && i.Messages == 0 && i.Instance != "" && w.incidents[at].Instance == i.Instance
		if notAbsent || repeated {
			continue
		}
		for _, id := range []string{i.DataId, ""} {
			if at := find(i.Kind, id, i.Address); at >= 0 {
				w.incidents = slices.Delete(w.incidents, at, at+1)
			}
		}
		w.incidents = append(w.incidents, i)
	}
	return ResultOK
}

// withdraw implements the rules of aside.go.
func (w *model) withdraw(id SessionID, topic, channel string) {
	if dropped := w.dropAside(id, func(a [2]string) bool {
		return a[0] == topic && (channel == "" || a[1] == channel)
	}); slices.Contains(dropped, [2]string{topic, channel}) {
		return
	}
	w.recordUnregister(id, topic, channel)
	var sharedAddress bool
	for _, a := range w.sessions {
		for _, b := range w.sessions {
			sharedAddress = sharedAddress || (a.id != b.id && a.id.Node == b.id.Node && a.id.Epoch == b.id.Epoch && !a.inactive && !b.inactive &&
				ProducerID(a.info) == w.producer(id) && ProducerID(b.info) == w.producer(id))
		}
	}
	heard := slices.Contains(w.regs, modelReg{id, topic, channel}) && !sharedAddress
	gone := func(r modelReg) bool {
		return r.topic == topic && (channel == "" || r.channel == channel) && w.producer(r.id) == w.producer(id) &&
			(r.id == id || w.orphaned(r.id) || (heard && SameNsqd(w.session(r.id).info, w.session(id).info)))
	}
	for _, r := range w.regs {
		if s := w.session(r.id); r.id != id && gone(r) {
			s.aside = append(s.aside, [2]string{r.topic, r.channel})
		}
	}
	w.unregister(id, queue{topic, channel}, gone)
}

// dropAside removes the selected set-aside registrations of a session, and returns them.
func (w *model) dropAside(id SessionID, gone func([2]string) bool) (dropped [][2]string) {
	s := w.session(id)
	s.aside = slices.DeleteFunc(s.aside, func(a [2]string) bool {
		if gone(a) {
			dropped = append(dropped, a)
		}
		return gone(a)
	})
	return dropped
}

func (w *model) deleteChannel(b *fsmpb.Batch, topic, channel string) Result {
	w.deletions = slices.DeleteFunc(w.deletions, func(d deletion) bool {
		apart := time.Duration(b.Time - d.time).Abs()
		return apart > 5*time.Second
	})
	if channel != "" {
		w.recordDeleted(queue{topic, channel})
	}
	if i := slices.Index(w.channels, [2]string{topic, channel}); i >= 0 {
		w.removeRegs(func(r modelReg) bool { return r.topic == topic && r.channel == channel })
		w.forgetChannel(topic, channel)
		w.deletions = append(w.deletions, deletion{topic, channel, b.Time, []string{b.Writer}})
		return ResultOK
	}
	for i, d := range w.deletions {
		if d.topic == topic && d.channel == channel && !slices.Contains(d.nodes, b.Writer) {
			told := append(slices.Clone(d.nodes), b.Writer)
			slices.Sort(told)
			w.deletions[i].nodes = told
			return ResultOK
		}
	}
	return ResultNotFound
}

func (w *model) life(node string, epoch uint64) *modelLife {
	for i := range w.lives {
		if w.lives[i].node == node && w.lives[i].epoch == epoch {
			return &w.lives[i]
		}
	}
	return nil
}

func (w *model) newest(node string) *modelLife {
	var newest *modelLife
	for i := range w.lives {
		if l := &w.lives[i]; l.node == node && (newest == nil || l.epoch > newest.epoch) {
			newest = l
		}
	}
	return newest
}

func (w *model) session(id SessionID) *modelSession {
	for i := range w.sessions {
		if w.sessions[i].id == id {
			return &w.sessions[i]
		}
	}
	return nil
}

func (w *model) producer(id SessionID) string { return ProducerID(w.session(id).info) }

func (w *model) orphaned(id SessionID) bool { return w.life(id.Node, id.Epoch).orphaned }

func (w *model) know(topic, channel string) {
	if !slices.Contains(w.topics, topic) {
		w.topics = append(w.topics, topic)
		w.forgetDormant(topic)
	}
	pair := [2]string{topic, channel}
	if channel != "" && !slices.Contains(w.channels, pair) {
		w.channels = append(w.channels, pair)
		if w.cycle.since > 0 && !ephemeral(channel) {
			w.cycle.released[queue{topic, channel}] = w.cycle.now
		}
		w.deletions = slices.DeleteFunc(w.deletions, func(d deletion) bool {
			return d.topic == topic && d.channel == channel
		})
	}
}

func (w *model) hold(r modelReg) {
	for n := range w.cycle.abandoned {
		if n.topic == r.topic && !w.served(r.topic) {
			w.cycle.released[n] = w.cycle.now
		}
	}
	w.cancelExpiry(queue{r.topic, r.channel})
	if !slices.Contains(w.regs, r) {
		w.regs = append(w.regs, r)
	}
}

// removeRegs removes the selected registrations, and the tombstones and ephemeral names that
// depended on them.
func (w *model) removeRegs(gone func(modelReg) bool) {
	before := slices.Clone(w.regs)
	w.regs = slices.DeleteFunc(w.regs, gone)
	for _, r := range before {
		left := func(same func(modelReg) bool) bool { return slices.ContainsFunc(w.regs, same) }
		if !left(func(o modelReg) bool { return o.topic == r.topic && w.producer(o.id) == w.producer(r.id) }) {
			w.clearTombstone(r.topic, w.producer(r.id))
		}
		if strings.HasSuffix(r.channel, "#ephemeral") &&
			!left(func(o modelReg) bool { return o.topic == r.topic && o.channel == r.channel }) {
			w.forgetChannel(r.topic, r.channel)
		}
		if strings.HasSuffix(r.topic, "#ephemeral") && !left(func(o modelReg) bool { return o.topic == r.topic }) {
			w.retire(r.topic)
		}
	}
}

func (w *model) forgetTopic(topic string) {
	for _, name := range append(w.channelsOf(topic), "") {
		w.forgetPaused([2]string{topic, name})
		w.pin(queue{topic, name})
	}
	w.forgetDormant(topic)
	w.topics = slices.DeleteFunc(w.topics, func(t string) bool { return t == topic })
	w.channels = slices.DeleteFunc(w.channels, func(c [2]string) bool { return c[0] == topic })
}

func (w *model) forgetPaused(name [2]string) {
	w.paused = slices.DeleteFunc(w.paused, func(p [2]string) bool { return p == name })
}

// pausedOf returns the paused channels of a topic, sorted. "" stands for the topic itself.
func (w *model) pausedOf(topic string) (names []string) {
	for _, p := range w.paused {
		if p[0] == topic {
			names = append(names, p[1])
		}
	}
	slices.Sort(names)
	return names
}

func (w *model) forgetChannel(topic, channel string) {
	w.forgetPaused([2]string{topic, channel})
	w.channels = slices.DeleteFunc(w.channels, func(c [2]string) bool { return c == [2]string{topic, channel} })
	w.pin(queue{topic, channel})
	if len(w.channelsOf(topic)) == 0 {
		w.forgetDormant(topic)
	}
}

func (w *model) end(id SessionID) {
	w.recordDisconnect(id)
	w.removeRegs(func(r modelReg) bool { return r.id == id })
	producer := w.producer(id)
	w.sessions = slices.DeleteFunc(w.sessions, func(s modelSession) bool { return s.id == id })
	if !slices.Contains(w.producerIDs(), producer) {
		delete(w.states, producer)
	}
	w.dropSpentLives()
}

func (w *model) dropSpentLives() {
	w.lives = slices.DeleteFunc(w.lives, func(l modelLife) bool {
		return l.epoch != w.newest(l.node).epoch && w.sessionsOf(l) == 0
	})
}

func (w *model) sessionsOf(l modelLife) int {
	n := 0
	for _, s := range w.sessions {
		if s.id.Node == l.node && s.id.Epoch == l.epoch {
			n++
		}
	}
	return n
}

func (w *model) clearTombstone(topic, producer string) {
	w.tombstones = slices.DeleteFunc(w.tombstones, func(t Tombstone) bool {
		return t.Topic == topic && t.Producer == producer
	})
}

func (w *model) tombstonedAt(topic, producer string) time.Time {
	for _, t := range w.tombstones {
		if t.Topic == topic && t.Producer == producer {
			return t.Time
		}
	}
	return time.Time{}
}

func (w *model) channelsOf(topic string) []string {
	var names []string
	for _, c := range w.channels {
		if c[0] == topic {
			names = append(names, c[1])
		}
	}
	slices.Sort(names)
	return names
}

// producersOf returns the producers of the channel, or of the topic if channel is empty.
func (w *model) producersOf(topic, channel string) []TopicProducer {
	var found []TopicProducer
	for _, id := range w.producerIDs() {
		p := TopicProducer{ID: id, TombstonedAt: w.tombstonedAt(topic, id)}
		listed := false
		for _, s := range w.sessions {
			if ProducerID(s.info) != id {
				continue
			}
			p.Info = s.info
			if slices.Contains(w.regs, modelReg{s.id, topic, ""}) && !s.inactive {
				p.Active = true
			}
			listed = listed || slices.Contains(w.regs, modelReg{s.id, topic, channel})
		}
		if listed {
			found = append(found, p)
		}
	}
	return found
}

func (w *model) producerIDs() []string {
	var ids []string
	for _, s := range w.sessions {
		ids = append(ids, ProducerID(s.info))
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// producerLines describes the producers as /nodes does, and adds their sessions if withSessions is
// set.
func (w *model) producerLines(withSessions bool) []string {
	var lines []string
	for _, id := range w.producerIDs() {
		var (
			info   *fsmpb.Producer
			active bool
			topics []string
			opened []SessionID
		)
		for _, s := range w.sessions {
			if ProducerID(s.info) == id {
				info = s.info
				active = active || !s.inactive
				if withSessions {
					opened = append(opened, s.id)
				}
			}
		}
		for _, r := range w.regs {
			if r.channel == "" && w.producer(r.id) == id {
				topics = append(topics, r.topic)
			}
		}
		slices.Sort(topics)
		topics = slices.Compact(topics)
		for i, t := range topics {
			topics[i] += tombstoneMark(w.tombstonedAt(t, id))
		}
		lines = append(lines, producerLine(id, described(info)+stateMark(w.states[id]), active, opened, topics))
	}
	return lines
}

func (w *model) dump() dump {
	all := dump{LifeCycle: w.cycle.lines(w.unregisteredChannels())}
	for _, l := range w.lives {
		all.Lives = append(all.Lives, Life{l.node, l.epoch, l.orphaned, l.since, w.sessionsOf(l), l.sequence})
	}
	slices.SortFunc(all.Lives, func(a, b Life) int {
		return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Epoch, b.Epoch))
	})
	sessions := slices.Clone(w.sessions)
	slices.SortFunc(sessions, func(a, b modelSession) int { return a.id.compare(b.id) })
	for _, s := range sessions {
		view := Session{
			ID: s.id, Producer: ProducerID(s.info), Info: s.info,
			Inactive: s.inactive, Replayed: s.replayed, Orphaned: w.orphaned(s.id),
		}
		var held []string
		for _, r := range w.regs {
			switch {
			case r.id != s.id:
			case r.channel == "":
				held = append(held, r.topic)
				view.Topics++
			default:
				held = append(held, r.topic+"/"+r.channel)
			}
		}
		slices.Sort(held)
		var aside []string
		for _, a := range s.aside {
			aside = append(aside, a[0]+"/"+a[1])
		}
		all.Sessions = append(all.Sessions, sessionLine(view, held, aside))
	}
	all.Producers = w.producerLines(true)
	for _, t := range slices.Sorted(slices.Values(w.topics)) {
		for _, name := range w.pausedOf(t) {
			all.Paused = append(all.Paused, "paused "+t+"/"+name)
		}
		all.Topics = append(all.Topics, topicLine(t, w.channelsOf(t), w.producersOf(t, "")))
		for _, c := range append([]string{""}, w.channelsOf(t)...) {
			if by := w.producersOf(t, c); len(by) > 0 {
				all.Topics = append(all.Topics, registrationLine(t, c, by))
			}
		}
	}
	tombstones := slices.Clone(w.tombstones)
	slices.SortFunc(tombstones, func(a, b Tombstone) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Producer, b.Producer))
	})
	for _, t := range tombstones {
		all.Tombstones = append(all.Tombstones, tombstoneLine(t))
	}
	deletions := slices.Clone(w.deletions)
	slices.SortFunc(deletions, func(a, b deletion) int {
		return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.channel, b.channel))
	})
	for _, d := range deletions {
		all.Deletions = append(all.Deletions, deletionLine(&d))
	}
	all.Counts = Counts{
		Topics: len(w.topics), Channels: len(w.channels), Producers: len(w.producerIDs()),
		Sessions: len(w.sessions), Registrations: len(w.regs), Tombstones: len(w.tombstones),
	}
	for _, stray := range w.strays {
		all.Strays = append(all.Strays, strayLine(stray))
	}
	for _, c := range w.copies {
		all.Copies = append(all.Copies, copyLine(c))
	}
	slices.Sort(all.Copies)
	for _, s := range w.sets {
		all.Sets = append(all.Sets, setLine(s))
	}
	slices.Sort(all.Sets)
	all.Incidents, all.Imported = incidentLines(w.incidents), w.imported
	slices.SortFunc(w.policies, func(a, b *fsmpb.Policy) int { return strings.Compare(a.Topic+" "+a.Channel, b.Topic+" "+b.Channel) })
	all.Policies = append(policyLines(w.policyRevision, w.policiesChanged, w.policies), idleLines(w.idleCheck)...)
	for _, n := range w.journal {
		all.Journal = append(all.Journal, noteLine("entry", n))
	}
	for _, n := range w.notices {
		all.Notices = append(all.Notices, noteLine("notice", n))
	}
	return all
}
