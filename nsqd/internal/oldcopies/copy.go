package oldcopies

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/diskqueue"
	"nsqraft/nsqd/internal/replication"
)

// A stored message has nsqd's usual header: a timestamp, the attempts and the ID. If the sign bit of the timestamp
// is set, the message is deferred, and its deadline follows its body.
const (
	attemptsOffset = 8
	idOffset       = attemptsOffset + 2
	headerSize     = idOffset + len(messageID{})
	deferredBit    = 0x80
	deadlineSize   = 8
)

// batchMessages and batchBytes bound the messages of one import, which costs an fsync.
const (
	batchMessages = 16 << 10
	batchBytes    = 4 << 20
)

// unfinishedSuffix names the list of a queue's unfinished messages: a CRC-32, and for each message its ID, its
// attempts and its deadline. The disk queue also has finished messages, and may have a message twice.
const unfinishedSuffix = ".unfinished"

// queueFile matches a file of a queue, and captures the queue's name.
var queueFile = regexp.MustCompile(`^(.+)\.(unfinished|diskqueue\.(meta|\d+)\.dat)$`)

type messageID [16]byte

// A delivery is the state of a message after its last requeue. It is zero if there was none.
type delivery struct {
	attempts uint16
	until    int64 // the deferral deadline, in Unix nanoseconds
}

// migrateCopy queues the messages of the copy in dir, which has the given files, and deletes its queues.
func (m *Migration) migrateCopy(ctx context.Context, dir string, files []string) error {
	var names []string
	for _, file := range files {
		if match := queueFile.FindStringSubmatch(file); match != nil && validQueue(match[1]) {
			names = append(names, match[1])
		}
	}
	// A topic sorts before its channels. After an interruption, their files therefore still name the channels that
	// must receive the topic's own messages.
	slices.Sort(names)
	names = slices.Compact(names)

	topics := make(map[string][]replication.Queue)
	for _, name := range names {
		topics[topicOf(name)] = append(topics[topicOf(name)], replication.Queue{Name: name})
	}
	for _, name := range names {
		if err := m.migrateQueue(ctx, dir, name, topics[topicOf(name)]); err != nil {
			return err
		}
	}
	return nil
}

func topicOf(queue string) string {
	topic, _, _ := strings.Cut(queue, ":")
	return topic
}

func validQueue(name string) bool {
	topic, channel, isChannel := strings.Cut(name, ":")
	return wire.ValidTopic(topic) && (!isChannel || wire.ValidChannel(channel))
}

// migrateQueue queues the unfinished messages of one topic or channel, and deletes its files. family lists the queues
// of the same topic, which are created before the first message.
func (m *Migration) migrateQueue(ctx context.Context, dir, name string, family []replication.Queue) error {
	list := filepath.Join(dir, name+unfinishedSuffix)
	unfinished := m.readUnfinished(list)
	q, err := diskqueue.Open(dir, name, m.options)
	if err != nil {
		return err
	}
	for {
		stored, err := q.Next(batchMessages, batchBytes)
		if err == nil && len(stored) == 0 {
			break
		}
		if batches, count := toBatches(name, stored, unfinished); count > 0 {
			// The retry is here, because a full disk cannot save the read position. Opening the queue again would
			// then repeat the earlier batches, and fill any space that becomes free.
			if err = m.retry(ctx, func() error { return m.store(family, batches) }); err == nil {
				m.queued += count
			}
		}
		if err != nil {
			return errors.Join(err, q.Close())
		}
		q.Release(int64(len(stored)))
	}

	if err := q.Delete(); err != nil {
		return err
	}
	return datadir.RemoveIfExists(m.fs, list)
}

// store durably queues the batches.
func (m *Migration) store(family []replication.Queue, batches []replication.Batch) error {
	if err := m.queues.Create(family); err != nil {
		return err
	}
	return m.queues.Import(batches)
}

// readUnfinished returns the list of unfinished messages in a file. It returns nil if the file is missing or invalid,
// as it is after a crash. All messages then count as unfinished.
func (m *Migration) readUnfinished(path string) map[messageID]delivery {
	const idSize = len(messageID{})
	const entrySize = idSize + 2 + deadlineSize
	b, err := datadir.ReadFile(m.fs, path)
	if err != nil || len(b)%entrySize != crc32.Size || binary.BigEndian.Uint32(b) != crc32.ChecksumIEEE(b[crc32.Size:]) {
		return nil
	}
	unfinished := make(map[messageID]delivery, len(b)/entrySize)
	for entry := range slices.Chunk(b[crc32.Size:], entrySize) {
		unfinished[messageID(entry)] = delivery{binary.BigEndian.Uint16(entry[idSize:]), int64(binary.BigEndian.Uint64(entry[idSize+2:]))}
	}
	return unfinished
}

// toBatches converts the unfinished ones among the stored messages of a queue, and returns their number. It removes
// them from unfinished, and modifies the messages.
func toBatches(queue string, stored [][]byte, unfinished map[messageID]delivery) (batches []replication.Batch, count int) {
	for _, message := range stored {
		id := messageID(message[idOffset:])
		requeued, listed := unfinished[id]
		if unfinished != nil && !listed {
			continue
		}
		delete(unfinished, id)

		var until int64
		if end := len(message) - deadlineSize; message[0]&deferredBit != 0 && end >= headerSize {
			message[0] &^= deferredBit
			until, message = int64(binary.BigEndian.Uint64(message[end:])), message[:end]
		}
		if requeued != (delivery{}) {
			attempts := message[attemptsOffset:]
			binary.BigEndian.PutUint16(attempts, max(binary.BigEndian.Uint16(attempts), requeued.attempts))
			until = requeued.until
		}

		if len(batches) == 0 || batches[len(batches)-1].Until != until {
			batches = append(batches, replication.Batch{Queues: []string{queue}, Until: until})
		}
		last := &batches[len(batches)-1]
		last.Frames = append(binary.BigEndian.AppendUint32(last.Frames, uint32(len(message))), message...)
		count++
	}
	return batches, count
}
