package fsm

import (
	"time"

	"nsqraft/fsm/fsmpb"
)

// This file has the constructors of the mutations, which command.proto documents. A session
// argument is the serial number of a session of the batch's writer.

// OpenSession returns a mutation that begins a session, and ends the producer's older session in the
// same incarnation.
func OpenSession(session uint64, p *fsmpb.Producer) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_OpenSession{OpenSession: &fsmpb.OpenSession{Session: session, Producer: p}}}
}

// OpenBeside returns a mutation that begins a session and keeps the producer's older sessions.
func OpenBeside(session uint64, p *fsmpb.Producer) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_OpenBeside{OpenBeside: &fsmpb.OpenBeside{Session: session, Producer: p}}}
}

// Register returns a mutation that registers a channel of topic, or the topic alone if channel is
// empty.
func Register(session uint64, topic, channel string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_Register{Register: &fsmpb.Register{Session: session, Topic: topic, Channel: channel}}}
}

// Unregister returns a mutation that removes the registration of a channel, or of the topic and all
// its channels if channel is empty.
func Unregister(session uint64, topic, channel string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_Unregister{
		Unregister: &fsmpb.Unregister{Session: session, Topic: topic, Channel: channel},
	}}
}

// Withdraw returns a mutation that acts like Unregister, and also hides the same registrations in the
// nsqd's other sessions.
func Withdraw(session uint64, topic, channel string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_Withdraw{Withdraw: &fsmpb.Withdraw{Session: session, Topic: topic, Channel: channel}}}
}

// EndSession returns a mutation that removes the session and its registrations.
func EndSession(session uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_EndSession{EndSession: &fsmpb.EndSession{Session: session}}}
}

// FinishReplay returns a mutation that records that the session has sent its initial registrations,
// and ends the producer's orphaned sessions.
func FinishReplay(session uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_FinishReplay{FinishReplay: &fsmpb.FinishReplay{Session: session}}}
}

// SetActive returns a mutation that marks the session as active, or as silent for longer than the
// inactive producer timeout.
func SetActive(session uint64, active bool) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_SetActive{SetActive: &fsmpb.SetActive{Session: session, Active: active}}}
}

// SetAside returns a mutation that hides the session's registrations until SetActive, because its
// connection may be half-open.
func SetAside(session uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_SetAside{SetAside: &fsmpb.SetAside{Session: session}}}
}

// SetState returns a mutation that records the state that the session's nsqd reports, in at most
// MaxState bytes. An empty state means that the nsqd accepts messages.
func SetState(session uint64, state string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_SetState{SetState: &fsmpb.SetState{Session: session, State: state}}}
}

// EndProducer returns a mutation that ends the orphaned sessions of the nsqd with that ProducerID.
func EndProducer(producer string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_EndProducer{EndProducer: &fsmpb.EndProducer{Producer: producer}}}
}

// CreateTopic returns a mutation that creates the topic.
func CreateTopic(topic string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_CreateTopic{CreateTopic: &fsmpb.CreateTopic{Topic: topic}}}
}

// DeleteTopic returns a mutation that deletes the topic and its channels.
func DeleteTopic(topic string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_DeleteTopic{DeleteTopic: &fsmpb.DeleteTopic{Topic: topic}}}
}

// CreateChannel returns a mutation that creates the channel and its topic at an operator's request.
func CreateChannel(topic, channel string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_CreateChannel{CreateChannel: &fsmpb.CreateChannel{Topic: topic, Channel: channel}}}
}

// DeleteChannel returns a mutation that deletes the channel.
func DeleteChannel(topic, channel string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_DeleteChannel{DeleteChannel: &fsmpb.DeleteChannel{Topic: topic, Channel: channel}}}
}

// EnableLifeCycle returns a mutation that turns on fences, the expiry of channels and dormant topics.
func EnableLifeCycle() *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_EnableLifeCycle{EnableLifeCycle: new(fsmpb.EnableLifeCycle)}}
}

// KeepName returns a mutation that creates a durable channel, or the topic alone if channel is empty,
// for a disconnected nsqd with that HolderID. It has no effect if the name may have been deleted at
// or after the index fence.
func KeepName(topic, channel, nsqd string, fence uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_KeepName{
		KeepName: &fsmpb.KeepName{Topic: topic, Channel: channel, Nsqd: nsqd, Fence: fence},
	}}
}

// ExpireChannel returns a mutation that removes the channel, provided that UnregisteredChannels still
// reports it as unused since that time.
func ExpireChannel(topic, channel string, unused time.Time) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_ExpireChannel{
		ExpireChannel: &fsmpb.ExpireChannel{Topic: topic, Channel: channel, Released: unused.UnixNano()},
	}}
}

// SetPaused returns a mutation that pauses or unpauses a channel, or the topic if channel is empty.
func SetPaused(topic, channel string, paused bool) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_SetPaused{SetPaused: &fsmpb.SetPaused{Topic: topic, Channel: channel, Paused: paused}}}
}

// SetCopy returns a mutation that records the replica of a primary. It applies only if the current
// record was written at index after, or if after is 0 and there is no record.
func SetCopy(c *fsmpb.Copy, after uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_SetCopy{SetCopy: &fsmpb.SetCopy{Copy: c, After: after}}}
}

