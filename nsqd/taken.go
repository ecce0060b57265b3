package nsqd

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/cluster"
	"nsqraft/nsqd/internal/lookup"
)

// After a long absence, a primary may find that its replica has taken over its messages. It must
// not deliver them again, so it delivers nothing until it knows.

const (
	// learnTimeout bounds that wait, because duplicates are better than no delivery.
	learnTimeout = 15 * time.Second
	// learnRetry is the delay before a failed query is retried.
	learnRetry = 200 * time.Millisecond
)

// learn finds out which messages the replica took over, or gives up after learnTimeout. It then
// enables delivery of the other messages.
func (s *Server) learn() {
	defer func() {
		s.queues.learning.Store(false)
		for _, t := range s.topics.sorted() {
			for _, c := range t.sorted() {
				c.mu.Lock()
				c.wakeForBacklog()
				c.mu.Unlock()
			}
		}
	}()
	if err := s.recall(); err != nil {
		s.log.Warn("failed to load the IDs of messages taken over in an earlier failover; some messages may be delivered twice", "err", err)
	}
	ctx, cancel := context.WithTimeout(s.stopping, learnTimeout)
	defer cancel()
	for {
		err := s.learnFrom(ctx)
		if err == nil {
			s.recovered()
			return
		}
		select {
		case <-time.After(learnRetry):
		case <-ctx.Done():
			if s.stopping.Err() == nil && s.powerCut.Load() {
				s.beginAnew()
			}
			s.log.Warn("failed to determine whether the replica took over this nsqd's messages; some may be delivered twice", "err", err)
			return
		}
	}
}

func (s *Server) learnFrom(ctx context.Context) error {
	if !s.lookupd.Committed() { // until then, the replica could still take over after the query
		return errors.New("no nsqlookupd has committed this nsqd's registration yet")
	}
	var last cluster.Copy
	err := s.registry(http.MethodGet, "/copies", url.Values{"id": {s.ownerID}, "consistent": {"true"}}, &last)
	s.keptBy = last.Keeper
	if err == nil && !last.Taken && s.powerCut.Load() {
		err = s.giveUp(ctx, &last)
	}
	if refused, ok := errors.AsType[*lookup.StatusError](err); ok && refused.Status == http.StatusNotFound || err == nil && !last.Taken {
		return nil
	}
	if err != nil {
		return err
	}
	b, err := s.takenBy(ctx, last.Keeper)
	if err != nil {
		return err
	}
	before, err := os.ReadFile(s.takenPath())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := writeFile(s.takenPath(), slices.Concat(before, b)); err != nil { // the replica deletes its list at the next resend
		return err
	}
	if err := s.recall(); err != nil {
		return fmt.Errorf("load the IDs of the messages that the replica at %s took over: %w", last.Keeper, err)
	}
	s.log.Warn("a failover occurred while this nsqd was down; the replica delivers the messages that it took over", "nsqd", last.Keeper, "since", last.Since)
	return nil
}

// takenBy returns the IDs of the messages that the replica took over. If the replica is unreachable
// or reports none, its address may have changed, so all other nsqds are asked.
func (s *Server) takenBy(ctx context.Context, keeper string) ([]byte, error) {
	addr, err := s.tcpAddressOf(keeper)
	if err == nil {
		var taken []byte
		if taken, err = s.sender.Taken(ctx, addr); len(taken) > 0 {
			return taken, nil
		}
	}
	var nodes cluster.Nodes
	if err := s.registry(http.MethodGet, "/nodes", nil, &nodes); err != nil {
		return nil, err
	}
	for _, p := range nodes.Producers {
		other := addressOf(p)
		if other.TCP == addr || other.HTTP == s.httpAddress() || !lookup.Ours(p.Version) {
			continue
		}
		if taken, _ := s.sender.Taken(ctx, other.TCP); len(taken) > 0 {
			return taken, nil
		}
	}
	if err != nil {
		return nil, fmt.Errorf("ask the replica at %s which messages it took over: %w", keeper, err)
	}
	return nil, nil
}

// takenPath returns the path of the file in which a primary stores the IDs that its replica took
// over. While any of these messages is on the local disk, a restart must not deliver it.
func (s *Server) takenPath() string { return filepath.Join(s.opts.DataPath, "copies.taken") }

// recall loads the IDs in takenPath, so that those messages are not delivered again. It removes the
// file if no message is queued.
func (s *Server) recall() error {
	b, err := os.ReadFile(s.takenPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if s.topics.unfinishedCount() == 0 {
		return os.Remove(s.takenPath())
	}
	taken, err := readTaken(bufio.NewReader(bytes.NewReader(b)))
	if err == nil {
		s.setAside(taken)
	}
	return err
}

// tcpAddressOf returns the TCP address of the registered nsqd with the given HTTP address.
func (s *Server) tcpAddressOf(address string) (string, error) {
	var nodes cluster.Nodes
	if err := s.registry(http.MethodGet, "/nodes", nil, &nodes); err != nil {
		return "", err
	}
	for _, p := range nodes.Producers {
		if a := addressOf(p); a.HTTP == address {
			return a.TCP, nil
		}
	}
	return "", fmt.Errorf("nsqd at %s is not registered", address)
}

// readTaken parses the result of copies.Keeper.Taken into IDs by queue.
func readTaken(r *bufio.Reader) (map[string][]MessageID, error) {
	taken := make(map[string][]MessageID)
	for {
		var queue string
		var n int
		line, err := r.ReadString('\n')
		if err == io.EOF && line == "" {
			return taken, nil
		}
		if err != nil {
			return nil, err
		}
		if _, err := fmt.Sscanf(line, "%s %d\n", &queue, &n); err != nil {
			return nil, err
		}
		for range n {
			var id MessageID
			if _, err := io.ReadFull(r, id[:]); err != nil {
				return nil, err
			}
			taken[queue] = append(taken[queue], id)
		}
	}
}

// setAside suppresses the delivery of the given messages. They are all still on disk, because none
// has been read yet. Listing the first remaining message discards the suppressed ones before it,
// which would otherwise count in the depth. Disk errors are reported elsewhere.
func (s *Server) setAside(taken map[string][]MessageID) {
	for queue, ids := range taken {
		name, channel, inChannel := strings.Cut(queue, ":")
		t := s.FindTopic(name)
		if t == nil {
			continue
		}
		if !inChannel { // the messages may already have moved to the topic's channels
			t.mu.Lock()
			t.backlog.setAside(ids)
			t.mu.Unlock()
			t.Messages(1)
		}
		for _, c := range t.sorted() {
			if !inChannel || c.name == channel {
				c.mu.Lock()
				c.backlog.setAside(ids)
				c.mu.Unlock()
				c.Messages(1)
			}
		}
	}
}

// setAside marks messages to be discarded when they are read from disk. mu is held.
func (b *backlog) setAside(ids []MessageID) {
	if b.suppressed == nil {
		b.suppressed = make(map[MessageID]struct{}, len(ids))
	}
	for _, id := range ids {
		b.suppressed[id] = struct{}{}
	}
}
