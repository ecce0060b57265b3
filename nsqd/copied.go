package nsqd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"nsqraft/internal/cluster"
	"nsqraft/internal/defect"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/lookup"
)

// copied tells the keeper of this nsqd's messages what becomes of those in one topic or channel.
// Its zero value tells nobody. It is guarded by the owner's mutex.
type copied struct {
	sender *copies.Sender // nil: there are no copies
	queue  string
	epoch  uint64 // of the keeper that is told; 0: none yet
}

// created announces a channel, so that a failover gives it the messages queued in its topic.
func (c *copied) created() {
	if c.sender != nil {
		c.sender.Created(c.epoch, c.queue)
	}
}

func (c *copied) finished(id MessageID) {
	if c.sender != nil {
		c.sender.Finished(c.epoch, c.queue, copies.ID(id))
	}
}

// returned is for a message that waits again, or is deferred until then.
func (c *copied) returned(m *Message, until int64) {
	if c.sender != nil {
		c.sender.Returned(c.epoch, c.queue, copies.ID(m.ID), m.Attempts, until)
	}
}

func (c *copied) emptied() {
	if c.sender != nil {
		c.sender.Emptied(c.epoch, c.queue)
	}
}

func (c *copied) deleted() {
	if c.sender != nil {
		c.sender.Deleted(c.epoch, c.queue)
	}
}

// errNotCopied is Publish's answer with --copies-required=2 while nobody keeps copies. The
// message is here all the same, and is delivered.
var errNotCopied = errors.New("the message is queued, but it was not replicated (--copies-required)")

// copyOut sends messages to the keeper that come into the channels, or the topic itself if there
// are none. Until the caller has stored them here, copying must be held for reading.
func (t *Topic) copyOut(channels []*Channel, batch []parcel) *copies.Receipt {
	sender := t.backlog.told.sender
	if sender == nil {
		return nil
	}
	t.mu.Lock()
	epoch := t.backlog.told.epoch
	t.mu.Unlock()
	var queues []string
	for _, c := range channels {
		if !c.ephemeral {
			queues = append(queues, c.backlog.told.queue)
		}
	}
	switch {
	case epoch == 0:
		return nil
	case channels == nil:
		queues = []string{t.backlog.told.queue}
	case queues == nil:
		return nil
	}
	var last *copies.Receipt
	for _, b := range batches(queues, batch) {
		last = sender.Put(epoch, b) // the keeper answers in order
	}
	return last
}

// batches returns the messages as the keeper gets them. Each deferred one goes by itself.
func batches(queues []string, batch []parcel) []copies.Batch {
	var all []copies.Batch
	packed := copies.Batch{Queues: queues}
	for _, p := range batch {
		frames := p.frames
		if p.single != nil {
			frames = p.single.appendFrame(nil)
			if p.single.notBefore != 0 {
				all = append(all, copies.Batch{Queues: queues, Frames: [][]byte{frames}, Count: 1, Until: p.single.notBefore})
				continue
			}
		}
		packed.Frames, packed.Count = append(packed.Frames, frames), packed.Count+p.count
	}
	if packed.Count > 0 {
		all = append(all, packed)
	}
	return all
}

// A picture is what a topic or channel had to deliver at one moment.
type picture struct {
	queue  string
	memory []parcel
	unread *diskqueue.Snapshot // on disk
	until  *deadlines
	aside  map[MessageID]struct{} // not to be delivered, see Server.learn
}

// picture returns what is unfinished, and has the keeper told of all that happens from now on.
// others are messages that do not wait. mu is held.
func (b *backlog) picture(epoch uint64, others func() []*Message) picture {
	b.lockDisk()
	defer b.unlockDisk()
	b.told.epoch = epoch
	memory := slices.Concat(b.memory.all(), singles(others()))
	for i, p := range memory {
		if p.single != nil { // it may be delivered meanwhile, which counts its attempts
			m := *p.single
			memory[i].single = &m
		}
	}
	return picture{b.told.queue, memory, b.store.queue.Snapshot(), b.store.until, maps.Clone(b.aside)}
}

// pictures are those of the topic and its channels.
func (t *Topic) pictures(epoch uint64) []picture {
	t.copying.Lock() // nothing is on its way into them
	defer t.copying.Unlock()
	t.mu.Lock()
	defer t.mu.Unlock()
	all := []picture{t.backlog.picture(epoch, func() []*Message { return nil })}
	for _, c := range t.channels {
		if c.ephemeral {
			continue
		}
		c.mu.Lock()
		all = append(all, c.backlog.picture(epoch, func() []*Message {
			return copiesOf(slices.Concat(c.flights.all(), c.deferred), c.until)
		}))
		c.backlog.told.created()
		c.mu.Unlock()
	}
	return all
}

// sent at a time, of what is in memory.
const picturePart = 256

