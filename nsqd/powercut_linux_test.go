package nsqd

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// What an nsqd had not synced when the power was cut is on its keeper's disk alone, however soon it is back.
func TestPowerCutOfAnOwner(t *testing.T) {
	for name, cut := range map[string]bool{"the power was cut": true, "it was only killed": false} {
		t.Run(name, func(t *testing.T) {
			p := newPair(t, nil)
			topic, _ := p.queue(p.owner, "t", "c")
			p.publish(topic, 0, 50, 0)
			folder := p.killed()
			if cut {
				p.publish(topic, 50, 100, 0) // which the disk never sees
				if err := os.WriteFile(filepath.Join(folder, "copies.boot"), []byte("another"), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			p.owner.stop()
			if cut { // a start that ends before the keeper answers leaves that to the next
				p.hear(false)
				early := p.start(func(o *Options) { o.DataPath, o.Copies = folder, 2 })
				if err := early.Close(); err != nil {
					t.Fatal(err)
				}
				p.hear(true)
			}
			p.owner = p.start(func(o *Options) { o.DataPath, o.Copies = folder, 2 })
			p.whole()
			heir, other := p.owner, p.keeper
			want := numbered(0, 50)
			if cut {
				heir, other, want = other, heir, numbered(0, 100)
			}
			_, c := p.queue(heir, "t", "c")
			if got, _ := p.consume(c, len(want), all); !slices.Equal(got, want) {
				t.Errorf("%d messages are delivered, want %d", len(got), len(want))
			}
			if n := other.topics.unfinishedCount(); n != 0 {
				t.Errorf("%d wait at the other nsqd", n)
			}
			if err := p.owner.Close(); err != nil {
				t.Fatal(err)
			}
			if _, err := os.Stat(filepath.Join(folder, "copies.boot")); !os.IsNotExist(err) {
				t.Errorf("after an end in good order: %v", err)
			}
		})
	}
}

// The power of all hosts was cut, and that of the keeper is back last: what the owner had not synced is
// delivered then, also if another nsqd has got its address.
func TestPowerCutOfAnOwnerAndItsKeeper(t *testing.T) {
	for name, moves := range map[string]bool{"the keeper is back": false, "it is at another address": true} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { cutPower(t, moves) }) })
	}
}

func cutPower(t *testing.T, moves bool) {
	s, end := newStory(t, 1)
	defer end()
	owner := s.hosts[0]
	publish := func() {
		for range 10 {
			s.publish(owner)
			time.Sleep(10 * time.Millisecond)
		}
		s.clients.Wait()
	}
	publish()
	synctest.Wait()
	synced := t.TempDir()
	if err := os.CopyFS(synced, os.DirFS(owner.dir)); err != nil {
		t.Fatal(err)
	}
	publish()
	var keeper *modelHost
	for _, h := range s.hosts {
		if h.name == hostOf(owner.server.ownCopies().Keeper) {
			keeper = h
		}
	}
	s.kill(owner)
	s.kill(keeper)
	owner.dir = synced
	if err := os.WriteFile(filepath.Join(synced, "copies.boot"), []byte("another"), 0o600); err != nil {
		t.Fatal(err)
	}
	if moves {
		before := keeper.name
		s.move(keeper)
		s.start(s.newHost(before))
	}
	s.start(owner)
	time.Sleep(learnTimeout + 5*time.Second)
	s.start(keeper)
	s.settle()
	s.drain()
}
