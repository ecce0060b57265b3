package queue

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"nsqraft/nsqd/internal/datadir"
)

// A shutdown frees the reserve's file to write the queue files, and another program can win the race for
// that space. reserve.spend therefore keeps enough of the file for the messages that are still in
// memory. As a last resort, they are written into the file itself, which needs no new block.
//
// The file is then renamed to rescueFileName. It has rescueHeader, and for each message a record: the
// length and the CRC-32 of the rest, the deferral deadline in Unix nanoseconds, and the message in the
// disk queue format. A record whose deadline is queueRecord has the name of a queue instead, and precedes
// its messages. The length 0 ends the records.
const (
	rescueFileName = "nsqd.rescued.dat"
	rescueMagic    = "nsqd rescued messages "
	rescueHeader   = rescueMagic + "1\n"
	queueRecord    = -1
)

// A rescuedQueue holds the messages that a topic or channel could not write.
type rescuedQueue struct {
	name     string // of the store
	messages []*Message
}

// A rescue collects the rescuedQueues of a shutdown.
type rescue struct {
	mu     sync.Mutex
	queues []rescuedQueue
}

// salvageOrRescue is salvage for a queue with a reserve, which takes the messages that do not fit. mu is
// not held.
func (b *backlog) salvageOrRescue(batch []chunk) error {
	left, err := b.write(batch)
	if !isDiskFull(err) {
		return b.salvage(left)
	}
	queue := rescuedQueue{name: b.store.name}
	for _, p := range left {
		queue.messages = append(queue.messages, p.unpacked()...)
	}
	r := &b.store.reserve.rescue
	r.mu.Lock()
	defer r.mu.Unlock()
	r.queues = append(r.queues, queue)
	return nil
}

// saveRescued writes the rescued messages into the reserve's file, and returns how many it has saved. The
// error reports the number lost. All queues must be closed.
func (r *reserve) saveRescued() (saved int, err error) {
	if r == nil || len(r.rescue.queues) == 0 {
		return 0, nil
	}
	f := &r.file
	f.resizing.Lock()
	defer f.resizing.Unlock()
	total := 0
	for _, q := range r.rescue.queues {
		total += len(q.messages)
	}
	if saved, err = writeRescued(r.file.fs, f.path, f.stat(), r.rescue.queues); err == nil && saved > 0 {
		err = renameDurably(r.file.fs, f.path, filepath.Join(filepath.Dir(f.path), rescueFileName))
	}
	if err != nil {
		saved = 0
	} else if saved < total {
		err = ErrReserved
	}
	if err != nil {
		err = fmt.Errorf("lost %d in-memory messages that could not be written to disk: %w", total-saved, err)
	}
	return saved, err
}

// writeRescued overwrites the file at path with as many messages as fit in size bytes.
func writeRescued(fsys datadir.FS, path string, size int64, queues []rescuedQueue) (written int, err error) {
	if size == 0 {
		return 0, nil
	}
	file, err := fsys.OpenFile(path, os.O_WRONLY)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	out := bufio.NewWriter(file) // Flush reports its errors
	out.WriteString(rescueHeader)
	size -= int64(len(rescueHeader) + 4)
	var record []byte
	put := func(deadline int64, appendContent func([]byte) []byte) bool {
		record = appendContent(binary.BigEndian.AppendUint64(append(record[:0], make([]byte, 8)...), uint64(deadline)))
		binary.BigEndian.PutUint32(record, uint32(len(record)-8))
		binary.BigEndian.PutUint32(record[4:], crc32.ChecksumIEEE(record[8:]))
		size -= int64(len(record))
		if size >= 0 {
			out.Write(record)
		}
		return size >= 0
	}
	for _, q := range queues {
		put(queueRecord, func(b []byte) []byte { return append(b, q.name...) })
		for _, m := range q.messages {
			if put(m.notBefore, m.appendFrame) {
				written++
			}
		}
	}
	out.Write(make([]byte, 4))
	return written, errors.Join(out.Flush(), file.Sync())
}

func renameDurably(fsys datadir.FS, from, to string) error {
	if err := fsys.Rename(from, to); err != nil {
		return err
	}
	return fsys.SyncDir(filepath.Dir(to))
}

