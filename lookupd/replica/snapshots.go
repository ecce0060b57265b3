package replica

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
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"nsqraft/internal/diskspace"
	"nsqraft/internal/durable"
	"nsqraft/lookupd/raftguard"
)

const (
	snapshotsDir      = "snapshots"
	snapshotStateFile = "state.bin"
	snapshotMetaFile  = "meta.json"
	snapshotSumFile   = "meta.crc"
	unfinishedSuffix  = ".tmp"

	// retainedSnapshots: the newest, and the one before in case of damage.
	retainedSnapshots = 2
	// logRoom is what a snapshot leaves free for the log, which goes on meanwhile.
	logRoom = 1 << 20
)

// errNoRoom: a snapshot does not fit on the disk.
var errNoRoom = errors.New("not enough disk space for a snapshot")

// snapshotStore keeps snapshots in the folders and files of hashicorp/raft's
// FileSnapshotStore, one folder each, called TERM-INDEX-MILLISECONDS:
//
//	state.bin  what the state machine wrote
//	meta.json  index, term, members, and the CRC-64 of state.bin
//	meta.crc   the CRC-32C of meta.json, in text
//
// It stands in for that store because a snapshot of it that fails keeps its room
// and its open file (hashicorp/raft#714), and because nothing there says whether
// the description, from which Raft takes index, term and members, is as it was written.
//
// A folder gets its name when all in it is on disk, and only then are older ones
// removed: whenever the process ends, a snapshot counts wholly or not at all, and if
// there was one that counted there still is. Until then, and from when it is
// removed, its name ends in ".tmp".
type snapshotStore struct {
	dir  string
	log  hclog.Logger
	free func(dir string) (int64, error)

	mu sync.Mutex // held while folders get and lose their names: Raft may write one snapshot while it receives another
}

// snapshotMeta is what meta.json holds.
type snapshotMeta struct {
	raft.SnapshotMeta
	CRC []byte
}

var ecma = crc64.MakeTable(crc64.ECMA)

// openSnapshots opens or begins the snapshots in the data folder dataPath, and removes
// what was left unfinished there.
func openSnapshots(dataPath string, log hclog.Logger) (*snapshotStore, error) {
	s := &snapshotStore{dir: filepath.Join(dataPath, snapshotsDir), log: log, free: diskspace.Free}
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
	return s, s.adopt(names)
}

