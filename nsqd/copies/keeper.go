package copies

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/fsutil"
	"nsqraft/nsqd/internal/diskqueue"
)

// Due reports whether a failover is due, subject to the registry's authorization: the primary has
// handed over, or has been disconnected unexpectedly for longer than its failover delay.
func Due(k cluster.Kept, now time.Time) bool {
	delayHasPassed := k.TakeoverAfter > 0 && now.Sub(k.Heard) > k.TakeoverAfter
	failed := !k.Left && delayHasPassed
	return !k.Connected && (k.HandedOver || failed)
}

// aboutFile is the name of the file that stores an about across restarts of the replica.
const aboutFile = "owner.json"

type about struct {
	cluster.Kept
	Names []string `json:"keepers,omitempty"` // see Keeper.Names
}

var (
	// ErrConnected is returned for an attempt to take over or delete the copy of a connected
	// primary.
	ErrConnected = errors.New("the primary is still connected and delivers its own messages")
	// ErrNotKept is returned if no copy of the primary is stored.
	ErrNotKept = errors.New("this nsqd stores no copy for that primary")

	errTaking = errors.New("a failover or deletion of the primary's copy is in progress")
)

// A Keeper stores the copies of all primaries that use this nsqd as their replica.
type Keeper struct {
	// Begin, if not nil, is called by Take with the names of all queues before any message is
	// passed on. It must be set before the Keeper is used.
	Begin func(queues []string) error

	dir     string
	options diskqueue.Options

	mu      sync.Mutex
	shelves map[string]*shelf
	closed  bool
}

// OpenKeeper opens the replica store in the directory dir, which need not exist yet.
func OpenKeeper(dir string, o diskqueue.Options) (*Keeper, error) {
	o.MinMessage = frameHeader - 4
	o.Hold = true
	if o.MaxMessage > 0 { // otherwise the default applies
		o.MaxMessage += deferredSize
	}
	k := &Keeper{dir: dir, options: o, shelves: make(map[string]*shelf)}

	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the replica store: %w", err)
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), ".replaced") { // an earlier version's stream positions
			os.Remove(filepath.Join(dir, e.Name()))
		}
		if ValidOwner(e.Name()) {
			s := k.newShelf(e.Name())
			if b, err := os.ReadFile(filepath.Join(s.dir, aboutFile)); err == nil {
				var was about
				json.Unmarshal(b, &was) // a corrupt file is treated as empty
				s.about = was.Kept
				s.names = was.Names
			}
			s.about.ID = e.Name()
			s.about.Connected = false
			s.about.Complete = false
			s.about.Heard = time.Now()
			s.about.Began = time.Time{}
			s.about.Problem = ""
		}
	}
	return k, nil
}

func (k *Keeper) newShelf(id string) *shelf {
	s := &shelf{dir: filepath.Join(k.dir, id), taken: filepath.Join(k.dir, id+takenSuffix), options: k.options, about: cluster.Kept{ID: id}}
	s.options.Failed = func(err error) {
		s.fail(err)
		if k.options.Failed != nil {
			k.options.Failed(err)
		}
	}
	k.shelves[id] = s
	return s
}

// ValidOwner reports whether id is a valid replication ID, which is also safe as a directory name.
func ValidOwner(id string) bool {
	invalid := func(r rune) bool { return (r < 'A' || r > 'Z') && (r < '0' || r > '9') }
	return len(id) > 0 && len(id) <= 64 && !strings.ContainsFunc(id, invalid)
}

func validQueue(name string) bool {
	topic, channel, isChannel := strings.Cut(name, ":")
	return wire.ValidTopic(topic) && (!isChannel || wire.ValidChannel(channel))
}

// Connect starts a replication session with primary id. keep applies the records of one command,
// and end closes the session. If allowed is not nil, it is called once for each topic or channel to
// authorize its replication.
func (k *Keeper) Connect(id string, allowed func(topic string) error) (keep func(records []byte) error, end func(), err error) {
	if !ValidOwner(id) {
		return nil, nil, fmt.Errorf("%q is not a valid replication ID", id)
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return nil, nil, errors.New("exiting")
	}
	s := k.shelves[id]
	if s == nil {
		s = k.newShelf(id)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.about.Connected:
		return nil, nil, errors.New("another connected nsqd has the same replication ID (copies.id); was a data path copied?")
	case s.ending:
		return nil, nil, errTaking
	}

	s.about.Connected = true
	return func(records []byte) error { return s.apply(records, allowed) }, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.about.Connected = false
		s.about.Heard = time.Now()
	}, nil
}

// Named records the HTTP address under which primary id knows this nsqd. It is called after
// Connect, before any record is applied.
func (k *Keeper) Named(id, name string) {
	if s := k.shelf(id); s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.Contains(s.names, name) {
			s.names = append(slices.Clip(s.names), name)
		}
	}
}

