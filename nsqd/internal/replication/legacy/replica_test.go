package legacy

import (
	"archive/tar"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/replication"
)

// The fixtures hold the replica store of an nsqd of commit 99b70b3. The replica has taken over two
// messages of takenID. Its primary lostID had:
//
//	held      h0 to h9, in the paused topic
//	orders:b  o0 to o19, and the deferred message "later"
//	orders:a  the same, but o0 to o4 were finished, o5 was requeued, and o6 was requeued with a delay
const (
	lostID  = "ZLGGI4XGMLTTQZFEWUSBBCD6YB"
	takenID = "OQWQ65GLDWAEE4H23HX3NKSU2I"
	self    = "self:4151"
)

// fixtureMessages returns the messages of lostID. A killed replica has not saved finishes or
// requeues.
func fixtureMessages(fixture string) []string {
	all := []string{"orders:a later 0 deferred", "orders:b later 0 deferred"}
	for i := range 20 {
		all = append(all, fmt.Sprintf("orders:b o%d 0", i))
		if i < 10 {
			all = append(all, fmt.Sprintf("held h%d 0", i))
		}
		if i > 6 || fixture == "killed" {
			all = append(all, fmt.Sprintf("orders:a o%d 0", i))
		}
	}
	if fixture == "closed" {
		all = append(all, "orders:a o5 1", "orders:a o6 1 deferred")
	}
	return all
}

func unpack(t *testing.T, fixture string) (dir string) {
	f, err := os.Open("testdata/99b70b3-" + fixture + ".tar")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	dir = t.TempDir()
	for files := tar.NewReader(f); ; {
		h, err := files.Next()
		if err == io.EOF {
			return dir
		} else if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag == tar.TypeReg {
			b, err := io.ReadAll(files)
			path := filepath.Join(dir, h.Name)
			if err := errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, b, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// A world is the registry and the queues of one replica.
type world struct {
	replication.Queues
	replication.Registry

	assigned  map[string]cluster.Copy
	records   map[string]replicaset.Status
	delivered []string
	diskFull  bool
}

func (w *world) Create([]replication.Queue) error { return nil }
func (w *world) Health() error                    { return nil }
func (w *world) Committed() bool                  { return true }
func (w *world) Published() bool                  { return false }
func (w *world) Awaited(string) bool              { return false }

func (w *world) Import(batches []replication.Batch) error {
	for _, b := range batches {
		for rest := b.Frames; len(rest) > 0; {
			size := 4 + binary.BigEndian.Uint32(rest)
			text := fmt.Sprintf("%s %s %d", b.Queues[0], rest[idOffset+idSize:size], binary.BigEndian.Uint16(rest[idOffset-2:]))
			if b.Until != 0 {
				text += " deferred"
			}
			w.delivered, rest = append(w.delivered, text), rest[size:]
		}
	}
	return nil
}

func (w *world) Get(_ context.Context, primary string) (replicaset.Status, error) {
	return w.records[primary], nil
}

func (w *world) Propose(context.Context, replicaset.Proposal) (replicaset.Config, error) {
	return replicaset.Config{}, nil
}

func (w *world) Call(_ context.Context, r lookup.Request, v any) error {
	c := w.assigned[r.Query.Get("id")]
	c.Taken = c.Taken || r.Method == http.MethodPost
	if c.Keeper != "" {
		w.assigned[r.Query.Get("id")] = c
	}
	*v.(*cluster.Copy) = c
	return nil
}

func (w *world) want(t *testing.T, messages []string) {
	t.Helper()
	if got, want := slices.Sorted(slices.Values(w.delivered)), slices.Sorted(slices.Values(messages)); !slices.Equal(got, want) {
		t.Errorf("delivered\n%q, want\n%q", got, want)
	}
}

func openWorld(t *testing.T, dir string) (*world, *Service) {
	w := &world{assigned: make(map[string]cluster.Copy), records: make(map[string]replicaset.Status)}
	var mu sync.Mutex // the node draws numbers on several goroutines
	rng := seeded.Rand(t, 1, 1)
	random := func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return rng.Uint64()
	}
	o := &replication.Options{
		ID: "SELF", Self: func() replicaset.Node { return replicaset.Node{ID: "SELF", HTTP: self} }, Copies: 1, DiskPercent: 50,
		SegmentSize: replication.DefaultSegmentSize, Queues: w, Registry: w, Log: hclog.NewNullLogger(), Now: time.Now, Random: random,
		Disk: replication.Disk{FS: datadir.OS, Path: dir, Admit: func(int64) (func(), error) {
			if w.diskFull {
				return nil, errors.New("the disk is full")
			}
			return func() {}, nil
		}},
	}
	s, err := Open(&Options{Options: o, DataPath: dir, Lookupd: w})
	if err != nil {
		t.Fatal(err)
	}
	node, err := replication.Open(o, replication.Peers{})
	if err != nil {
		t.Fatal(err)
	}
	s.Attach(node)
	t.Cleanup(func() {
		s.Stop()
		if err := errors.Join(s.Close(), node.Close()); err != nil {
			t.Error(err)
		}
	})
	return w, s
}

func withFixtures(t *testing.T, test func(t *testing.T, w *world, s *Service, messages []string)) {
	for _, fixture := range []string{"closed", "killed"} {
		t.Run(fixture, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, s := openWorld(t, unpack(t, fixture))
				test(t, w, s, fixtureMessages(fixture))
			})
		})
	}
}

