package storage

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"hash/crc64"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/fsutil"
	"nsqraft/lookupd/internal/raftguard"
)

const (
	snapshotsDir      = "snapshots"
	snapshotStateFile = "state.bin"
	snapshotMetaFile  = "meta.json"
	snapshotSumFile   = "meta.crc"
	unfinishedSuffix  = ".tmp"

	// retainedSnapshots keeps the newest snapshot, and the previous one in case of damage.
	retainedSnapshots = 2
	// logReserve is the disk space, in bytes, that a snapshot must leave free for log appends.
	logReserve = 1 << 20
)

// ErrNoSpace means that a snapshot does not fit on the disk.
var ErrNoSpace = errors.New("not enough disk space for a snapshot")

// snapshotStore stores snapshots in the layout of hashicorp/raft's FileSnapshotStore. Each has a
// directory named TERM-INDEX-MILLISECONDS:
//
//	state.bin  the state machine's data
//	meta.json  index, term, members, and the CRC-64 of state.bin
//	meta.crc   the CRC-32C of meta.json, as text
//
// It replaces FileSnapshotStore for two reasons. That store leaks the disk space and the open
// file of a failed snapshot (hashicorp/raft#714). It also has no checksum for the metadata, from
// which Raft reads the index, term and members.
//
// A directory's name ends in ".tmp" while it is being written or removed. It is renamed after all
// its files are synced, and only then are older snapshots removed. After a crash, each snapshot
// is therefore complete or ignored, and the last complete one is never lost.
type snapshotStore struct {
	dir  string
	log  hclog.Logger
	free func(dir string) (int64, error)

	mu sync.Mutex // guards renames: Raft may write one snapshot while it receives another
}

// snapshotMeta is the content of meta.json.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte
}

var ecma = crc64.MakeTable(crc64.ECMA)

// openSnapshots opens or creates the snapshot store in the data directory dataPath, and removes
// unfinished snapshots.
func openSnapshots(dataPath string, log hclog.Logger) (*snapshotStore, error) {
	s := &snapshotStore{dir: filepath.Join(dataPath, snapshotsDir), log: log, free: fsutil.FreeSpace}
	if err := os.MkdirAll(s.dir, 0o755); err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	names, err := s.names()
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	for _, name := range names {
		if !strings.HasSuffix(name, unfinishedSuffix) {
			continue
		}
		log.Info("removing an unfinished snapshot", "name", name)
		if err := os.RemoveAll(filepath.Join(s.dir, name)); err != nil {
			return nil, fmt.Errorf("remove an unfinished snapshot: %w", err)
		}
	}
	return s, s.addMissingChecksum(names)
}

// addMissingChecksum accepts the newest intact snapshot without meta.crc if there is no valid
// snapshot. Earlier versions wrote that file last, after removing older snapshots, so two
// consecutive crashes could leave no other.
func (s *snapshotStore) addMissingChecksum(names []string) error {
	if valid, err := s.List(); err != nil || len(valid) > 0 {
		return err
	}
	var orphans []*snapshotMeta
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(s.dir, name, snapshotSumFile)); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		meta, err := s.readMeta(name)
		if err != nil || !strings.HasPrefix(name, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
			continue
		}
		orphans = append(orphans, meta)
	}
	slices.SortFunc(orphans, newestFirst)
	for _, meta := range orphans {
		_, state, err := s.Open(meta.ID)
		if err != nil {
			continue
		}
		state.Close()
		s.log.Warn("using an interrupted snapshot whose data is complete", "id", meta.ID, "index", meta.Index)
		return writeSum(filepath.Join(s.dir, meta.ID))
	}
	return nil
}

// names returns the names of all snapshot directories, including unfinished ones.
func (s *snapshotStore) names() (names []string, err error) {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		if entry.IsDir() {
			names = append(names, entry.Name())
		}
	}
	return names, err
}

func newestFirst(a, b *snapshotMeta) int {
	return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), strings.Compare(b.ID, a.ID))
}

// readMeta reads the metadata of snapshot id without verifying its checksum. The error wraps
// raftguard.ErrLaterVersion if the format is newer than this version supports.
func (s *snapshotStore) readMeta(id string) (*snapshotMeta, error) {
	b, err := os.ReadFile(filepath.Join(s.dir, id, snapshotMetaFile))
	if err != nil {
		return nil, err
	}
	meta := new(snapshotMeta)
	if err := json.Unmarshal(b, meta); err != nil {
		return nil, err
	}
	if meta.Version > raft.SnapshotVersionMax {
		return nil, fmt.Errorf("%w: its metadata has version %d", raftguard.ErrLaterVersion, meta.Version)
	}
	if meta.ID != id {
		return nil, fmt.Errorf("its metadata belongs to snapshot %q", meta.ID)
	}
	return meta, nil
}

