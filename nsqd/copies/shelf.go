package copies

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/diskqueue"
)

// A shelf stores the copies of one primary: the last complete copy and, during a resend, the new
// one. Each copy has a numbered directory.
type shelf struct {
	// Read-only.
	dir     string
	taken   string // path of the file that lists the messages taken over
	options diskqueue.Options

	// turn is held, also during I/O, by the goroutine that changes the copies: the primary's
	// connection or a failover.
	turn    sync.Mutex
	queues  map[string]*queue
	folder  int                      // directory number of queues; 0 if no resend has begun since the replica started
	syncing bool                     // a resend is in progress
	allowed func(topic string) error // authorizes the primary's connection
	listed  map[string]bool          // see dropUnlisted

	failed atomic.Pointer[error] // see fail

	mu     sync.Mutex // no other lock is acquired while it is held
	about  cluster.Kept
	names  []string // see Keeper.Names; replaced, never modified
	ending bool     // the copies are being taken over or deleted
}

// apply applies the records of one command. For allowed, see Keeper.Connect.
func (s *shelf) apply(records []byte, allowed func(topic string) error) error {
	s.turn.Lock()
	defer s.turn.Unlock()
	s.allowed = allowed
	for all := (reader{rest: records}); len(all.rest) > 0; {
		kind, in := all.next()
		if all.bad {
			return errRecord
		}
		if err := s.record(kind, &in); err != nil {
			return err
		}
		if in.bad {
			return errRecord
		}
	}
	if err := errors.Join(s.failure(), s.dropUnlisted()); err != nil {
		return err
	}
	s.count()
	return nil
}

func (s *shelf) record(kind byte, in *reader) error {
	if kind == recordBegin {
		return s.begin(in)
	}
	if s.folder == 0 {
		return errors.New("received a replication record before the primary began its resend")
	}

	switch kind {
	case recordPut:
		put, ids := in.put()
		if in.bad {
			return errRecord
		}
		for _, name := range put.Queues {
			q, err := s.queue(name)
			if err == nil {
				err = q.put(put.Frames[0], ids, put.Until)
			}
			if err != nil {
				return err
			}
		}
	case recordFinished:
		q, err := s.queue(in.name())
		if err != nil {
			return err
		}
		return q.finish(in.ids(), s.syncing)
	case recordReturned:
		q, err := s.queue(in.name())
		if err != nil {
			return err
		}
		id := ID{}
		copy(id[:], in.take(len(id)))
		if q.unfinished.has(id) {
			q.returned[id] = state{attempts: uint16(in.number(2)), until: int64(in.number(8))}
		}
	case recordEmptied:
		q, err := s.queue(in.name())
		if err != nil {
			return err
		}
		return errors.Join(q.empty(), s.dropOlder(q.name))
	case recordDeleted:
		name := in.name()
		if name == "" {
			return s.extension(in)
		}
		err := s.dropOlder(name)
		if q := s.queues[name]; q != nil {
			delete(s.queues, name)
			err = errors.Join(err, q.disk.Delete(), os.Remove(q.path+unfinishedSuffix))
		}
		return err
	case recordEnd:
		return s.end()
	case recordLeft:
		handOver := in.number(1) == 1
		return s.note(func(k *cluster.Kept) { k.Left, k.HandedOver = !handOver, handOver })
	default:
		return unknownRecord(kind)
	}
	return nil
}

func (s *shelf) extension(in *reader) (err error) {
	if in.number(1) == extensionCreated {
		// A topic needs authorization only once it has messages.
		if name := in.name(); s.allowed == nil || s.allowed(topicOf(name)) == nil {
			_, err = s.queue(name)
		}
	}
	return err
}

