package fsm

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm/fsmpb"
)

// The registry is hashed as a set of facts. Each fact is encoded unambiguously and hashed, and
// state.facts is the sum of these hashes modulo 2^64. Adding or removing a fact is one
// addition or subtraction. The sum is independent of order, so equal registries have equal
// hashes regardless of their history.
//
// The hash detects accidental divergence of replicas. It does not resist an attacker who
// chooses names to cause a collision.

// mix applies the MurmurHash3 finalizer to the sum. It spreads any difference over all bits,
// so that hashes are easy to tell apart in a log line.
func mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}

// factSize is the capacity in bytes of the buffers for encoding facts. A longer fact causes an
// allocation.
const factSize = 256

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendUint(b []byte, n uint64) []byte { return binary.LittleEndian.AppendUint64(b, n) }

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendSession(b []byte, id *SessionID) []byte {
	return appendUint(appendUint(appendString(b, id.Node), id.Epoch), id.Serial)
}

// appendMessage appends the length and the wire encoding of m: known fields in ascending
// order, then unknown fields. The encoding is the same in all versions, provided that each new
// field gets the next higher number.
func appendMessage(b []byte, m proto.Message) []byte {
	options := proto.MarshalOptions{Deterministic: true}
	b = binary.AppendUvarint(b, uint64(options.Size(m)))
	b, err := options.MarshalAppend(b, m)
	if err != nil {
		// Marshalling fails only for invalid UTF-8, which decoding has already rejected.
		panic("fsm: encode a message: " + err.Error())
	}
	return b
}

func topicFact(name string) uint64 {
	b := append(make([]byte, 0, factSize), 't')
	return xxhash.Sum64(appendString(b, name))
}

func channelFact(topic, channel string) uint64 {
	b := append(make([]byte, 0, factSize), 'c')
	return xxhash.Sum64(appendString(appendString(b, topic), channel))
}

// registrationFact hashes a registration. An empty channel stands for the topic's
// registration.
func registrationFact(topic, channel string, id *SessionID) uint64 {
	b := append(make([]byte, 0, factSize), 'r')
	b = appendString(appendString(b, topic), channel)
	return xxhash.Sum64(appendSession(b, id))
}

// pausedFact hashes a pause. An empty channel stands for the topic.
func pausedFact(topic, channel string) uint64 {
	b := append(make([]byte, 0, factSize), 'h')
	return xxhash.Sum64(appendString(appendString(b, topic), channel))
}

// lifeCycleFact hashes the indexes that delimit the record of deleted names.
func (s *state) lifeCycleFact() uint64 {
	return xxhash.Sum64(appendUint(appendUint([]byte{'L'}, s.lifeCycleSince), s.deleted.evicted))
}

func appendQueue(b []byte, n queue) []byte { return appendString(appendString(b, n.topic), n.channel) }

func deletedFact(n queue, index uint64) uint64 {
	return xxhash.Sum64(appendUint(appendQueue(append(make([]byte, 0, factSize), 'D'), n), index))
}

func dormantFact(topic string) uint64 {
	return xxhash.Sum64(appendString(append(make([]byte, 0, factSize), 'T'), topic))
}

// fact hashes the usage of channel n without its absent holders. It is 0 for a nil usage.
func (u *usage) fact(n queue) uint64 {
	if u == nil {
		return 0
	}
	b := appendUint(appendQueue(append(make([]byte, 0, factSize), 'U'), n), uint64(u.released))
	return xxhash.Sum64(append(b, u.abandonedBy...))
}

func abandonmentFact() uint64 { return xxhash.Sum64String("B") }

func exitFact(instance string) uint64 { return xxhash.Sum64String("E" + instance) }

func (h absentHolder) fact(n queue) uint64 {
	b := appendQueue(append(make([]byte, 0, factSize), 'A'), n)
	return xxhash.Sum64(appendUint(appendString(b, h.nsqd), h.since))
}