// listValid returns the valid snapshots, newest first. inaccessible has the errors, by name, of
// the snapshots that could not be read and may be valid too.
func (s *snapshotStore) listValid() (valid []*snapshotMeta, inaccessible map[string]error, err error) {
	names, err := s.names()
	if err != nil {
		return nil, nil, err
	}

	inaccessible = make(map[string]error)
	for _, name := range names {
		if strings.HasSuffix(name, unfinishedSuffix) {
			continue
		}

		err := checkSum(filepath.Join(s.dir, name))
		var meta *snapshotMeta
		if err == nil {
			meta, err = s.readMeta(name)
		}
		switch {
		case err == nil:
			valid = append(valid, meta)
		case errors.Is(err, raftguard.ErrLaterVersion):
			return nil, nil, Unusable("snapshot "+name, err)
		case accessAdvice(err) != "":
			inaccessible[name] = err
			s.log.Warn("cannot read a snapshot; it is kept but not used", "id", name, "err", err)
		default:
			s.log.Warn("ignoring a damaged or incomplete snapshot", "id", name, "err", err)
		}
	}

	slices.SortFunc(valid, newestFirst)
	return valid, inaccessible, nil
}

// checkAccess returns an error if List omits a snapshot because it cannot be read.
func (s *snapshotStore) checkAccess() error {
	_, inaccessible, err := s.listValid()
	if len(inaccessible) == 0 {
		return err
	}
	name := slices.Max(slices.Collect(maps.Keys(inaccessible)))
	return Unusable("snapshot "+name, inaccessible[name])
}

// List implements raft.SnapshotStore.
func (s *snapshotStore) List() (list []*raft.SnapshotMeta, err error) {
	valid, _, err := s.listValid()
	for _, meta := range valid[:min(len(valid), retainedSnapshots)] {
		list = append(list, &meta.SnapshotMeta)
	}
	return list, err
}

// Open implements raft.SnapshotStore. It verifies the checksum of the data before it returns.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, err := s.readMeta(id)
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	f, err := os.Open(filepath.Join(s.dir, id, snapshotStateFile))
	if err != nil {
		return nil, nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	sum := crc64.New(ecma)
	_, err = io.Copy(sum, f)
	if err == nil && !bytes.Equal(sum.Sum(nil), meta.CRC) {
		err = errors.New("its content has a wrong checksum")
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		f.Close()
		return nil, nil, fmt.Errorf("open snapshot %s: %w", id, err)
	}
	return &meta.SnapshotMeta, f, nil
}

// checkSpace checks that a snapshot of size bytes fits on the disk. If necessary, it removes all
// snapshots except the newest. It returns ErrNoSpace if that is not enough.
func (s *snapshotStore) checkSpace(size int64) error {
	fits := func() (free int64, ok bool, err error) {
		free, err = s.free(s.dir)
		if errors.Is(err, fsutil.ErrSpaceUnknown) {
			return 0, true, nil
		}
		return free, free >= size+logReserve, err
	}
	free, ok, err := fits()
	if err == nil && !ok {
		s.reap(1)
		free, ok, err = fits()
	}
	switch {
	case err != nil:
		return fmt.Errorf("check free disk space for a snapshot: %w", err)
	case !ok:
		return fmt.Errorf("%w: the snapshot needs %d bytes; %d bytes are free in %s, of which %d are reserved for the Raft log",
			ErrNoSpace, size, free, s.dir, logReserve)
	}
	return nil
}

// reap keeps the newest retain valid snapshots, and removes the older and the damaged ones. A failure only
// wastes disk space.
func (s *snapshotStore) reap(retain int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	valid, inaccessible, err := s.listValid()
	if err != nil || len(valid) == 0 {
		return // a snapshot may be removed only if a valid one remains
	}
	names, err := s.names()
	if err != nil {
		return
	}
	for _, name := range names {
		kept := slices.ContainsFunc(valid[:min(len(valid), retain)], func(m *snapshotMeta) bool { return m.ID == name })
		mayBeValid := inaccessible[name] != nil // it could not be read, which is no evidence of damage
		// An unfinished snapshot may still be being written. If a crash has left it, the next start removes it.
		mayBeInProgress := strings.HasSuffix(name, unfinishedSuffix)
		if kept || mayBeValid || mayBeInProgress {
			continue
		}
		path := filepath.Join(s.dir, name)
		// The rename comes first, so that a crash during the removal leaves an unfinished snapshot and not a damaged
		// one.
		err := os.Rename(path, path+unfinishedSuffix)
		if err == nil {
			err = os.RemoveAll(path + unfinishedSuffix)
		}
		if err != nil {
			s.log.Warn("cannot remove an old snapshot", "id", name, "err", err)
		}
	}
}