// Names returns the HTTP addresses under which the registry may know this nsqd as the replica of
// primary id: those passed to Named. It returns none for a copy from a version that did not record
// them.
func (k *Keeper) Names(id string) []string {
	s := k.shelf(id)
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names
}

// shelf returns the shelf of primary id, or nil if no copy of it is stored.
func (k *Keeper) shelf(id string) *shelf {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.shelves[id]
}

// Known records that the registry knows this nsqd under name, and drops its earlier names.
func (k *Keeper) Known(id, name string) {
	if slices.Equal(k.Names(id), []string{name}) {
		return
	}
	s := k.shelf(id)
	if s == nil {
		return
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	s.mu.Lock()
	s.names = []string{name}
	s.mu.Unlock()
	s.note(func(*cluster.Kept) {}) // if this fails, the earlier names reappear after a restart
}

// Forget calls ForgetListed with the current entry of primary id in List.
func (k *Keeper) Forget(id string) error {
	for _, listed := range k.List() {
		if listed.ID == id {
			return k.ForgetListed(listed)
		}
	}
	return ErrNotKept
}

// ForgetListed deletes the copy of a primary because another replica has a newer one. It returns
// ErrConnected if the primary is connected, or has connected since List returned listed, because
// this copy may then be the newest.
func (k *Keeper) ForgetListed(listed cluster.Kept) error {
	_, err := k.with(listed.ID, func(s *shelf) (int, error) {
		s.mu.Lock()
		heard := s.about.Heard
		s.mu.Unlock()
		if !heard.Equal(listed.Heard) {
			return 0, ErrConnected
		}
		return 0, s.forget()
	})
	return err
}

// takenSuffix follows a primary's ID in the name of the file that lists the messages taken over.
const takenSuffix = ".taken"

// Taken returns the IDs of the messages of primary id that Take has passed on. For each queue, a
// line with its name and the number of IDs is followed by the IDs. It returns nil if there are
// none, or if the primary has since started a resend.
func (k *Keeper) Taken(id string) ([]byte, error) {
	if !ValidOwner(id) {
		return nil, ErrNotKept
	}
	if s := k.shelf(id); s != nil && s.isEnding() {
		return nil, errTaking
	}
	b, err := fsutil.ReadFile(filepath.Join(k.dir, id+takenSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// ForgetTaken deletes the list that Taken returns.
func (k *Keeper) ForgetTaken(id string) error {
	if !ValidOwner(id) {
		return ErrNotKept
	}
	return os.RemoveAll(filepath.Join(k.dir, id+takenSuffix))
}

// Given returns the IDs of the primaries for which Taken has a result.
func (k *Keeper) Given() (ids []string) {
	entries, _ := os.ReadDir(k.dir) // OpenKeeper has reported an unreadable directory
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), takenSuffix); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// List returns the status of each stored copy, sorted by primary.
func (k *Keeper) List() []cluster.Kept {
	k.mu.Lock()
	defer k.mu.Unlock()
	list := make([]cluster.Kept, 0, len(k.shelves))
	for _, s := range k.shelves {
		s.mu.Lock()
		list = append(list, s.about)
		s.mu.Unlock()
	}
	slices.SortFunc(list, func(a, b cluster.Kept) int { return cmp.Or(cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.ID, b.ID)) })
	return list
}

// Explain records why the failover of primary id is blocked, and reports whether the reason has
// changed.
func (k *Keeper) Explain(id, problem string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	s := k.shelves[id]
	if s == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	known := s.about.Problem == problem
	s.about.Problem = problem
	return !known
}

// Take passes the unfinished messages of primary id to give, and then deletes the copy. After an
// error, the remaining messages stay stored, and may include some that were already passed on.
func (k *Keeper) Take(id string, give func(queue string, messages []Message) error) (taken int, err error) {
	return k.with(id, func(s *shelf) (int, error) { return s.take(k.Begin, give) })
}

// with calls end to take over or delete the copy of a disconnected primary.
func (k *Keeper) with(id string, end func(*shelf) (int, error)) (taken int, err error) {
	k.mu.Lock()
	s := k.shelves[id]
	k.mu.Unlock()
	if s == nil {
		return 0, ErrNotKept
	}

	s.mu.Lock()
	busy := s.about.Connected || s.ending
	s.ending = s.ending || !busy // prevents the primary from reconnecting in the meantime
	s.mu.Unlock()
	if busy {
		return 0, ErrConnected
	}

	taken, err = end(s)
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		delete(k.shelves, id)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ending = false
	return taken, err
}

// Close writes all state to disk. No primary may be connected.
func (k *Keeper) Close() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.closed = true
	var errs []error
	for _, s := range k.shelves {
		s.turn.Lock()
		errs = append(errs, s.close())
		s.turn.Unlock()
	}
	return errors.Join(errs...)
}
