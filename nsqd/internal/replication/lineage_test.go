package replication

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"math"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/idset"
)

func TestDisputedNumbers(t *testing.T) {
	const open = math.MaxUint64
	for _, c := range []struct {
		name            string
		holder, primary lineage
		want            []idset.Range
	}{
		{"the same process", lineage{{"a", 10, open}}, lineage{{"a", 10, open}}, nil},
		{"a restart", lineage{{"a", 10, open}}, lineage{{"a", 10, 19}, {"b", 30, open}}, []idset.Range{{First: 30, Last: open}}},
		{"a restored backup", lineage{{"a", 10, 19}, {"b", 30, open}}, lineage{{"a", 10, 15}, {"c", 50, open}},
			[]idset.Range{{First: 50, Last: open}}},
		{"the original of a copy", lineage{{"a", 10, 15}, {"copy", 30, open}}, lineage{{"a", 10, open}},
			[]idset.Range{{First: 16, Last: open}}},
		{"the restarted original of a copy", lineage{{"a", 10, 15}, {"copy", 30, open}}, lineage{{"a", 10, 39}, {"b", 50, open}},
			[]idset.Range{{First: 16, Last: 39}, {First: 50, Last: open}}},
		{"a process that the holder no longer lists", lineage{{"b", 30, open}}, lineage{{"a", 10, 19}, {"b", 30, open}}, nil},
		{"a copy without a lineage", nil, lineage{{"a", 10, open}}, nil},
		{"a primary without a lineage", lineage{{"a", 10, open}}, nil, nil},
	} {
		if got := slices.Collect(c.holder.disputed(c.primary).All()); !slices.Equal(got, c.want) {
			t.Errorf("%s: the disputed numbers are %v, want %v", c.name, got, c.want)
		}
	}
}

func TestExtendedLineageAttributesEachNumberOnce(t *testing.T) {
	const open = math.MaxUint64
	for _, c := range []struct {
		name                  string
		holder, primary, want lineage
		highest               uint64
	}{
		{"a restart", lineage{{"a", 10, open}}, lineage{{"a", 10, 19}, {"b", 30, open}}, lineage{{"a", 10, 19}, {"b", 30, open}}, 15},
		{"a restored backup", lineage{{"a", 10, 19}, {"b", 30, open}}, lineage{{"a", 10, 15}, {"c", 50, open}},
			lineage{{"a", 10, 15}, {"a", 16, 19}, {"b", 30, 35}, {"c", 50, open}}, 35},
		{"a process inside the range of another", lineage{{"a", 10, open}}, lineage{{"x", 20, 29}, {"y", 50, open}},
			lineage{{"a", 10, 19}, {"x", 20, 29}, {"a", 30, 40}, {"y", 50, open}}, 40},
		{"a primary without a lineage", lineage{{"a", 10, open}}, nil, lineage{{"a", 10, 15}}, 15},
	} {
		if got := c.holder.extend(c.primary, c.highest); !slices.Equal(got, c.want) {
			t.Errorf("%s: the lineage is %v, want %v", c.name, got, c.want)
		}
	}
}

func TestLongestGreetingFitsMaxHello(t *testing.T) {
	name := strings.Repeat("x", 64)
	h := hello{
		Primary: name, Key: name + name, Instance: name, Address: strings.Repeat("x", 300), To: name, Epoch: math.MaxUint64,
		TakeoverAfter: math.MaxInt64, Revision: revision, Bytes: math.MaxInt64, TakeoverAfterStop: math.MaxInt64,
		Lineage: slices.Repeat(lineage{{rand.Text(), math.MaxUint64, math.MaxUint64}}, maxLineage),
	}
	text, err := json.Marshal(h)
	if size := requestHeader + len(text); err != nil || size > MaxHello {
		t.Errorf("the greeting has %d bytes (%v), want at most %d", size, err, MaxHello)
	}
}

// copyOf returns a host with the ID and the files of h, which does not run yet and cannot reach the registry.
func (s *scenario) copyOf(h *host) *host {
	c := s.addHost("copy")
	c.id, c.disk, c.storage, c.offline = h.id, cloneDisk(h.disk, s.rng), h.storage.clone(), true
	return c
}

// remove ends a host for good.
func (s *scenario) remove(h *host) {
	s.kill(h.process, false)
	s.hosts = slices.DeleteFunc(s.hosts, func(other *host) bool { return other == h })
}