// RemoveCopy returns a mutation that removes the primary's Copy, provided that it was written at index
// after.
func RemoveCopy(owner string, after uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_RemoveCopy{RemoveCopy: &fsmpb.RemoveCopy{Owner: owner, After: after}}}
}

// SetReplicaSet returns a mutation that replaces the primary's record, or removes it if next is nil.
// It applies only if the current record has the epoch before, or if before is 0 and there is no
// record.
func SetReplicaSet(primary string, before uint64, next *fsmpb.ReplicaSet) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_SetReplicaSet{
		SetReplicaSet: &fsmpb.SetReplicaSet{Primary: primary, Before: before, Next: next},
	}}
}

// UpdateIncidents returns a mutation that removes and sets absences and losses. It skips the absence
// of a data directory that is registered.
func UpdateIncidents(u *fsmpb.UpdateIncidents) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_UpdateIncidents{UpdateIncidents: u}}
}

// UpdatePolicies returns a mutation that removes and sets queue policies, provided that their revision
// is u.Before.
func UpdatePolicies(u *fsmpb.UpdatePolicies) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_UpdatePolicies{UpdatePolicies: u}}
}

// SetTombstone returns a mutation that hides an nsqd from lookups of topic. node is its
// broadcast_address:http_port.
func SetTombstone(topic, node string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_Tombstone{Tombstone: &fsmpb.Tombstone{Topic: topic, Node: node}}}
}

// ClearTombstone returns a mutation that removes t, unless it has been set again since.
func ClearTombstone(t Tombstone) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_ClearTombstone{ClearTombstone: &fsmpb.ClearTombstone{
		Topic: t.Topic, Producer: t.Producer, Time: t.Time.UnixNano(),
	}}}
}

// OrphanNode returns a mutation that marks an incarnation as orphaned. term is the term in which the
// leader decided this, or 0 if the member orphans its own incarnation.
func OrphanNode(node string, epoch, term uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_OrphanNode{OrphanNode: &fsmpb.OrphanNode{Node: node, Epoch: epoch, Term: term}}}
}

// ReclaimNode returns a mutation that reverses OrphanNode for a member that was only unreachable.
func ReclaimNode(node string, epoch, term uint64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_ReclaimNode{ReclaimNode: &fsmpb.ReclaimNode{Node: node, Epoch: epoch, Term: term}}}
}

// EndNode returns a mutation that ends up to limit sessions of an orphaned incarnation, or all of them
// if limit is 0.
func EndNode(node string, epoch, term uint64, limit uint32) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_EndNode{EndNode: &fsmpb.EndNode{Node: node, Epoch: epoch, Term: term, Limit: limit}}}
}

// Record returns a mutation that adds an entry to the audit log. MaxNoteID and MaxEntry limit the
// arguments.
func Record(id string, entry []byte) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_Record{Record: &fsmpb.Record{Id: id, Entry: entry}}}
}

// Acknowledge returns a mutation that sets the notice of a problem, or removes it if notice is empty.
// MaxNoteID and MaxNotice limit the arguments.
func Acknowledge(problem string, notice []byte) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_Acknowledge{Acknowledge: &fsmpb.Acknowledge{Problem: problem, Notice: notice}}}
}

// StartIdleCheck returns a mutation that replaces the check with the index before, or 0 if there is
// none. It has no effect unless the policies have the given revision.
func StartIdleCheck(before, revision uint64, channels []*fsmpb.IdleCheck_Channel) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_StartIdleCheck{
		StartIdleCheck: &fsmpb.StartIdleCheck{Before: before, Revision: revision, Channels: channels},
	}}
}

// AnswerIdleCheck returns a mutation that records the answer of an nsqd process to the check with that
// index. waits, in nanoseconds, and messages have one element for each channel of the check.
func AnswerIdleCheck(check uint64, instance string, waits, messages []int64) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_AnswerIdleCheck{
		AnswerIdleCheck: &fsmpb.AnswerIdleCheck{Check: check, Instance: instance, Waits: waits, Messages: messages},
	}}
}

// FinishIdleCheck returns a mutation that ends the check with that index, and removes those of the
// given channels that may still expire.
func FinishIdleCheck(check uint64, expiries []*fsmpb.FinishIdleCheck_Expiry) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_FinishIdleCheck{FinishIdleCheck: &fsmpb.FinishIdleCheck{Check: check, Expiries: expiries}}}
}

// EnableAbandonment returns a mutation that includes EnableLifeCycle, and lets only abandoned channels
// expire; see View.Abandoned.
func EnableAbandonment() *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_EnableAbandonment{EnableAbandonment: new(fsmpb.EnableAbandonment)}}
}

// RecordExit returns a mutation that records that an nsqd process has exited without messages. instance
// must have 1 to 255 bytes of valid UTF-8.
func RecordExit(instance string) *fsmpb.Mutation {
	return &fsmpb.Mutation{Kind: &fsmpb.Mutation_RecordExit{RecordExit: &fsmpb.RecordExit{Instance: instance}}}
}