// queue returns the current copy of the named queue, and creates it if necessary.
func (s *shelf) queue(name string) (*queue, error) {
	if q := s.queues[name]; q != nil {
		return q, nil
	}
	if !validQueue(name) {
		return nil, fmt.Errorf("%q is not a valid topic or channel name", name)
	}
	if topic, _, _ := strings.Cut(name, ":"); s.allowed != nil {
		if err := s.allowed(topic); err != nil {
			return nil, err
		}
	}
	q, err := openQueue(s.path(s.folder), name, s.options)
	if err == nil {
		s.queues[name] = q
		err = os.WriteFile(q.path+unfinishedSuffix, nil, 0o600)
	}
	return q, err
}

func (s *shelf) path(folder int) string { return filepath.Join(s.dir, strconv.Itoa(folder)) }

// folders returns the sorted numbers of all copy directories.
func (s *shelf) folders() (all []int, err error) {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if n, err := strconv.Atoi(e.Name()); err == nil && e.IsDir() {
			all = append(all, n)
		}
	}
	slices.Sort(all)
	return all, err
}

// dropOlder deletes a queue from the copies that precede the current resend.
func (s *shelf) dropOlder(queue string) error {
	if !s.syncing {
		return nil
	}
	folders, err := s.folders()
	for _, n := range folders {
		if n != s.folder {
			err = errors.Join(err, dropQueues(s.path(n), func(q string) bool { return q == queue }))
		}
	}
	return err
}

// dropUnlisted drops from older copies the queues that the primary deleted while it was
// disconnected. It runs after the command with recordBegin.
func (s *shelf) dropUnlisted() error {
	listed := s.listed
	s.listed = nil
	if len(listed) == 0 { // early versions list no queues
		return nil
	}
	folders, err := s.folders()
	for _, n := range folders {
		if n != s.folder {
			err = errors.Join(err, dropQueues(s.path(n), func(q string) bool { return !listed[q] }))
		}
	}
	return err
}

// dropQueues removes from dir the files of the closed queues that gone selects.
func dropQueues(dir string, gone func(queue string) bool) error {
	files, err := os.ReadDir(dir)
	files = slices.DeleteFunc(files, func(f fs.DirEntry) bool {
		queue := queueOf(f.Name())
		return queue == "" || !gone(queue)
	})
	for _, f := range files {
		err = errors.Join(err, os.Remove(filepath.Join(dir, f.Name())))
	}
	return err
}

// queueOf returns the name of the queue to which a file belongs, or "" if there is none.
func queueOf(file string) string {
	if name, ok := strings.CutSuffix(file, unfinishedSuffix); ok {
		return name
	}
	return file[:max(0, strings.LastIndex(file, ".diskqueue."))]
}

// begin starts a resend in a new directory. The older copies are retained until it is complete,
// except for queues that were deleted.
func (s *shelf) begin(in *reader) error {
	name := in.name()
	takeoverAfter := time.Duration(in.number(8))
	there := make(map[string]bool)
	for len(in.rest) > 0 && !in.bad {
		there[in.name()] = true
	}
	if in.bad {
		return errRecord
	}

	if err := s.close(); err != nil {
		return err
	}
	folders, err := s.folders()
	if err != nil {
		return err
	}
	next := 1
	if len(folders) > 0 {
		next = folders[len(folders)-1] + 1
	}
	if err := os.MkdirAll(s.path(next), 0o700); err != nil {
		return err
	}

	s.queues = make(map[string]*queue)
	s.folder = next
	s.syncing = true
	s.listed = there
	s.failed.Store(nil)

	// The primary starts a resend only after it has asked which messages were taken over.
	if err := os.Remove(s.taken); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return s.note(func(k *cluster.Kept) {
		k.Owner = name
		k.TakeoverAfter = takeoverAfter
		k.Left = false
		k.HandedOver = false
		k.Began = time.Now()
		k.Problem = ""
	})
}

func (s *shelf) isEnding() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ending
}

// note applies change to the primary's status and saves it to disk. turn is held.
func (s *shelf) note(change func(*cluster.Kept)) error {
	s.mu.Lock()
	change(&s.about)
	b, err := json.Marshal(about{s.about, s.names})
	s.mu.Unlock()
	if err != nil {
		return err
	}
	return fsutil.WriteFile(filepath.Join(s.dir, aboutFile), b)
}

