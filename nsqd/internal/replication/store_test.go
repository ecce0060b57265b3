package replication

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/idset"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

func numbered(n int) simMessage {
	return simMessage{id: [16]byte([]byte(fmt.Sprintf("%016x", n>>12<<22|n&0xfff))), body: uint32(n)}
}

func finishRecord(queue string, m simMessage) record {
	return record{kind: recordFinish, queues: []string{queue}, keys: m.keys()}
}

// contents returns the unfinished messages of a store, by queue and in the order of their bodies.
func contents(t *testing.T, s *store) map[string][]simMessage {
	t.Helper()
	all, wanted := make(map[string][]simMessage), s.ledger.cloneSets()
	for {
		batches, err := s.read(wanted, readLimit)
		if err != nil {
			t.Fatal(err)
		}
		if len(batches) == 0 {
			return all
		}
		for _, b := range batches {
			queue := b.Queues[0]
			for _, m := range unpackBatch(b) {
				wanted[queue].finish(m.keys())
				all[queue] = append(all[queue], m)
			}
			slices.SortFunc(all[queue], func(a, b simMessage) int { return int(a.body) - int(b.body) })
		}
	}
}

// The store keeps exactly the unfinished messages with their delivery states, through compaction,
// forgotten finishes and restarts, and its size stays proportional to them.
func TestStoreMatchesModel(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	rng := seeded.Rand(t, 1, 0)
	disk := openDisk(newStoreDisk())
	s, _, err := openStore(disk, "copy", 1000)
	check(err)
	model := make(map[string][]simMessage)
	for n := 1; n <= 6000; n++ {
		m := numbered(n)
		check(s.write(putRecord(m.batch(simChannels...))))
		for _, queue := range simChannels {
			q := append(model[queue], m)
			if i := len(q) - 1 - rng.IntN(min(len(q), 3)); rng.IntN(100) > 0 {
				check(s.write(finishRecord(queue, q[i])))
				q = slices.Delete(q, i, i+1)
			} else {
				q[i].attempts, q[i].until = q[i].attempts+1, int64(n)
				check(s.write(requeueRecord(queue, q[i].key(), delivery{q[i].attempts, q[i].until})))
			}
			model[queue] = q
		}
		if n%10 == 0 {
			for _, a := range s.ledger {
				a.finished.KeepNewest(1)
			}
			dead, err := s.prepareReclaim(false, false)
			check(err)
			check(s.beginSync()())
			check(s.drop(dead))
		}
		if n%500 != 0 {
			continue
		}
		check(s.close())
		s, _, err = openStore(disk, "copy", 1000)
		check(err)
		for queue, got := range contents(t, s) {
			if !slices.Equal(got, model[queue]) {
				t.Fatalf("after %d messages, %s holds %v, want %v", n, queue, got, model[queue])
			}
		}
		var size int64
		for _, seg := range s.segments {
			size += seg.size
		}
		if count := s.ledger.count(); count != int64(len(model["t:x"])+len(model["t:y"])) || size > 10_000+400*count {
			t.Fatalf("after %d messages, %d are unfinished in %d bytes", n, count, size)
		}
	}
}

func TestStoreListsOnlyReadableMessages(t *testing.T) {
	device := newStoreDisk()
	disk := openDisk(device)
	s, _, _ := openStore(disk, "copy", 300)
	for n := range 20 {
		s.write(putRecord(numbered(n).batch("t")))
	}
	name := fileNames(device)[1]
	data := device.Contents()[name]
	data[len(data)-1] ^= 1
	device.Overwrite(name, data)
	if _, err := s.read(ledger{"t": {unfinished: *idset.Of(idset.Range{First: 11, Last: 11})}}, readLimit); err == nil {
		t.Error("a corrupt message was read without an error")
	}
	s, damaged, err := openStore(disk, "copy", 300)
	if got := len(contents(t, s)["t"]); err != nil || !damaged || got != 19 || s.ledger.count() != 19 {
		t.Errorf("opened with %d of %d messages, damaged: %v, error: %v; want 19", got, s.ledger.count(), damaged, err)
	}
}