func TestFixtureFailsOver(t *testing.T) {
	withFixtures(t, func(t *testing.T, w *world, s *Service, messages []string) {
		w.assigned[lostID] = cluster.Copy{NSQD: "lost:4151", Keeper: self, Owner: cluster.OwnerGone}
		s.Run()
		time.Sleep(29 * time.Second)
		s.Stop()
		w.want(t, nil)
		s.Run()
		time.Sleep(3 * time.Second)
		s.Stop()
		w.want(t, messages)
		if !w.assigned[lostID].Taken || s.Holds(lostID) {
			t.Errorf("the registry has %+v, and the replica %+v", w.assigned[lostID], s.List())
		}
	})
}

func TestFixtureIsConverted(t *testing.T) {
	withFixtures(t, func(t *testing.T, w *world, s *Service, messages []string) {
		w.records[lostID] = replicaset.Status{Config: replicaset.Config{Epoch: 1}, Running: true}
		w.diskFull = true
		if err := s.supervise(t.Context(), s.List()[0]); err == nil || !s.Holds(lostID) {
			t.Fatalf("a conversion on a full disk returned %v and left %+v", err, s.List())
		}
		w.diskFull = false
		s.node.Replica.StepDisk()
		if err := s.supervise(t.Context(), s.List()[0]); err != nil || s.Holds(lostID) {
			t.Fatalf("the conversion returned %v and left %+v", err, s.List())
		}
		if list, err := s.TakenList(lostID); err != nil || len(list) > 0 || len(w.delivered) > 0 {
			t.Errorf("the conversion took over %q: %v", list, err)
		}
		if _, err := s.node.Replica.Takeover(t.Context(), lostID); err != nil {
			t.Fatal(err)
		}
		w.want(t, messages)
	})
}

func TestPrimaryDoesNotWaitForABlockedConversion(t *testing.T) {
	withFixtures(t, func(t *testing.T, _ *world, s *Service, _ []string) {
		first := s.Converting(lostID)
		time.Sleep(convertTimeout)
		if later := s.Converting(lostID); !first || later {
			t.Errorf("Converting returned %v, and then %v", first, later)
		}
	})
}

func TestTakenListIsConverted(t *testing.T) {
	dir := unpack(t, "closed")
	w, s := openWorld(t, dir)
	for _, step := range []struct {
		record          replicaset.Config
		listed, adopted bool
	}{
		{replicaset.Config{}, true, false},
		{replicaset.Config{Epoch: 1, State: replicaset.Degraded}, true, true},
		{replicaset.Config{Epoch: 2, State: replicaset.InSync}, false, true},
	} {
		w.records[takenID] = replicaset.Status{Config: step.record}
		errStep := s.superviseTaken(t.Context(), takenID)
		list, err := s.TakenList(takenID)
		_, errStat := os.Stat(filepath.Join(dir, "replicas", takenID))
		if errors.Join(errStep, err) != nil || (len(parseTaken(list)["old:c"]) == 1) != step.listed || (errStat == nil) != step.adopted {
			t.Errorf("%+v: the list is %q: %v", step, list, errors.Join(errStep, err, errStat))
		}
	}
}