// close writes the current copy to disk and closes its queues.
func (s *shelf) close() error {
	var errs []error
	for _, q := range s.queues {
		errs = append(errs, q.close())
	}
	s.queues, s.folder = nil, 0
	return errors.Join(errs...)
}

// count updates the status that Keeper.List returns. turn is held.
func (s *shelf) count() {
	messages := 0
	for _, q := range s.queues {
		messages += q.unfinished.size
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.about.Messages = messages
	s.about.Complete = !s.syncing
	s.about.Heard = time.Now()
	if s.about.Complete {
		s.about.Began = time.Time{}
	}
}

// take passes all unfinished messages to give, and then deletes the copies.
func (s *shelf) take(begin func(queues []string) error, give func(queue string, messages []Message) error) (taken int, err error) {
	s.turn.Lock()
	defer s.turn.Unlock()
	defer func() {
		if err != nil { // messages that were read but not passed on are read from disk again
			err = errors.Join(err, s.close())
		}
	}()

	folders, err := s.folders()
	if err != nil {
		return 0, err
	}
	if begin != nil {
		names, err := s.queueNames()
		if err == nil {
			err = begin(names)
		}
		if err != nil {
			return 0, err
		}
	}

	for _, n := range folders {
		queues := s.queues
		if n != s.folder {
			if queues, err = reopen(s.path(n), s.options); err != nil {
				return taken, err
			}
			defer func() {
				for _, q := range queues {
					q.close() // noteTaken has recorded the progress
				}
			}()
		}

		for _, name := range slices.Sorted(maps.Keys(queues)) {
			some, err := queues[name].take(func(messages []Message) error {
				if err := give(name, messages); err != nil {
					return err
				}
				return s.noteTaken(name, messages) // otherwise a returning primary would deliver them too
			})
			taken += some
			if err != nil {
				return taken, fmt.Errorf("take over the messages queued in %s: %w", name, err)
			}
			if err := queues[name].disk.Delete(); err != nil {
				return taken, err
			}
			delete(queues, name)
		}
	}

	s.queues, s.folder = nil, 0
	return taken, os.RemoveAll(s.dir)
}

// queueNames returns the sorted names of the queues in all copies.
func (s *shelf) queueNames() ([]string, error) {
	folders, err := s.folders()
	if err != nil {
		return nil, err
	}
	var dirs []string
	for _, n := range folders {
		dirs = append(dirs, s.path(n))
	}
	return queueNames(dirs...)
}

// queueNames returns the sorted names of the queues in the directories.
func queueNames(dirs ...string) ([]string, error) {
	var names []string
	for _, dir := range dirs {
		files, err := os.ReadDir(dir)
		if err != nil {
			return nil, err
		}
		for _, f := range files {
			if name := queueOf(f.Name()); name != "" {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// noteTaken appends the messages' IDs to the file that Keeper.Taken returns.
func (s *shelf) noteTaken(queue string, messages []Message) error {
	b := fmt.Appendf(nil, "%s %d\n", queue, len(messages))
	for _, m := range messages {
		b = append(b, m.ID[:]...)
	}
	f, err := os.OpenFile(s.taken, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(b)
	return errors.Join(err, f.Close())
}

// forget deletes all copies of the primary.
func (s *shelf) forget() error {
	s.turn.Lock()
	defer s.turn.Unlock()
	return errors.Join(s.close(), os.RemoveAll(s.dir))
}

// reopen opens the queues of a closed copy: one from before this replica's restart or before the
// current resend.
func reopen(dir string, o diskqueue.Options) (map[string]*queue, error) {
	files, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	queues := make(map[string]*queue)
	for _, file := range files {
		name := queueOf(file.Name())
		if name == "" || queues[name] != nil || strings.HasSuffix(file.Name(), unfinishedSuffix) {
			continue
		}
		q, err := openQueue(dir, name, o)
		if err != nil {
			return nil, err
		}
		q.readUnfinished()
		queues[name] = q
	}
	return queues, nil
}
