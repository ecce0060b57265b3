package diskspace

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
	"nsqraft/nsqd/internal/protocol"
)

// A shutdown frees the reserve's file to write the queue files, and another program can win the race for
// that space. Reserve.Spend therefore keeps enough of the file for the messages that are still in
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

// A RescuedQueue holds the messages that a topic or channel could not write.
type RescuedQueue struct {
	Name     string // of the store
	Messages []RescuedMessage
}

// A RescuedMessage is a message in the wire format.
type RescuedMessage struct {
	Header, Body []byte
	Until        int64 // the deferral deadline in Unix nanoseconds, or 0
}

func (m RescuedMessage) appendFrame(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(len(m.Header)+len(m.Body)))
	return append(append(b, m.Header...), m.Body...)
}

// A LossError reports the in-memory messages that a shutdown could not save.
type LossError struct {
	Messages int
	Err      error
}

func (e *LossError) Error() string {
	return fmt.Sprintf("lost %d in-memory messages that could not be written to disk: %v", e.Messages, e.Err)
}

func (e *LossError) Unwrap() error { return e.Err }

// A rescue collects the rescuedQueues of a shutdown.
type rescue struct {
	mu     sync.Mutex
	queues []RescuedQueue

	// loadFailed means that the start has failed, and the file of the previous shutdown still has all messages.
	// queues has only the loaded messages, and must not replace the file.
	loadFailed bool
}

// Rescue keeps the messages for Monitor.SaveRescued. r is not nil.
func (r *Reserve) Rescue(q RescuedQueue) {
	r.rescue.mu.Lock()
	defer r.rescue.mu.Unlock()
	r.rescue.queues = append(r.rescue.queues, q)
}

// SaveRescued stores the messages that were passed to Rescue. The error reports the number lost. All queues must
// be closed.
func (m *Monitor) SaveRescued() error {
	saved, err := m.reserve.storeRescued()
	if saved > 0 {
		name := rescueFileName
		if m.reserve.file.rescued.Load() {
			name = reserveFileName
		}
		m.log.Warn("another program took the disk space for the queue files, so messages were saved in "+name+
			"; the next start loads them, but upstream nsqd and older versions do not", "messages", saved)
	}
	return err
}

// storeRescued writes the rescued messages into the reserve's file, and returns how many it has saved.
func (r *Reserve) storeRescued() (saved int, err error) {
	if r == nil || len(r.rescue.queues) == 0 || r.rescue.loadFailed {
		return 0, nil
	}
	f := &r.file
	f.resizing.Lock()
	defer f.resizing.Unlock()
	total := 0
	for _, q := range r.rescue.queues {
		total += len(q.Messages)
	}
	if saved, err = writeRescued(r.file.fs, f.path, f.stat(), r.rescue.queues); err == nil && saved > 0 {
		err = renameDurably(r.file.fs, f.path, filepath.Join(filepath.Dir(f.path), rescueFileName))
		if datadir.IsFull(err) { // even a new name can need space, so the next start also looks into the reserve's file
			f.rescued.Store(true)
			err = f.fs.SyncDir(filepath.Dir(f.path))
		}
	}
	if err != nil {
		saved = 0
	} else if saved < total {
		err = ErrReserved
	}
	if err != nil {
		err = &LossError{Messages: total - saved, Err: err}
	}
	return saved, err
}

