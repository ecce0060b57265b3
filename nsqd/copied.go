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
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/diskqueue"
	"nsqraft/nsqd/internal/lookup"
)

// copied reports the events of one topic or channel to this nsqd's replica. The zero value reports
// nothing. It is guarded by the mutex of that topic or channel.
type copied struct {
	sender *copies.Sender // nil without replication
	queue  string
	epoch  uint64 // identifies the replication link to report to; 0 if there is none yet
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

// returned reports that a message was requeued, or deferred until the given time in Unix
// nanoseconds.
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

// errNotCopied is returned by Publish with --copies-required=2 if the messages were not replicated.
// They are still queued locally, and will be delivered.
var errNotCopied = errors.New("the message is queued, but it was not replicated (--copies-required)")

// copyOut replicates messages that are about to be queued in the channels, or in the topic itself
// if channels is nil. The caller must hold t.copying for reading until it has queued them locally.
func (t *Topic) copyOut(channels []*Channel, batch []chunk) *copies.Receipt {
	sender := t.backlog.replication.sender
	if sender == nil {
		return nil
	}
	t.mu.Lock()
	epoch := t.backlog.replication.epoch
	t.mu.Unlock()
	var queues []string
	for _, c := range channels {
		if !c.ephemeral {
			queues = append(queues, c.backlog.replication.queue)
		}
	}
	switch {
	case epoch == 0:
		return nil
	case channels == nil:
		queues = []string{t.backlog.replication.queue}
	case queues == nil:
		return nil
	}
	var last *copies.Receipt
	for _, b := range batches(queues, batch) {
		last = sender.Put(epoch, b) // the replica acknowledges in order
	}
	return last
}

// batches converts chunks to replication batches. Each deferred message gets a batch of its own.
func batches(queues []string, batch []chunk) []copies.Batch {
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

// A picture is a snapshot of the unfinished messages of a topic or channel.
type picture struct {
	queue  string
	memory []chunk
	unread *diskqueue.Snapshot // on disk
	until  *deadlines
	aside  map[MessageID]struct{} // messages that must not be delivered: see Server.learn
}

// picture takes a snapshot of the unfinished messages, and reports all later events to the link
// with the given epoch. others returns the unfinished messages that are not queued: those in flight
// or deferred. mu is held.
func (b *backlog) picture(epoch uint64, others func() []*Message) picture {
	b.lockDisk()
	defer b.unlockDisk()
	b.replication.epoch = epoch
	memory := slices.Concat(b.memory.all(), singles(others()))
	for i, p := range memory {
		if p.single != nil { // copy it, because a concurrent delivery increments its attempts
			m := *p.single
			memory[i].single = &m
		}
	}
	return picture{b.replication.queue, memory, b.store.queue.Snapshot(), b.store.deadlines, maps.Clone(b.suppressed)}
}

// pictures returns snapshots of the topic and its durable channels.
func (t *Topic) pictures(epoch uint64) []picture {
	t.copying.Lock() // waits for publishes in progress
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
			return cloneForDisk(slices.Concat(c.flights.all(), c.deferred), c.deferralDeadline)
		}))
		c.backlog.replication.created()
		c.mu.Unlock()
	}
	return all
}

// picturePart is the number of in-memory chunks that are sent at a time.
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
		for _, m := range (chunk{count: n, frames: frames}).unpacked() {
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

// unfinished passes all unfinished messages to put. It implements copies.SenderOptions.All.
func (s *Server) unfinished(epoch uint64, put func(copies.Batch) error) error {
	s.topics.setCopyEpoch(epoch)
	// All snapshots come first: the replica hears of a queue's finishes only after its snapshot.
	var pictures []picture
	for _, t := range s.topics.sorted() {
		if !t.ephemeral {
			pictures = append(pictures, t.pictures(epoch)...)
		}
	}
	defer func() {
		for _, p := range pictures {
			p.unread.Close()
		}
	}()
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

// queueNames returns the names of the replicated queues: all durable topics and channels.
func (s *Server) queueNames() (names []string) {
	for _, t := range s.topics.sorted() {
		if t.ephemeral {
			continue
		}
		names = append(names, t.name)
		for _, c := range t.sorted() {
			if !c.ephemeral {
				names = append(names, c.backlog.replication.queue)
			}
		}
	}
	return names
}

// newSender returns the replication Sender, or nil if replication is disabled.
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

// httpAddress returns the advertised HTTP address, by which other daemons identify this nsqd.
func (s *Server) httpAddress() string {
	self := s.identity()
	return net.JoinHostPort(self.BroadcastAddress, strconv.Itoa(self.HTTPPort))
}

func (s *Server) ownerIDPath() string { return filepath.Join(s.opts.DataPath, "copies.id") }

// ownerID returns the replication ID stored at path. If the file is missing or blank, it stores and
// returns fresh. The replica then treats this nsqd as a new primary, and delivers the previous
// one's messages. An invalid ID is therefore an error, because the operator may still be able to
// restore the right one.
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

// askRegistry sends the request to each nsqlookupd in turn, until one supports the path and
// responds without a server error. The error is a *lookup.StatusError if the last one rejected the
// request.
func (s *Server) askRegistry(method, path string, query url.Values, v any) error {
	err := errors.New("no nsqlookupd is reachable")
	for err = range s.lookupd.Ask(method, path, query, v) {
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

// noteKeeper records in the registry which replica has a complete copy.
func (s *Server) noteKeeper(keeper copies.Address) error {
	s.keptBy = keeper.HTTP
	return s.registry(http.MethodPost, "/copies/keep", url.Values{"id": {s.ownerID}, "nsqd": {s.httpAddress()}, "keeper": {keeper.HTTP}}, new(cluster.Copy))
}