// drain finishes the messages of one channel on a host.
func (s *scenario) drain(h *host, channel int) {
	for h.process.queues.delivers() && len(h.storage[simChannels[channel]].current) > 0 {
		s.consume(h.process, channel, true)
	}
}

// The original has lost its replica, which a copy of its data directory then uses. Both publish under the same IDs.
func TestCopiedDataDirectoryLosesNoMessage(t *testing.T) {
	for name, onCopy := range map[string]func(*scenario, *host){
		"the copy leaves its messages to the replica": func(*scenario, *host) {},
		"the copy finishes its messages":              func(s *scenario, c *host) { s.drain(c, 0); s.drain(c, 1) },
		"the copy finishes the messages of a channel": func(s *scenario, c *host) { s.drain(c, 0) },
		"the copy leaves one message": func(s *scenario, c *host) {
			s.drain(c, 0)
			for len(c.storage[simChannels[1]].current) > 1 {
				s.consume(c.process, 1, true)
			}
		},
		"the copy deletes a channel": func(s *scenario, c *host) {
			s.empty(c.process, 0)
			c.process.primary.Delete(simChannels[0])
		},
	} {
		for _, restarts := range []int{0, 1, 3} {
			t.Run(fmt.Sprintf("%s, and the original is killed %d times", name, restarts), func(t *testing.T) {
				s := newScenario(t, 2)
				s.window, s.sparseIDs = -1, true
				s.a.process.queues.ensureAll()
				s.faultTimes = append(s.faultTimes, s.now.Add(time.Hour)) // duplicates are allowed
				s.advance(2 * time.Second)
				clone := s.copyOf(s.a)
				s.a.isolated = true
				s.advance(time.Minute)
				s.boot(clone)
				// The copy has the original's settings, but the simulated network needs distinct addresses.
				clone.process.primary.placement.lastSite.TCP = clone.address
				s.until("the copy has the replica", func() bool { return clone.process.primary.inSync() != nil })
				s.advance(holdTimeout)

				// The original publishes a few times, so that its IDs are as recent as the copy's.
				for range 3 {
					s.fill(s.a, 1)
				}
				next := max(s.a.process.queues.Peek(s.now), clone.process.queues.Peek(s.now))
				s.a.process.queues.SkipTo(next)
				clone.process.queues.SkipTo(next)
				for range 10 {
					s.publish(s.a.process)
					s.publish(clone.process)
				}
				for range restarts { // the first kill precedes the next save of the ledger
					s.kill(s.a.process, false)
					s.boot(s.a)
				}
				s.advance(time.Second)
				onCopy(s, clone)
				s.advance(time.Second)
				s.remove(clone)

				s.a.isolated = false
				s.until("the nsqds are in sync", s.settled)
				for _, h := range s.hosts {
					h.process.queues.ensureAll()
					s.drain(h, 0)
					s.drain(h, 1)
				}
				if err := s.missing(); err != nil {
					t.Error(err)
				}
			})
		}
	}
}

// A kill keeps the last publishes out of the ledger. The first ones after a long pause are the hardest to cover.
func TestLineageCoversTheIDsThatTheLedgerLacks(t *testing.T) {
	s := newScenario(t, 2)
	s.sparseIDs = true
	s.a.process.queues.ensureAll()
	s.advance(time.Hour)
	killed := s.a.process
	s.publish(killed)
	number := killed.queues.number
	s.kill(killed, false)
	s.boot(s.a)

	l := s.a.process.primary.lineage
	if len(l) != 2 || l[0].Instance != killed.instance || number < l[0].First || number > l[0].Last {
		t.Errorf("the lineage is %v, want one that attributes %d to %s", l, number, killed.instance)
	}
}

// More restarts than a lineage remembers separate the backup from the holder's copy.
func TestRestoredBackupIsMergedAfterManyRestarts(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.advance(2 * time.Second)
	disk, storage := cloneDisk(s.a.disk, s.rng), s.a.storage.clone()
	for range maxLineage + 2 {
		s.shutDown(s.a)
		s.advance(2 * time.Second)
		s.boot(s.a)
		s.until("the nsqds are in sync", s.settled)
		s.fill(s.a, 1)
	}
	s.shutDown(s.a)
	s.a.disk, s.a.storage = disk, storage
	s.boot(s.a)
	s.until("the nsqds are in sync", s.settled)

	const want = 10 + maxLineage + 2
	if own := len(s.a.storage["t:x"].current); own != want || s.queued() != want || s.disputes > 0 {
		t.Errorf("the primary has %d of %d queued messages after %d disputes, want all %d and no dispute", own, s.queued(), s.disputes, want)
	}
}