func TestDecideAppliesTheRulesForOldCopies(t *testing.T) {
	assigned := func(keeper, owner string) cluster.Copy { return cluster.Copy{NSQD: "p", Keeper: keeper, Owner: owner} }
	const there, gone = cluster.OwnerThere, cluster.OwnerGone
	stopped := replicaset.Status{Config: replicaset.Config{Epoch: 1}}
	running := replicaset.Status{Config: stopped.Config, Running: true}
	for _, tt := range []struct {
		name  string
		facts facts
		due   bool
		want  verdict
		why   error
	}{
		{"not due", facts{assigned: assigned(self, gone)}, false, wait, nil},
		{"lost", facts{assigned: assigned(self, gone)}, true, failOver, nil},
		{"new disk at its address", facts{assigned: assigned(self, cluster.OwnerReplaced)}, false, failOver, nil},
		{"still running", facts{assigned: assigned(self, there)}, true, wait, errRegistered},
		{"unknown", facts{}, true, wait, errNoAssignment},
		{"running with another replica", facts{assigned: assigned("k", there), other: true}, false, discard, nil},
		{"lost with another replica", facts{assigned: assigned("k", gone), other: true}, true, deliver, nil},
		{"running with an unregistered replica", facts{assigned: assigned("k", there)}, true, wait, errRegistered},
		{"lost with an unregistered replica", facts{assigned: assigned("k", gone)}, true, failOver, nil},
		{"replication disabled", facts{assigned: assigned("p", gone)}, true, discard, nil},
		{"upgraded", facts{record: running}, false, convert, nil},
		{"upgraded, with one copy", facts{assigned: assigned(self, there), record: replicaset.Status{Running: true}}, false, wait, nil},
		{"upgraded and lost", facts{record: stopped}, true, convert, nil},
		{"rolled back", facts{assigned: assigned(self, there), record: stopped}, false, wait, nil},
	} {
		if got, why := decide(cluster.Kept{}, tt.facts, tt.due); got != tt.want || why != tt.why {
			t.Errorf("%s: got %v, %v; want %v, %v", tt.name, got, why, tt.want, tt.why)
		}
	}
}

// streamTo returns a stream that has begun a resend to s.
func streamTo(t *testing.T, s *Service) (*keepStream, *Session) {
	session, err := s.Connect("P", func(string) error { return nil })
	if err != nil {
		t.Fatal(err)
	}
	stream := &keepStream{id: "P", completed: func() {}, send: func(command []byte) error { return session.Keep(command[len("KEEP P\n")+4:]) }}
	stream.Begin([]string{"t:c"})
	return stream, session
}

func put(t *testing.T, stream *keepStream, ids ...copies.ID) {
	var batches []replication.Batch
	for _, id := range ids {
		batches = appendMessage(batches, "t:c", copies.Message{ID: id, Body: id[:]})
	}
	for _, b := range batches {
		if err := stream.Put(b); err != nil {
			t.Fatal(err)
		}
	}
}

func TestStreamReachesALegacyReplica(t *testing.T) {
	w, s := openWorld(t, t.TempDir())
	stream, session := streamTo(t, s)
	stream.Complete()
	r := seeded.Rand(t, 1, 2)
	unfinished := make(map[copies.ID]int)
	for i := range 300 {
		id := copies.ID(fmt.Appendf(nil, "%016x", r.Uint64()))
		if i%10 == 0 {
			id[0] = 'x' // its key is a hash
		}
		put(t, stream, id)
		switch key := idset.Key(id); r.IntN(3) {
		case 0:
			stream.Finish("t:c", []idset.Range{{First: key - 1000, Last: key + 1000}})
		case 1:
			stream.Requeue("t:c", key, 7, 0)
			unfinished[id] = 7
		default:
			unfinished[id] = 0
		}
	}
	if err := stream.Flush(); err != nil {
		t.Fatal(err)
	}
	session.Close()
	if _, err := s.Takeover(t.Context(), "P"); err != nil {
		t.Fatal(err)
	}
	var want []string
	for id := range maps.Keys(unfinished) {
		want = append(want, fmt.Sprintf("t:c %s %d", id, unfinished[id]))
	}
	w.want(t, want)
}

func TestResendDestroysNothing(t *testing.T) {
	w, s := openWorld(t, t.TempDir())
	resent, omitted := idset.ID(1), idset.ID(2)
	for _, ids := range [][]copies.ID{{resent, omitted}, {resent}} {
		stream, session := streamTo(t, s)
		put(t, stream, ids...)
		stream.Complete()
		if err := stream.Flush(); err != nil {
			t.Fatal(err)
		}
		session.Close()
	}
	if err := s.salvage(); err != nil {
		t.Fatal(err)
	}
	w.want(t, []string{fmt.Sprintf("t:c %s 0", omitted)})
}
