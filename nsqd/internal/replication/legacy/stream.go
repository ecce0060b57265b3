package legacy

import (
	"encoding/binary"
	"fmt"
	"time"

	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/replication"
)

// The record types of KEEP, which package copies decodes.
const (
	recordPut      = 1
	recordFinished = 2
	recordReturned = 3
	recordEmptied  = 4
	recordDeleted  = 5
	recordBegin    = 6
	recordEnd      = 7
	recordLeft     = 8

	extensionCreated = 3
)

const (
	// commandSize is the number of bytes at which a command is sent. Its last record may exceed it.
	commandSize = 256 << 10
	// idsPerRecord bounds the IDs in a recordFinished.
	idsPerRecord = commandSize / idSize

	idOffset = 4 + 8 + 2 // in a frame, after the size, the timestamp and the attempts
)

// A keepStream encodes the changes of the queues as KEEP commands. It implements replication.Stream.
type keepStream struct {
	id, address   string
	takeoverAfter time.Duration
	send          func(command []byte) error // waits for the response
	completed     func()                     // called once, when the replica has acknowledged the end of the resend

	records    []byte                // for the next command
	command    []byte                // a reused buffer
	unfinished map[string]*idset.Set // the keys of the replica's messages, by queue
	irregular  map[uint64]copies.ID  // the IDs that idset.ID cannot restore from their keys
	complete   bool                  // the resend has ended: all unfinished messages were put
	announced  bool                  // completed was called
}

func appendName(b []byte, name string) []byte { return append(append(b, byte(len(name))), name...) }

// add appends a record whose content is the concatenation of parts.
func (s *keepStream) add(kind byte, parts ...[]byte) {
	s.records = append(s.records, kind, 0, 0, 0, 0)
	start := len(s.records)
	for _, part := range parts {
		s.records = append(s.records, part...)
	}
	binary.BigEndian.PutUint32(s.records[start-4:], uint32(len(s.records)-start))
}

func (s *keepStream) Begin(queues []string) {
	s.unfinished = make(map[string]*idset.Set)
	s.irregular = make(map[uint64]copies.ID)
	b := binary.BigEndian.AppendUint64(appendName(nil, s.address), uint64(s.takeoverAfter))
	for _, queue := range queues {
		b = appendName(b, queue)
	}
	s.add(recordBegin, b)
}

func (s *keepStream) Put(b replication.Batch) error {
	var keys []idset.Range
	count := 0
	for rest := b.Frames; len(rest) > 0; rest = rest[4+binary.BigEndian.Uint32(rest):] {
		id := copies.ID(rest[idOffset:])
		key := idset.Key(id)
		if idset.ID(key) != id {
			s.irregular[key] = id
		}
		keys = idset.Append(keys, key)
		count++
	}
	if count == 0 {
		return nil
	}

	if len(b.Queues) > 1<<16-1 {
		return fmt.Errorf("topic %s has too many channels for a replica of an earlier version", topicOf(b.Queues[0]))
	}
	head := binary.BigEndian.AppendUint16(nil, uint16(len(b.Queues)))
	for _, queue := range b.Queues {
		head = appendName(head, queue)
		if s.unfinished[queue] == nil {
			s.unfinished[queue] = new(idset.Set)
		}
		for _, r := range keys {
			s.unfinished[queue].Add(r)
		}
	}
	s.add(recordPut, binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(head, uint64(b.Until)), uint32(count)), b.Frames)
	return nil
}

func (s *keepStream) idOf(key uint64) copies.ID {
	if id, ok := s.irregular[key]; ok {
		return id
	}
	return idset.ID(key)
}

// Finish sends the IDs of those finished messages that the replica has. KEEP has no ranges of IDs, so a
// large number of IDs takes several commands.
func (s *keepStream) Finish(queue string, keys []idset.Range) error {
	unfinished := s.unfinished[queue]
	if unfinished == nil { // the replica has received no message of this queue
		return nil
	}

	finished := idset.Of(keys...).Intersect(unfinished)
	unfinished.RemoveAll(finished)
	// If many finishes leave the queue empty, one recordEmptied replaces their IDs. That is safe only after the
	// resend (s.complete). Before, the replica would also empty the queue in its older copy from the previous
	// connection, which may have messages that this nsqd has lost.
	if s.complete && unfinished.Empty() && finished.Count() > int64(idsPerRecord) {
		s.add(recordEmptied, appendName(nil, queue))
		return nil
	}

	var ids []byte
	for r := range finished.All() {
		for i := range r.Last - r.First + 1 {
			id := s.idOf(r.First + i)
			ids = append(ids, id[:]...)
			if len(ids) < idsPerRecord*idSize {
				continue
			}
			s.add(recordFinished, appendName(nil, queue), ids)
			if err := s.Flush(); err != nil { // keeps each command at about commandSize
				return err
			}
			ids = ids[:0]
		}
	}
	if len(ids) > 0 {
		s.add(recordFinished, appendName(nil, queue), ids)
	}
	return nil
}

func (s *keepStream) Requeue(queue string, key uint64, attempts uint16, until int64) {
	if unfinished := s.unfinished[queue]; unfinished != nil && unfinished.Has(key) {
		id := s.idOf(key)
		s.add(recordReturned, appendName(nil, queue), id[:],
			binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, attempts), uint64(until)))
	}
}

func (s *keepStream) Create(queue string) {
	s.add(recordDeleted, appendName(nil, ""), appendName([]byte{extensionCreated}, queue))
}

func (s *keepStream) Delete(queue string) {
	delete(s.unfinished, queue)
	s.add(recordDeleted, appendName(nil, queue))
}

func (s *keepStream) Complete() {
	if !s.complete {
		s.complete = true
		s.add(recordEnd)
	}
}

func (s *keepStream) Leave(handOver bool) {
	if handOver {
		s.add(recordLeft, []byte{1})
	} else {
		s.add(recordLeft, []byte{0})
	}
}

func (s *keepStream) Flush() error {
	s.command = append(binary.BigEndian.AppendUint32(append(s.command[:0], "KEEP "+s.id+"\n"...), uint32(len(s.records))), s.records...)
	err := s.send(s.command)
	s.records = s.records[:0]
	if cap(s.records) > 4*commandSize {
		s.records, s.command = nil, nil
	}
	if err == nil && s.complete && !s.announced {
		s.announced = true
		s.completed()
	}
	return err
}