func (c Copy) fact() uint64 {
	b := append(make([]byte, 0, factSize), 'k')
	b = appendString(appendString(appendString(appendUint(b, c.Index), c.Owner), c.Nsqd), c.Keeper)
	return xxhash.Sum64(appendBool(appendUint(b, uint64(c.Since)), c.Taken))
}

func replicaSetFact(s *fsmpb.ReplicaSet) uint64 {
	return xxhash.Sum64(appendMessage(append(make([]byte, 0, factSize), 'e'), s))
}

func incidentFact(i *fsmpb.Incident) uint64 {
	return xxhash.Sum64(appendMessage(append(make([]byte, 0, factSize), 'i'), i))
}

func policyFact(p *fsmpb.Policy) uint64 {
	return xxhash.Sum64(appendMessage(append(make([]byte, 0, factSize), 'q'), p))
}

// idleCheckFact is 0 before the first check, as in older versions.
func idleCheckFact(c *fsmpb.IdleCheck) uint64 {
	if c == nil {
		return 0
	}
	return xxhash.Sum64(appendMessage([]byte{'Q'}, c))
}

// policyRevisionFact hashes the revision and its time. It is 0 before the first change, as in older
// versions.
func policyRevisionFact(all *fsmpb.SnapshotPolicies) uint64 {
	if all == nil {
		return 0
	}
	return xxhash.Sum64(appendUint(appendUint([]byte{'v'}, all.Revision), uint64(all.Changed)))
}

// importFact hashes state.importedThrough. It is 0 before the first import, as in older versions.
func importFact(through uint64) uint64 {
	if through == 0 {
		return 0
	}
	return xxhash.Sum64(appendUint([]byte{'m'}, through))
}

func tombstoneFact(topic, producer string, time int64) uint64 {
	b := append(make([]byte, 0, factSize), 'x')
	b = appendString(appendString(b, topic), producer)
	return xxhash.Sum64(appendUint(b, uint64(time)))
}

func (d *deletion) fact() uint64 {
	b := append(make([]byte, 0, factSize), 'd')
	b = appendString(appendString(b, d.topic), d.channel)
	b = appendUint(b, uint64(d.time))
	for _, node := range d.nodes {
		b = appendString(b, node)
	}
	return xxhash.Sum64(b)
}

func (inc *incarnation) fact() uint64 {
	b := append(make([]byte, 0, factSize), 'l')
	b = appendUint(appendString(b, inc.node), inc.epoch)
	b = appendBool(b, inc.orphaned)
	b = appendUint(appendUint(b, inc.sequence), inc.applied)
	for _, r := range inc.results {
		b = append(b, byte(r))
	}
	return xxhash.Sum64(b)
}

func (s *session) fact() uint64 {
	b := append(make([]byte, 0, factSize), 's')
	b = appendSession(b, s.id)
	b = appendBool(appendBool(b, s.inactive), s.replayed)
	return xxhash.Sum64(appendMessage(b, s.info))
}

// fact hashes the note as an entryNote or a noticeNote.
func (n *Note) fact(kind byte) uint64 {
	b := append(make([]byte, 0, factSize), kind)
	b = appendString(appendUint(b, n.Index), n.ID)
	return xxhash.Sum64(append(b, n.Text...))
}

// asideFact hashes a set-aside registration. An empty channel stands for the topic.
func asideFact(topic, channel string, id *SessionID) uint64 {
	b := append(make([]byte, 0, factSize), 'a')
	b = appendString(appendString(b, topic), channel)
	return xxhash.Sum64(appendSession(b, id))
}

// fact hashes the producer's reported state and the order in which its sessions were opened.
// That order determines which session's description is shown. All other fields derive from the
// sessions.
func (p *producer) fact() uint64 {
	b := append(make([]byte, 0, factSize), 'p')
	b = appendString(b, p.id)
	for _, id := range p.sessions {
		b = appendSession(b, id)
	}
	if p.state != "" {
		b = appendString(append(b, 0), p.state) // unambiguous, because no node ID is empty
	}
	return xxhash.Sum64(b)
}
