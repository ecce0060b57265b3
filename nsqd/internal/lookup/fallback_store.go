package lookup

import (
	"bytes"
	"errors"
	"io/fs"
	"path/filepath"
	"time"

	"nsqraft/nsqd/internal/datadir"
)

const (
	// hintRetry is the interval at which a failed or postponed update of hintFile is repeated.
	hintRetry = 10 * time.Second
	// hintTimeout is how long a read or an update of hintFile may have run before an exiting nsqd abandons it.
	hintTimeout = time.Second
	// identifyTime is how long a configured address that has not led to a member is assumed to be
	// another name of a known member.
	identifyTime = time.Minute
)

// A hintStore keeps the fallback's hints in hintFile. It has its own goroutine, so that a hung disk blocks
// nothing else. Its errors are only logged, because the nsqd works without the file.
type hintStore struct {
	// Read-only.
	client *Client
	path   string
	owner  hintOwner
	done   chan struct{} // closed when run has returned

	calls datadir.Calls // the running read or update

	// Owned by run.
	content []byte // of the file; nil if there is none
	unsure  bool   // the file may differ from content
	failing bool   // the last update has failed
}

func newHintStore(c *Client, owner hintOwner) *hintStore {
	return &hintStore{client: c, path: filepath.Join(c.config.DataPath, hintFile), owner: owner, done: make(chan struct{})}
}

// run passes the stored hints to the fallback, and then stores its changes until the Client is closed.
func (s *hintStore) run() {
	defer close(s.done)
	ctx := s.client.ctx
	f := s.client.fallback
	if h := s.load(); h != nil {
		f.restore(h)
	}

	for ctx.Err() == nil {
		var retry <-chan time.Time
		if h, decided := f.hints(); !decided || !s.update(h) {
			retry = time.After(hintRetry)
		}
		select {
		case <-f.planned:
		case <-retry:
		case <-ctx.Done():
		}
	}
}

// load returns the stored hints, or nil if none apply to this nsqd.
func (s *hintStore) load() *hints {
	defer s.calls.End(s.calls.Begin())
	h, err := readHints(s.client.config.FS, s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		s.unsure = true
		s.client.log.Warn("LOOKUP ignoring the stored cluster members; there is no fallback until a configured member responds",
			"path", s.path, "err", err)
		return nil
	}

	s.content = h.encode()
	if h.Owner != s.owner {
		s.client.log.Info("LOOKUP the stored cluster members do not apply, because the host name, "+
			"the broadcast address, a port or --lookupd-tls has changed", "path", s.path)
		return nil
	}
	return h
}

// update stores h, or removes the file if h is nil. It reports whether the file is up to date.
func (s *hintStore) update(h *hints) bool {
	var content []byte
	if h != nil {
		h.Owner = s.owner
		content = h.encode()
	}
	if !s.unsure && bytes.Equal(content, s.content) {
		return true
	}

	err := s.replace(content)
	if err != nil && !s.failing {
		s.client.log.Warn("LOOKUP failed to store the cluster members; after a restart, the fallback may need a configured member",
			"path", s.path, "err", err)
	}
	s.content = content
	s.failing = err != nil
	s.unsure = s.failing
	return !s.failing
}

// replace writes the file, or removes it if content is nil.
func (s *hintStore) replace(content []byte) error {
	defer s.calls.End(s.calls.Begin())
	if content != nil {
		return datadir.ReplaceFile(s.client.config.FS, s.path, content)
	}
	return datadir.RemoveIfExists(s.client.config.FS, s.path)
}

// wait returns when run has returned, or when its read or update has lasted for hintTimeout. An abandoned
// update is harmless, because it is atomic. The Client is closed.
func (s *hintStore) wait() {
	select {
	case <-s.done:
	case <-time.After(hintTimeout - s.calls.Stall()):
	}
}

// restore applies stored hints to the configured links that have not worked yet.
func (f *fallback) restore(h *hints) {
	f.mu.Lock()
	defer f.mu.Unlock()
	configured, _ := f.client.linksByKind()
	for _, l := range configured {
		if m := h.Configured[l.addr]; m.Cluster != "" && !l.contact.worked {
			l.contact.member = memberID{m.Cluster, m.Node}
			f.clusters[m.Cluster] = f.clusters[m.Cluster].updated(h.Clusters[m.Cluster], false)
		}
	}
	// The reports that have arrived during the read are newer than the file.
	for _, l := range configured {
		f.learn(l)
	}
	signal(f.wake)
}

// hints returns the facts to store, without an owner. They are nil if the nsqd names all members. decided
// is false while the nsqd knows too little to change the file.
func (f *fallback) hints() (h *hints, decided bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	configured, _ := f.client.linksByKind()
	h = &hints{Configured: make(map[string]hintedMember), Clusters: make(map[string]memberAddresses)}
	unidentified := 0 // configured addresses that have neither worked nor led to a member
	for _, l := range configured {
		if m := l.contact.member; m.cluster != "" {
			h.Configured[l.addr] = hintedMember{m.cluster, m.node}
			h.Clusters[m.cluster] = f.clusters[m.cluster]
		} else if !l.contact.worked {
			unidentified++
		}
	}
	unnamed := 0 // members to which no configured address is known to lead
	for id, members := range h.Clusters {
		unnamed += len(unlinked(id, members, configured))
	}

	switch {
	case unidentified == len(configured): // no nsqlookupd has contradicted the file
		return nil, false
	case unnamed == 0: // there is no member to fall back to
		return nil, true
	case unnamed <= unidentified && time.Since(f.reconfigured) < identifyTime:
		// Each unnamed member may still turn out to be behind one of the unidentified addresses.
		return nil, false
	}
	return h, true
}