// FuzzSession checks that no request crashes a replica or stores something that it cannot load.
func FuzzSession(f *testing.F) {
	m := numbered(1)
	for _, r := range []record{putRecord(m.batch(simChannels...)), finishRecord("t", m), requeueRecord("t:x", 1, delivery{2, 3})} {
		for kind := range requestHandOff + 1 {
			f.Add(byte(kind), r.appendTo(nil))
		}
	}
	f.Fuzz(func(t *testing.T, kind byte, payload []byte) {
		s := newSimulation(0, profile{}, 1)
		s.boot(s.hosts[0])
		c := newClient(s.hosts[0].process, "key", "t")
		if _, err := c.greet(false); err != nil {
			t.Fatal(err)
		}
		c.send(requestKind(kind), payload)
		s.advance(time.Second)
		if _, damaged, err := openStore(openDisk(s.hosts[0].disk), "replicas/P", 1000); damaged || err != nil {
			t.Errorf("the copy is damaged: %v, %v", damaged, err)
		}
	})
}

// A compaction writes a shared body once, and skips the bodies that an earlier attempt has copied.
func TestRewriteStoresEachBodyOnce(t *testing.T) {
	s, _, err := openStore(openDisk(newStoreDisk()), "copy", 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	all := Batch{Queues: simChannels}
	for n := range 100 {
		all.Frames = append(all.Frames, numbered(n).batch().Frames...)
	}
	if err := s.write(putRecord(all), finishRecord("t:x", numbered(1)), finishRecord("t:y", numbered(2))); err != nil {
		t.Fatal(err)
	}
	s.seal()
	want, first := fmt.Sprint(contents(t, s)), s.segments[0]
	for range 2 {
		if err := s.rewrite(first); err != nil {
			t.Fatal(err)
		}
	}
	if err := s.drop([]*segment{first}); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(contents(t, s)); got != want || s.size() > first.size*11/10 {
		t.Errorf("the copy has grown from %d to %d bytes, or its messages have changed from %s to %s", first.size, s.size(), want, got)
	}
}

// A compaction holds a segment's messages twice, so no request may produce a large segment.
func TestCompactionAfterALargeRequestNeedsLittleSpace(t *testing.T) {
	const segmentSize, messages = 1000, 1000
	for _, perRecord := range []int{1, 40, messages} {
		t.Run(fmt.Sprint(perRecord, " messages per record"), func(t *testing.T) {
			check := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			disk := openDisk(newStoreDisk())
			s, _, err := openStore(disk, "copy", segmentSize)
			check(err)
			var puts, finishes []record
			var want []simMessage
			for n := range messages {
				m := numbered(n)
				m.until = 7
				if n%perRecord == 0 {
					puts = append(puts, putRecord(Batch{Queues: []string{"t:x"}, Until: m.until}))
				}
				last := &puts[len(puts)-1]
				last.frames = append(last.frames, m.batch().Frames...)
				if n%20 < 10 {
					finishes = append(finishes, finishRecord("t:x", m))
				} else {
					want = append(want, m)
				}
			}
			check(s.write(append(puts, finishes...)...))
			initial := s.size()
			for more := true; more; more = s.compacting {
				before := s.size()
				dead, err := s.prepareReclaim(false, true)
				check(err)
				if grown := s.size() - before; grown > 2*segmentSize {
					t.Fatalf("a compaction took %d more bytes, want at most two segments of %d", grown, segmentSize)
				}
				check(s.beginSync()())
				check(s.drop(dead))
			}
			check(s.close())
			s, _, err = openStore(disk, "copy", segmentSize)
			check(err)
			if got := contents(t, s)["t:x"]; !slices.Equal(got, want) || s.size() > initial*3/4 {
				t.Errorf("the copy has %d of its %d bytes and holds %v, want %v", s.size(), initial, got, want)
			}
		})
	}
}

func TestSplitRequestRepeatsFewChannelNames(t *testing.T) {
	s, _, err := openStore(openDisk(newStoreDisk()), "copy", 1000)
	if err != nil {
		t.Fatal(err)
	}
	var b Batch
	for n := range 200 {
		b.Queues = append(b.Queues, fmt.Sprint("t:channel", n))
	}
	for n := range 5000 {
		b.Frames = append(b.Frames, numbered(n).batch().Frames...)
	}
	if err := s.write(putRecord(b)); err != nil {
		t.Fatal(err)
	}
	if request := int64(len(putRecord(b).appendTo(nil))); s.size() > request*17/16 || s.ledger.count() != 200*5000 {
		t.Errorf("a request of %d bytes takes %d bytes, and %d messages are unfinished", request, s.size(), s.ledger.count())
	}
}

// diskAfterKill returns a disk on which a killed process has stored messages of "t" without a sync.
func diskAfterKill(t *testing.T, messages int) *simdisk.Disk {
	device := newStoreDisk()
	mount := device.Mount(t.Context())
	defer mount.CloseFiles()
	s, _, err := openStore(diskOn(mount), "copy", 300)
	for n := 0; n < messages && err == nil; n++ {
		err = s.write(putRecord(numbered(n).batch("t")))
	}
	if err != nil {
		t.Fatal(err)
	}
	return device
}

func TestInheritedMessagesSurviveAPowerFailure(t *testing.T) {
	device := diskAfterKill(t, 100)
	for _, fault := range []string{"kill", "power failure"} {
		s, _, err := openStore(openDisk(device), "copy", 300)
		if err != nil {
			t.Fatal(err)
		}
		if got := len(contents(t, s)["t"]); got != 100 {
			t.Errorf("after the %s, the store has %d messages, want 100", fault, got)
		}
		device.LosePower()
	}
}

func TestStoreThatCannotSyncInheritedFilesIsOnlyReadable(t *testing.T) {
	device := diskAfterKill(t, 100)
	working, _ := device.State()
	device.SetCondition(simdisk.ReadOnly)
	s, _, err := openStore(openDisk(device), "copy", 300)
	if err != nil {
		t.Fatal(err)
	}
	if got := len(contents(t, s)["t"]); got != 100 {
		t.Errorf("the store has %d messages, want 100", got)
	}
	device.SetCondition(working)
	if s.write(putRecord(numbered(100).batch("t"))) == nil && s.close() == nil {
		t.Error("a sync has succeeded, although the inherited files are not durable")
	}
}

// The primary sends only the messages that the store does not list.
func TestStoreListsOnlyDurableMessagesAfterAFailedSync(t *testing.T) {
	device := diskAfterKill(t, 10)
	reopen := func() *store {
		s, _, err := openStore(openDisk(device), "copy", 300)
		if err != nil {
			t.Fatal(err)
		}
		return s
	}
	s := reopen()
	device.SetCondition(simdisk.LosingWrites)
	if err := s.write(putRecord(numbered(10).batch("t"))); err != nil || s.close() == nil {
		t.Fatalf("write = %v; want only the sync to fail", err)
	}
	device.SetCondition(simdisk.Working)

	listed := len(contents(t, reopen())["t"])
	device.Remount()
	if durable := len(contents(t, reopen())["t"]); durable != listed || durable < 10 {
		t.Errorf("the store listed %d messages, of which %d were durable", listed, durable)
	}
}

// A read skips blocks, but no wanted message, whatever the order of the keys and of the earlier reads.
func TestReadReturnsTheFirstWantedMessages(t *testing.T) {
	rng := seeded.Rand(t, 1, 0)
	disk := openDisk(newStoreDisk())
	var s *store
	model := make(map[string][]simMessage)
	for n := range 900 {
		if n%300 == 0 {
			var err error
			if s, _, err = openStore(disk, "copy", 8*blockSize); err != nil {
				t.Fatal(err)
			}
		}

		m := numbered(n ^ n/64%8) // reverses some runs of keys
		queues := [][]string{simChannels, simChannels[:1], simChannels[1:], {"t"}}[rng.IntN(4)]
		if err := s.write(putRecord(m.padded(rng.IntN(blockSize/4), queues...))); err != nil {
			t.Fatal(err)
		}
		for _, queue := range queues {
			model[queue] = append(model[queue], m)
		}

		queue, wanted := queues[0], make(ledger)
		want := model[queue][max(0, len(model[queue])-1-rng.IntN(20)):]
		want = want[:1+rng.IntN(len(want))]
		for _, m := range want {
			wanted.account(queue).add(m.keys())
		}
		batches, err := s.read(wanted, 1+rng.Int64N(2*blockSize))
		var got []simMessage
		for _, b := range batches {
			got = append(got, unpackBatch(b)...)
		}
		if err != nil || len(got) == 0 || len(got) > len(want) || !slices.Equal(got, want[:len(got)]) {
			t.Fatalf("read %d returned %v, %v; want the first of %v", n, got, err, want)
		}
	}
}