// writeRescued overwrites the file at path with as many messages as fit in size bytes.
func writeRescued(fsys datadir.FS, path string, size int64, queues []RescuedQueue) (written int, err error) {
	if size == 0 {
		return 0, nil
	}

	// The fsync of an earlier rescue may have failed in these blocks.
	datadir.SyncAndEvict(fsys, path) // a lasting error recurs below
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
		put(queueRecord, func(b []byte) []byte { return append(b, q.Name...) })
		for _, m := range q.Messages {
			if put(m.Until, m.appendFrame) {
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
func decodeRescued(b []byte) (queues []RescuedQueue, err error) {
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

		deadline := int64(binary.BigEndian.Uint64(b[8:]))
		content := b[16 : 8+n]
		b = b[8+n:]
		switch {
		case deadline == queueRecord:
			queues = append(queues, RescuedQueue{Name: string(content)})
		case len(queues) == 0 || len(content) < 4+protocol.HeaderSize || int(binary.BigEndian.Uint32(content)) != len(content)-4:
			ok = false
		default:
			record := bytes.Clone(content[4:])
			q := &queues[len(queues)-1]
			q.Messages = append(q.Messages, RescuedMessage{record[:protocol.HeaderSize], record[protocol.HeaderSize:], deadline})
		}
	}
	return queues, errRescueDamaged
}

// LoadRescued passes the messages of the last shutdown to requeue, which stores them durably. If it can keep them
// only in memory, the file becomes the reserve again. The queues must be loaded.
func (m *Monitor) LoadRescued(requeue func(RescuedQueue) (inMemory bool, err error)) error {
	path := filepath.Join(m.opts.DataPath, rescueFileName)
	b, err := datadir.ReadFile(m.fs, path)
	inReserve := errors.Is(err, fs.ErrNotExist) && hasRescued(m.fs, reservePath(m.opts))
	if inReserve {
		path = reservePath(m.opts)
		b, err = datadir.ReadFile(m.fs, path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	var queues []RescuedQueue
	if err == nil {
		queues, err = decodeRescued(b)
	}
	damaged := errors.Is(err, errRescueDamaged)
	if err != nil && !damaged {
		return fmt.Errorf("load the messages in %s: %w", path, err)
	}

	// In reverse order, each channel exists before its topic has messages to pass on.
	slices.SortStableFunc(queues, func(a, b RescuedQueue) int { return strings.Compare(b.Name, a.Name) })
	total := 0
	volatile := false
	for _, q := range queues {
		inMemory, err := requeue(q)
		if err != nil {
			if m.reserve != nil {
				m.reserve.rescue.loadFailed = true
			}
			return fmt.Errorf("load the messages in %s: %w", path, err)
		}
		total += len(q.Messages)
		volatile = volatile || inMemory
	}
	m.log.Info("loaded the messages that the last shutdown rescued from a full disk", "messages", total)

	switch {
	case inReserve: // a crash may have interrupted its write, which is no damage
		return m.reuseReserve()
	case damaged:
		m.log.Error("the rest of the rescued messages cannot be read; keeping the file with the suffix .bad", "path", path)
		return m.fs.Rename(path, path+".bad")
	case volatile:
		return errors.Join(renameDurably(m.fs, path, reservePath(m.opts)), m.reuseReserve())
	}
	return m.fs.Remove(path)
}

// hasRescued reports whether the file at path starts like a rescue file.
func hasRescued(fsys datadir.FS, path string) bool {
	file, err := fsys.OpenFile(path, os.O_RDONLY)
	if err != nil {
		return false
	}
	defer file.Close()
	start := make([]byte, len(rescueMagic))
	n, _ := file.ReadAt(start, 0) // an error makes the read short
	return string(start[:n]) == rescueMagic
}

// reuseReserve makes the reserve's file ordinary space again, after its messages were loaded.
func (m *Monitor) reuseReserve() error {
	path := reservePath(m.opts)
	if m.reserve == nil {
		return m.fs.Remove(path)
	}

	file, err := m.fs.OpenFile(path, os.O_WRONLY)
	if err == nil {
		_, err = file.WriteAt(make([]byte, len(rescueMagic)), 0)
		err = errors.Join(err, file.Sync(), file.Close())
	}
	if err != nil {
		m.log.Warn("cannot mark the rescued messages as loaded; a restart may deliver them again", "err", err)
	}
	m.reserve.file.rescued.Store(false)
	return m.reserve.adjust()
}
