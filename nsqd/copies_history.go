package nsqd

import (
	"fmt"
	"hash/fnv"
	"os"
	"path/filepath"
	"strings"

	"nsqraft/nsqd/internal/lineage"
)

// openHistory loads the spans of the replication stream that this primary can account for.
// It must run before any queue is opened.
func (s *Server) openHistory() {
	s.history = lineage.Open(filepath.Join(s.opts.DataPath, "copies.history"), s.fingerprint())
	if _, err := os.Stat(s.metadata.path()); err != nil || s.powerCut.Load() {
		s.history.Reset()
	}
}

// closeHistory records a graceful exit. All queues are closed.
func (s *Server) closeHistory() {
	intact := func(b *backlog) bool { return b.store == nil || b.store.queue.Intact() }
	for _, t := range s.topics.sorted() {
		ok := intact(&t.backlog)
		for _, c := range t.sorted() {
			ok = ok && intact(&c.backlog)
		}
		if !ok {
			s.history.Reset()
		}
	}
	s.history.Close(s.fingerprint())
}

// fingerprint hashes the names and sizes of the queue files and nsqd.dat. It reveals changes
// between two runs that a queue cannot detect, such as the removal of all its files.
func (s *Server) fingerprint() uint64 {
	h := fnv.New64a()
	entries, _ := os.ReadDir(s.opts.DataPath) // a failure changes the result
	for _, e := range entries {
		if name := e.Name(); name == metadataName || strings.Contains(name, ".diskqueue.") && strings.HasSuffix(name, ".dat") {
			if info, err := e.Info(); err == nil {
				fmt.Fprintln(h, name, info.Size())
			}
		}
	}
	return h.Sum64() | 1
}

// salvage delivers the messages that other nsqds have lost and this replica still has.
func (s *Server) salvage() {
	if s.Draining() || s.health.dataPathError() != nil {
		return
	}
	messages, err := s.keeper.Salvage(s.deliverFor)
	if messages > 0 {
		s.log.Warn("delivering replicated messages that their primary neither resent nor reported finished", "messages", messages)
	}
	if err != nil && s.stopping.Err() == nil {
		s.log.Error("failed to deliver replicated messages that their primary lacks; retrying", "err", err)
	}
}