// Create implements raft.SnapshotStore. Nothing is on disk before the first byte is
// written.
func (s *snapshotStore) Create(
	version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport,
) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("create snapshot: unsupported version %d", version)
	}
	id, err := s.newID(term, index)
	if err != nil {
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	return &snapshotSink{store: s, sum: crc64.New(ecma), meta: snapshotMeta{SnapshotMeta: raft.SnapshotMeta{
		Version: version, ID: id,
		Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}}, nil
}

// newID returns the name of a new snapshot. It sorts after a damaged snapshot of the same index, even if
// the clock has stepped back.
func (s *snapshotStore) newID(term, index uint64) (string, error) {
	prefix := fmt.Sprintf("%d-%d-", term, index)
	millis := time.Now().UnixMilli()
	names, err := s.names()
	if errors.Is(err, fs.ErrNotExist) {
		err = s.recreateDir()
	}
	for _, name := range names {
		if used, err := strconv.ParseInt(strings.TrimPrefix(name, prefix), 10, 64); err == nil {
			millis = max(millis, used+1)
		}
	}
	return prefix + strconv.FormatInt(millis, 10), err
}

// recreateDir creates the deleted directory of the store again. It fails if the whole data directory was
// deleted.
func (s *snapshotStore) recreateDir() error {
	data := filepath.Dir(s.dir)
	if _, err := os.Stat(filepath.Join(data, identityFile)); err != nil {
		return err
	}
	if err := os.Mkdir(s.dir, 0o755); err != nil {
		return err
	}
	return fsutil.SyncDir(data)
}

// A snapshotSink is a snapshot that is being written, by one goroutine.
type snapshotSink struct {
	store    *snapshotStore
	meta     snapshotMeta
	sum      hash.Hash64
	state    *os.File // nil before the first byte
	finished bool     // closed or cancelled
}

// ID implements raft.SnapshotSink.
func (s *snapshotSink) ID() string { return s.meta.ID }

// path returns the temporary directory of the snapshot.
func (s *snapshotSink) path() string {
	return filepath.Join(s.store.dir, s.meta.ID+unfinishedSuffix)
}

func (s *snapshotSink) begin() (err error) {
	if s.state != nil {
		return nil
	}
	if err := os.Mkdir(s.path(), 0o755); err != nil {
		return err
	}
	s.state, err = os.OpenFile(filepath.Join(s.path(), snapshotStateFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	return err
}

// Write implements raft.SnapshotSink.
func (s *snapshotSink) Write(p []byte) (int, error) {
	if err := s.begin(); err != nil {
		return 0, fmt.Errorf("begin snapshot %s: %w", s.ID(), err)
	}
	n, err := s.state.Write(p)
	s.sum.Write(p[:n])
	s.meta.Size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink. It makes the snapshot durable and visible, or removes it
// after an error.
func (s *snapshotSink) Close() error {
	if s.finished {
		return nil
	}
	for _, step := range s.steps() {
		if err := step(); err != nil {
			return errors.Join(fmt.Errorf("finish snapshot %s: %w", s.ID(), err), s.Cancel())
		}
	}
	s.finished = true
	return nil
}

// steps returns the steps of Close in order. A crash after any of them is safe.
func (s *snapshotSink) steps() []func() error {
	return []func() error{
		s.begin,
		func() error { return s.state.Sync() },
		func() error {
			s.meta.CRC = s.sum.Sum(nil)
			b, err := json.Marshal(&s.meta)
			if err != nil {
				return err
			}
			return writeSynced(filepath.Join(s.path(), snapshotMetaFile), b)
		},
		func() error { return writeSum(s.path()) },
		func() error { return s.state.Close() },
		func() error {
			s.store.mu.Lock()
			defer s.store.mu.Unlock()
			return os.Rename(s.path(), strings.TrimSuffix(s.path(), unfinishedSuffix))
		},
		func() error { return fsutil.SyncDir(s.store.dir) },
		func() error { s.store.reap(retainedSnapshots); return nil },
	}
}

// Cancel implements raft.SnapshotSink. It frees the disk space immediately.
func (s *snapshotSink) Cancel() error {
	if s.finished {
		return nil
	}
	s.finished = true
	if s.state != nil {
		s.state.Close()
	}
	if err := os.RemoveAll(s.path()); err != nil {
		return fmt.Errorf("remove the unfinished snapshot %s: %w", s.ID(), err)
	}
	return nil
}

// writeSynced creates or replaces a file and syncs it.
func writeSynced(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}

// writeSum writes and syncs meta.crc for the snapshot in dir.
func writeSum(dir string) error {
	sum, err := metaSum(dir)
	if err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(dir, snapshotSumFile), []byte(sum)); err != nil {
		return err
	}
	return fsutil.SyncDir(dir)
}

// checkSum verifies meta.json against meta.crc for the snapshot in dir.
func checkSum(dir string) error {
	want, err := os.ReadFile(filepath.Join(dir, snapshotSumFile))
	if err != nil {
		return err
	}
	sum, err := metaSum(dir)
	if err == nil && sum != string(want) {
		err = errors.New("its metadata has a wrong checksum")
	}
	return err
}

// metaSum returns the checksum of meta.json in dir, in the format of meta.crc.
func metaSum(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, snapshotMetaFile))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%08x\n", crc32.Checksum(b, castagnoli)), nil
}
