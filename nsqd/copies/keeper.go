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

	"nsqraft/internal/cluster"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/diskqueue"
)

// Due reports whether an owner has been gone for so long that its messages are to be delivered
// here, if nobody objects.
func Due(k cluster.Kept, now time.Time) bool {
	return !k.Connected && (k.HandedOver || !k.Left && k.TakeoverAfter > 0 && now.Sub(k.Heard) > k.TakeoverAfter)
}

// aboutFile holds an about, for a keeper that is started again.
const aboutFile = "owner.json"

type about struct {
	cluster.Kept
	Names []string `json:"keepers,omitempty"` // see Keeper.Names
}

var (
	// ErrConnected: what a living owner has is not taken from it.
	ErrConnected = errors.New("the primary is still connected and delivers its own messages")
	// ErrNotKept: there are no copies of such an owner.
	ErrNotKept = errors.New("this nsqd stores no copy for that primary")

	errTaking = errors.New("a failover or deletion of the primary's copy is in progress")
)

// A Keeper has the copies of all owners that have chosen this nsqd.
type Keeper struct {
	// Begin, if it is not nil, is called by Take with the names of all queues before anything is given. It is set before
	// the Keeper is used.
	Begin func(queues []string) error

	dir     string
	options diskqueue.Options

	mu      sync.Mutex
	shelves map[string]*shelf
	closed  bool
}

// OpenKeeper returns the keeper of the copies in the folder dir, which need not be there yet.
func OpenKeeper(dir string, o diskqueue.Options) (*Keeper, error) {
	o.MinMessage, o.Hold = frameHeader-4, true
	if o.MaxMessage > 0 { // else it has a default
		o.MaxMessage += deferredSize
	}
	k := &Keeper{dir: dir, options: o, shelves: make(map[string]*shelf)}
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the replica store: %w", err)
	}
	for _, e := range entries {
		if ValidOwner(e.Name()) {
			s := k.newShelf(e.Name())
			if b, err := os.ReadFile(filepath.Join(s.dir, aboutFile)); err == nil {
				var was about
				json.Unmarshal(b, &was) // a damaged one says nothing
				s.about, s.names = was.Kept, was.Names
			}
			s.about.ID, s.about.Connected, s.about.Complete, s.about.Heard = e.Name(), false, false, time.Now()
			s.about.Began, s.about.Problem = time.Time{}, ""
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

// ValidOwner reports whether id can be that of an owner, and the name of a folder.
func ValidOwner(id string) bool {
	return len(id) > 0 && len(id) <= 64 && !strings.ContainsFunc(id, func(r rune) bool { return (r < 'A' || r > 'Z') && (r < '0' || r > '9') })
}

func validQueue(name string) bool {
	topic, channel, isChannel := strings.Cut(name, ":")
	return wire.ValidTopic(topic) && (!isChannel || wire.ValidChannel(channel))
}

// Connect has the owner called id send copies until the returned function end is called. allowed, if
// it is not nil, is asked once for each topic or channel whether that may come.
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
		s.about.Connected, s.about.Heard = false, time.Now()
	}, nil
}

// Named notes the HTTP address by which the owner called id knows this nsqd. It has just connected, and has sent nothing.
func (k *Keeper) Named(id, name string) {
	if s := k.shelf(id); s != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !slices.Contains(s.names, name) {
			s.names = append(slices.Clip(s.names), name)
		}
	}
}

// Names returns by which HTTP addresses the registry may know this nsqd as the keeper of the owner called id: those
// that were Named. None: the copies are of a version that did not note them.
func (k *Keeper) Names(id string) []string {
	s := k.shelf(id)
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.names
}

// shelf returns that of the owner called id; nil: nothing of it is kept.
func (k *Keeper) shelf(id string) *shelf {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.shelves[id]
}

// Known notes that the registry knows this nsqd by that name, and so by no earlier one.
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
	s.note(func(*cluster.Kept) {}) // if the disk refuses, the next start knows the earlier ones too
}

// Forget is ForgetListed for what List returns now.
func (k *Keeper) Forget(id string) error {
	for _, listed := range k.List() {
		if listed.ID == id {
			return k.ForgetListed(listed)
		}
	}
	return ErrNotKept
}

// ForgetListed drops the copies of an owner, of which another keeper has newer ones. ErrConnected: the owner is there, or
// was since List has returned listed; what it has sent then may be the newest.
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

// takenSuffix is behind the id of an owner in the name of the file that says which of its
// messages were given away.
const takenSuffix = ".taken"

// Taken returns which messages of the owner called id Take has given away: for each queue a line
// with its name and the number of ids, and these. nil: none, or the owner was there again.
func (k *Keeper) Taken(id string) ([]byte, error) {
	if !ValidOwner(id) {
		return nil, ErrNotKept
	}
	if s := k.shelf(id); s != nil && s.isEnding() {
		return nil, errTaking
	}
	b, err := os.ReadFile(filepath.Join(k.dir, id+takenSuffix))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return b, err
}

// Given returns the ids of the owners of which Taken knows something.
func (k *Keeper) Given() (ids []string) {
	entries, _ := os.ReadDir(k.dir) // OpenKeeper has said what is wrong with it
	for _, e := range entries {
		if id, ok := strings.CutSuffix(e.Name(), takenSuffix); ok {
			ids = append(ids, id)
		}
	}
	return ids
}

// List returns what is kept, by owner.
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

// Explain notes why nobody delivers what the owner called id had, and reports whether that is new.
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

// Take gives away what is unfinished of the owner called id, and forgets it. After an error
// the rest is still kept; what was given may be among it.
func (k *Keeper) Take(id string, give func(queue string, messages []Message) error) (taken int, err error) {
	return k.with(id, func(s *shelf) (int, error) { return s.take(k.Begin, give) })
}

// with has end make an end of the copies of an owner that is not connected.
func (k *Keeper) with(id string, end func(*shelf) (int, error)) (taken int, err error) {
	k.mu.Lock()
	s := k.shelves[id]
	k.mu.Unlock()
	if s == nil {
		return 0, ErrNotKept
	}
	s.mu.Lock()
	busy := s.about.Connected || s.ending
	s.ending = s.ending || !busy // so that it does not come back meanwhile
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

// Close puts all on disk. No owner is connected any more.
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