var (
	errRescueDamaged = errors.New("the file is damaged")
	errRescueFormat  = errors.New("it was written by a later version of nsqd; run that version")
)

// decodeRescued decodes a file of writeRescued. With errRescueDamaged, it returns the messages before
// the damage.
func decodeRescued(b []byte) (queues []rescuedQueue, err error) {
	b, ok := bytes.CutPrefix(b, []byte(rescueHeader))
	if !ok && bytes.HasPrefix(b, []byte(rescueMagic)) {
		return nil, errRescueFormat
	}
	for ok && len(b) >= 4 {
		n := int64(binary.BigEndian.Uint32(b))
		if n == 0 {
			return queues, nil
		}
		if n < 8 || n > int64(len(b)-8) || crc32.ChecksumIEEE(b[8:8+n]) != binary.BigEndian.Uint32(b[4:]) {
			break
		}
		deadline, content := int64(binary.BigEndian.Uint64(b[8:])), b[16:8+n]
		b = b[8+n:]
		switch {
		case deadline == queueRecord:
			queues = append(queues, rescuedQueue{name: string(content)})
		case len(queues) == 0 || len(content) < frameHeader || frameSize(content) != len(content):
			ok = false
		default:
			m, q := &Message{notBefore: deadline}, &queues[len(queues)-1]
			m.unpack(bytes.Clone(content))
			q.messages = append(q.messages, m)
		}
	}
	return queues, errRescueDamaged
}

// loadRescued returns the messages of rescueFileName to their queues. If the disk is still full, they go
// to memory, and the file becomes the reserve again. The queues must be loaded.
func (tt *topicTable) loadRescued() error {
	env := tt.env
	path := filepath.Join(env.opts.DataPath, rescueFileName)
	b, err := datadir.ReadFile(tt.env.fs, path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var queues []rescuedQueue
	if err == nil {
		queues, err = decodeRescued(b)
	}
	damaged := errors.Is(err, errRescueDamaged)
	if err != nil && !damaged {
		return fmt.Errorf("load the messages in %s: %w", path, err)
	}
	// In reverse order, each channel exists before its topic has messages to pass on.
	slices.SortStableFunc(queues, func(a, b rescuedQueue) int { return strings.Compare(b.name, a.name) })
	total, volatile := 0, false
	for _, q := range queues {
		inMemory, err := tt.requeueRescued(q)
		if err != nil {
			return fmt.Errorf("load the messages in %s: %w", path, err)
		}
		total, volatile = total+len(q.messages), volatile || inMemory
	}
	env.log.Info("loaded the messages that the last shutdown rescued from a full disk", "messages", total)
	switch {
	case damaged:
		env.log.Error("the rest of the rescued messages cannot be read; keeping the file with the suffix .bad", "path", path)
		return tt.env.fs.Rename(path, path+".bad")
	case volatile:
		return errors.Join(renameDurably(tt.env.fs, path, reservePath(env.opts)), env.reserve.adjust())
	}
	return tt.env.fs.Remove(path)
}

// requeueRescued queues the messages durably, or else in memory, and reports the latter. It creates the
// queue if the shutdown could not write nsqd.dat.
func (tt *topicTable) requeueRescued(q rescuedQueue) (inMemory bool, err error) {
	topic, channel, isChannel := strings.Cut(q.name, ":")
	t, err := tt.create(topic, false)
	if err != nil {
		return false, err
	}
	b, enqueue := &t.backlog, t.enqueue
	if isChannel {
		c := t.FindChannel(channel) // a copy stays a copy
		if c == nil {
			if c, err = t.Channel(channel); err != nil {
				return false, err
			}
		}
		b, enqueue = &c.backlog, c.enqueue
	}
	if err = tt.env.metadata.persist(); err == nil {
		if _, err = enqueue(singles(q.messages), true); err == nil {
			return false, b.store.queue.Sync()
		}
	}
	if !isDiskFull(err) {
		return false, err
	}
	if tt.env.reserve == nil {
		return false, fmt.Errorf("%w; free some disk space", err)
	}
	raiseLimit := func(n int) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.limit += n
	}
	raiseLimit(len(q.messages)) // those that were in flight exceed it
	defer raiseLimit(-len(q.messages))
	_, err = enqueue(singles(q.messages), false)
	return true, err
}