// adopt lets the newest snapshot without meta.crc count if no other does. Earlier versions
// wrote that file last, after they had removed older snapshots, so that two interruptions
// in a row left nothing else.
func (s *snapshotStore) adopt(names []string) error {
	if whole, err := s.List(); err != nil || len(whole) > 0 {
		return err
	}
	var orphans []*snapshotMeta
	for _, name := range names {
		if _, err := os.Stat(filepath.Join(s.dir, name, snapshotSumFile)); !errors.Is(err, fs.ErrNotExist) {
			continue
		}
		meta, err := s.describe(name)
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

// names returns the names of all folders, unfinished ones too.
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

// describe reads the description of the snapshot id, whatever its checksum says. The
// error is raftguard.ErrLaterVersion for one that only a later version understands.
func (s *snapshotStore) describe(id string) (*snapshotMeta, error) {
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

// whole returns the valid snapshots, newest first. inaccessible has the errors, by name, of
// the snapshots that could not be read and may be valid too.
func (s *snapshotStore) whole() (whole []*snapshotMeta, inaccessible map[string]error, err error) {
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
			meta, err = s.describe(name)
		}
		switch {
		case err == nil:
			whole = append(whole, meta)
		case errors.Is(err, raftguard.ErrLaterVersion):
			return nil, nil, unusable("snapshot "+name, err)
		case accessAdvice(err) != "":
			inaccessible[name] = err
			s.log.Warn("cannot read a snapshot; it is kept but not used", "id", name, "err", err)
		default:
			s.log.Warn("ignoring a damaged or incomplete snapshot", "id", name, "err", err)
		}
	}
	slices.SortFunc(whole, newestFirst)
	return whole, inaccessible, nil
}

// checkAccess returns an error if List omits a snapshot because it cannot be read.
func (s *snapshotStore) checkAccess() error {
	_, inaccessible, err := s.whole()
	if len(inaccessible) == 0 {
		return err
	}
	name := slices.Max(slices.Collect(maps.Keys(inaccessible)))
	return unusable("snapshot "+name, inaccessible[name])
}

// List implements raft.SnapshotStore.
func (s *snapshotStore) List() (list []*raft.SnapshotMeta, err error) {
	whole, _, err := s.whole()
	for _, meta := range whole[:min(len(whole), retainedSnapshots)] {
		list = append(list, &meta.SnapshotMeta)
	}
	return list, err
}

// Open implements raft.SnapshotStore. What it returns was read once already, and is
// what was written.
func (s *snapshotStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, err := s.describe(id)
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

// makeRoom returns errNoRoom if size bytes do not fit, also not when all snapshots but
// the newest are removed.
func (s *snapshotStore) makeRoom(size int64) error {
	fits := func() (free int64, ok bool, err error) {
		free, err = s.free(s.dir)
		if errors.Is(err, diskspace.ErrUnknown) {
			return 0, true, nil
		}
		return free, free >= size+logRoom, err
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
		return fmt.Errorf("%w: the snapshot needs %d bytes; %d bytes are free in %s, of which %d are reserved for the Raft log", errNoRoom, size, free, s.dir, logRoom)
	}
	return nil
}

// reap removes all but the newest snapshots. One that it cannot remove only takes room.
func (s *snapshotStore) reap(retain int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	whole, inaccessible, err := s.whole()
	if err != nil || len(whole) == 0 {
		return
	}
	names, err := s.names()
	if err != nil {
		return
	}
	for _, name := range names {
		kept := slices.ContainsFunc(whole[:min(len(whole), retain)], func(m *snapshotMeta) bool { return m.ID == name })
		if kept || inaccessible[name] != nil || strings.HasSuffix(name, unfinishedSuffix) {
			continue
		}
		path := filepath.Join(s.dir, name)
		err := os.Rename(path, path+unfinishedSuffix) // what is half removed must not look damaged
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
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, _ raft.Transport) (raft.SnapshotSink, error) {
	if version != raft.SnapshotVersionMax {
		return nil, fmt.Errorf("create snapshot: unsupported version %d", version)
	}
	return &snapshotSink{store: s, sum: crc64.New(ecma), meta: snapshotMeta{SnapshotMeta: raft.SnapshotMeta{
		Version: version, ID: fmt.Sprintf("%d-%d-%d", term, index, time.Now().UnixMilli()),
		Index: index, Term: term, Configuration: configuration, ConfigurationIndex: configurationIndex,
	}}}, nil
}

// A snapshotSink is a snapshot that is being written, by one goroutine.
type snapshotSink struct {
	store *snapshotStore
	meta  snapshotMeta
	sum   hash.Hash64
	state *os.File // nil before the first byte
	ended bool     // closed or cancelled
}

// ID implements raft.SnapshotSink.
func (k *snapshotSink) ID() string { return k.meta.ID }

// path returns where the snapshot is until it counts.
func (k *snapshotSink) path() string {
	return filepath.Join(k.store.dir, k.meta.ID+unfinishedSuffix)
}

func (k *snapshotSink) begin() (err error) {
	if k.state != nil {
		return nil
	}
	if err := os.Mkdir(k.path(), 0o755); err != nil {
		return err
	}
	k.state, err = os.OpenFile(filepath.Join(k.path(), snapshotStateFile), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	return err
}

// Write implements raft.SnapshotSink.
func (k *snapshotSink) Write(p []byte) (int, error) {
	if err := k.begin(); err != nil {
		return 0, fmt.Errorf("begin snapshot %s: %w", k.ID(), err)
	}
	n, err := k.state.Write(p)
	k.sum.Write(p[:n])
	k.meta.Size += int64(n)
	return n, err
}

// Close implements raft.SnapshotSink: from now on the snapshot counts, or there is
// nothing left of it.
func (k *snapshotSink) Close() error {
	if k.ended {
		return nil
	}
	for _, step := range k.steps() {
		if err := step(); err != nil {
			return errors.Join(fmt.Errorf("finish snapshot %s: %w", k.ID(), err), k.Cancel())
		}
	}
	k.ended = true
	return nil
}

// steps are what Close does, in their order. After each of them the process may end.
func (k *snapshotSink) steps() []func() error {
	return []func() error{
		k.begin,
		func() error { return k.state.Sync() },
		func() error {
			k.meta.CRC = k.sum.Sum(nil)
			b, err := json.Marshal(&k.meta)
			if err != nil {
				return err
			}
			return writeSynced(filepath.Join(k.path(), snapshotMetaFile), b)
		},
		func() error { return writeSum(k.path()) },
		func() error { return k.state.Close() },
		func() error {
			k.store.mu.Lock()
			defer k.store.mu.Unlock()
			return os.Rename(k.path(), strings.TrimSuffix(k.path(), unfinishedSuffix))
		},
		func() error { return durable.SyncDir(k.store.dir) },
		func() error { k.store.reap(retainedSnapshots); return nil },
	}
}

// Cancel implements raft.SnapshotSink: it gives back the room at once.
func (k *snapshotSink) Cancel() error {
	if k.ended {
		return nil
	}
	k.ended = true
	if k.state != nil {
		k.state.Close()
	}
	if err := os.RemoveAll(k.path()); err != nil {
		return fmt.Errorf("remove the unfinished snapshot %s: %w", k.ID(), err)
	}
	return nil
}

// writeSynced writes a new file through to the disk.
func writeSynced(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Sync(), f.Close())
}

// writeSum seals the description of the snapshot in dir.
func writeSum(dir string) error {
	sum, err := metaSum(dir)
	if err != nil {
		return err
	}
	if err := writeSynced(filepath.Join(dir, snapshotSumFile), []byte(sum)); err != nil {
		return err
	}
	return durable.SyncDir(dir)
}

// checkSum returns an error if the description of the snapshot in dir is not the one
// that was sealed.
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

// metaSum is the checksum of the description of the snapshot in dir, in text.
func metaSum(dir string) (string, error) {
	b, err := os.ReadFile(filepath.Join(dir, snapshotMetaFile))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%08x\n", crc32.Checksum(b, castagnoli)), nil
}