func TestUndoneRestoreRepeatsNoMessage(t *testing.T) {
	s := newScenario(t, 2)
	s.sparseIDs = true
	s.fill(s.a, 10)
	s.advance(2 * time.Second)
	disk, storage := cloneDisk(s.a.disk, s.rng), s.a.storage.clone()
	s.advance(20 * time.Second)

	// The first round restores the backup, and the second one returns to the replaced disk.
	for range 2 {
		s.fill(s.a, 10)
		s.advance(3 * time.Second)
		s.shutDown(s.a)
		s.advance(5 * time.Second)
		s.a.disk, disk = disk, s.a.disk
		s.a.storage, storage = storage, s.a.storage
		s.boot(s.a)
		s.until("the nsqds are in sync", s.settled)
	}
	if s.queued() != 30 || s.disputes > 0 {
		t.Errorf("%d messages are queued after %d disputes, want 30 and no dispute", s.queued(), s.disputes)
	}
}

// A script takes a backup, starts the nsqd, and restores the backup within a fraction of a second.
func TestQuickRestoreRepeatsNoMessage(t *testing.T) {
	s := newScenario(t, 2)
	s.fill(s.a, 10)
	s.close(s.a.process, func() {})
	disk, storage := cloneDisk(s.a.disk, s.rng), s.a.storage.clone()
	s.advance(10 * time.Millisecond)
	s.boot(s.a)
	s.advance(600 * time.Millisecond)
	s.publish(s.a.process)
	s.advance(100 * time.Millisecond)
	s.close(s.a.process, func() {})

	s.a.disk, s.a.storage = disk, storage
	s.advance(10 * time.Millisecond)
	s.boot(s.a)
	s.until("the nsqds are in sync", s.settled)
	if s.queued() != 11 || s.disputes > 0 {
		t.Errorf("%d messages are queued after %d disputes, want 11 and no dispute", s.queued(), s.disputes)
	}
}

// Version 0.12.0 added the lineage to ledgerFile and factsFile. In the fixture, the primary N0 has run twice.
func TestLineageFixtureIsRestored(t *testing.T) {
	const fixture = "testdata/format2-lineage"
	if *writeFixture != "" {
		writeLineage(t, *writeFixture)
	}
	s := newSimulation(1, profile{}, 0)
	o := &Options{
		ID: "N0", Instance: "third", Disk: Disk{FS: datadir.OS, Path: fixture + "/N0"}, Queues: new(simQueues),
		Now: func() time.Time { return s.now }, Random: s.rng.Uint64,
	}
	p, err := OpenPrimary(o)
	if err != nil {
		t.Fatal(err)
	}
	o.ID, o.Disk.Path = "N1", fixture+"/N1"
	r, err := OpenReplica(o, nil)
	if err != nil {
		t.Fatal(err)
	}

	c := r.sorted()[0]
	own, held := p.lineage, c.facts.Lineage
	if len(own) != 3 || len(held) != 2 || own[0] != held[0] || own[1].Instance != held[1].Instance || own[2].First <= own[1].Last {
		t.Errorf("the primary has the lineage %v and the replica %v, want two earlier processes in both", own, held)
	}
	stored, err := os.ReadFile(o.Disk.Path + "/" + c.dir + "/" + factsFile)
	if err != nil {
		t.Fatal(err)
	}
	if written, err := json.Marshal(c.facts); err != nil || !bytes.Equal(written, stored) {
		t.Errorf("the facts would be written as\n%s, %v\nwant\n%s", written, err, stored)
	}
}

func writeLineage(t *testing.T, dir string) {
	s := newScenario(t, 2)
	s.shutDown(s.a)
	s.boot(s.a)
	s.until("the nsqds are in sync", s.settled)
	s.shutDown(s.a)
	for h, names := range map[*host][]string{s.a: {keyFile, ledgerFile}, s.b: {"replicas/N0/" + factsFile}} {
		for _, name := range names {
			if err := (Disk{FS: datadir.OS, Path: dir}).WriteFile(h.id+"/"+name, h.disk.Contents()[name]); err != nil {
				t.Fatal(err)
			}
		}
	}
}