// send passes the messages to put. damaged reports that some could not be read from disk.
func (p *picture) send(put func(copies.Batch) error) (damaged bool, err error) {
	queues := []string{p.queue}
	for part := range slices.Chunk(p.memory, picturePart) {
		for _, b := range batches(queues, part) {
			if err := put(b); err != nil {
				return false, err
			}
		}
	}
	return p.unread.Read(func(frames []byte, n int) error {
		if p.until.len() == 0 && len(p.aside) == 0 {
			return put(copies.Batch{Queues: queues, Frames: [][]byte{frames}, Count: n})
		}
		var messages []*Message
		for _, m := range (parcel{count: n, frames: frames}).unpacked() {
			if _, aside := p.aside[m.ID]; !aside {
				m.notBefore = p.until.of(m.ID)
				messages = append(messages, m)
			}
		}
		for _, b := range batches(queues, singles(messages)) {
			if err := put(b); err != nil {
				return err
			}
		}
		return nil
	})
}

// unfinished sends all that this nsqd has to deliver, see copies.SenderOptions.
func (s *Server) unfinished(epoch uint64, put func(copies.Batch) error) error {
	s.mu.Lock()
	s.copyEpoch = epoch // of topics that come from now on
	s.mu.Unlock()
	// All snapshots come first: the replica hears of a queue's finishes only after its snapshot.
	var pictures []picture
	for _, t := range s.sorted() {
		if !t.ephemeral {
			pictures = append(pictures, t.pictures(epoch)...)
		}
	}
	defer func() {
		for _, p := range pictures {
			p.unread.Close()
		}
	}()
	if defect.Seeded && defect.On(defect.NewCopiesOnly) {
		return nil
	}
	for _, p := range pictures {
		damaged, err := p.send(put)
		if damaged {
			s.log.Error("cannot resend all messages: the disk queue is damaged; a replica that has the missing ones will deliver them", "queue", p.queue)
			s.history.Reset()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// queueNames returns what there are copies of.
func (s *Server) queueNames() (names []string) {
	for _, t := range s.sorted() {
		if t.ephemeral {
			continue
		}
		names = append(names, t.name)
		for _, c := range t.sorted() {
			if !c.ephemeral {
				names = append(names, c.backlog.told.queue)
			}
		}
	}
	return names
}

// newSender returns nil if there are to be no copies.
func (s *Server) newSender() (*copies.Sender, error) {
	if s.opts.Copies < 2 {
		return nil, nil
	}
	id, err := ownerID(s.ownerIDPath(), s.instance)
	if err != nil {
		return nil, err
	}
	s.ownerID = id
	if err := s.beginRunning(); err != nil {
		return nil, err
	}
	s.log.Warn("--copies=2 is experimental: recovery from a fault can deliver many duplicates, and the replication protocol will change")
	s.openHistory()
	o := s.peerOptions(id)
	o.Name, o.TakeoverAfter, o.History = s.httpAddress, s.opts.TakeoverAfter, s.history
	o.Keepers, o.Complete, o.All, o.Queues = s.keepers, s.noteKeeper, s.unfinished, s.queueNames
	sender := copies.NewSender(o)
	s.health.damaged = sender.Damaged
	return sender, nil
}

// peerOptions returns the options needed to ask other nsqds about the primary with that ID.
func (s *Server) peerOptions(id string) copies.SenderOptions {
	o := copies.SenderOptions{ID: id, Secret: s.opts.CopiesAuthSecret, Log: s.log, Dial: s.dial}
	if s.opts.TLSCert != "" || s.opts.TLSRootCAFile != "" {
		o.TLS = func() *tls.Config { return s.certs.lookupd() }
	}
	return o
}

// httpAddress is what others call this nsqd.
func (s *Server) httpAddress() string {
	self := s.identity()
	return net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort))
}

func (s *Server) ownerIDPath() string { return filepath.Join(s.opts.DataPath, "copies.id") }

// ownerID returns what the file at path holds. If there is none, or it is blank, it writes fresh there:
// then this nsqd is another one to its keeper, which delivers what the one before had. So an id that is wrong is an
// error: the right one may still be found.
func ownerID(path, fresh string) (string, error) {
	b, err := os.ReadFile(path)
	id := strings.TrimSpace(string(b))
	if errors.Is(err, fs.ErrNotExist) || err == nil && id == "" {
		id = fresh
		err = writeFile(path, []byte(fresh))
	}
	if err != nil {
		return "", fmt.Errorf("load or create the replication ID: %w", err)
	}
	if !copies.ValidOwner(id) {
		return "", fmt.Errorf("%s does not contain a valid replication ID: restore the file, or delete it and accept duplicate messages from the replica", path)
	}
	return id, nil
}

// askRegistry asks the nsqlookupds one after the other until one answers that knows the path. Its error is a
// *lookup.StatusError if the last one refused.
func (s *Server) askRegistry(method, path string, query url.Values, v any) error {
	err := errors.New("no nsqlookupd is reachable")
	for err = range s.links.Ask(method, path, query, v) {
		refused, ok := errors.AsType[*lookup.StatusError](err)
		switch {
		case ok && strings.Contains(refused.Text, "NOT_FOUND"):
			err = fmt.Errorf("%w: upstream and older nsqlookupds do not support replication", err)
		case err == nil || ok && refused.Status < http.StatusInternalServerError:
			return err
		}
	}
	return err
}

// noteKeeper has the registry know who has copies of everything.
func (s *Server) noteKeeper(keeper copies.Address) error {
	s.keptBy = keeper.HTTP
	return s.registry(http.MethodPost, "/copies/keep", url.Values{"id": {s.ownerID}, "nsqd": {s.httpAddress()}, "keeper": {keeper.HTTP}}, new(cluster.Copy))
}
