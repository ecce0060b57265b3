package simdisk

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"syscall"
	"testing"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestPowerFailureLosesOnlyUnsyncedChanges(t *testing.T) {
	appendTwo := func(m *Mount) error {
		f, err := m.OpenFile(Root+"/a", os.O_WRONLY|os.O_APPEND)
		if err == nil {
			_, err = f.Write([]byte("xy"))
		}
		return err
	}
	removeBoth := func(m *Mount) error { return errors.Join(m.Remove(Root+"/a"), m.Remove(Root+"/b")) }
	for name, tt := range map[string]struct {
		journal Journal
		change  func(*Mount) error
		want    []string // all possible contents of both files, sorted
	}{
		"writeback append":   {Writeback, appendTwo, []string{"A\x00\x00,B", "A\x00y,B", "A,B", "Ax\x00,B", "Axy,B"}},
		"unordered append":   {Unordered, appendTwo, []string{"A,B", "Ax,B", "Axy,B"}},
		"writeback removals": {Writeback, removeBoth, []string{",", ",B", "A,B"}},
		"unordered removals": {Unordered, removeBoth, []string{",", ",B", "A,", "A,B"}},
	} {
		t.Run(name, func(t *testing.T) {
			seen := make(map[string]bool)
			for seed := range uint64(200) { // pinned, because they must reach every possible outcome
				d := New(Config{Size: 100, BlockSize: 1, Journal: tt.journal, Rand: seeded.Pinned(seed, 0)})
				m := d.Mount(t.Context())
				must(t, datadir.ReplaceFile(m, Root+"/a", []byte("A")))
				must(t, datadir.ReplaceFile(m, Root+"/b", []byte("B")))
				must(t, tt.change(m))
				if len(d.Files())+len(d.Restorable()) != 2 {
					t.Fatalf("%v exist and %v are restorable, want 2 files in total", d.Files(), d.Restorable())
				}
				m.CloseFiles()
				d.LosePower()
				seen[fmt.Sprintf("%s,%s", d.Contents()["a"], d.Contents()["b"])] = true
			}
			if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, tt.want) {
				t.Errorf("the outcomes are %q, want %q", got, tt.want)
			}
		})
	}
}

func TestAtomicOverwritesTearOnlyBetweenBlocksOrInAnAppend(t *testing.T) {
	for atomic, want := range map[bool][]string{
		false: {"ABC", "aBC", "abC", "abc", "abcd", "abcde", "abcdef"},
		true:  {"ABC", "abC", "abc", "abcd", "abcde", "abcdef"},
	} {
		seen := make(map[string]bool)
		for seed := range uint64(200) { // pinned, because they must reach every possible outcome
			d := New(Config{Size: 100, BlockSize: 2, Journal: Unordered, Rand: seeded.Pinned(seed, 0)})
			if atomic {
				d.MakeOverwritesAtomic()
			}
			m := d.Mount(t.Context())
			must(t, datadir.ReplaceFile(m, Root+"/a", []byte("ABC")))
			f, err := m.OpenFile(Root+"/a", os.O_WRONLY)
			must(t, err)
			_, err = f.WriteAt([]byte("abcdef"), 0)
			must(t, errors.Join(err, f.Close()))
			d.LosePower()
			seen[string(d.Contents()["a"])] = true
		}
		if got := slices.Sorted(maps.Keys(seen)); !slices.Equal(got, want) {
			t.Errorf("atomic %t: the outcomes are %q, want %q", atomic, got, want)
		}
	}
}

func TestFailedReplacementKeepsTheFile(t *testing.T) {
	for name, tt := range map[string]struct {
		fault func(d *Disk, kill func())
		want  error
	}{
		"full":      {func(d *Disk, _ func()) { d.Fill(0) }, syscall.ENOSPC},
		"read-only": {func(d *Disk, _ func()) { d.SetCondition(ReadOnly) }, syscall.EIO},
		"killed":    {func(_ *Disk, kill func()) { kill() }, syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			alive, kill := context.WithCancel(t.Context())
			defer kill()
			d := New(Config{Size: 1 << 20, BlockSize: 4096, Rand: seeded.Rand(t, 1, 0)})
			m := d.Mount(alive)
			must(t, datadir.ReplaceFile(m, Root+"/a", []byte("old")))
			tt.fault(d, kill)
			err := datadir.ReplaceFile(m, Root+"/a", []byte("new"))
			if got := d.Contents(); !errors.Is(err, tt.want) || len(got) != 1 || string(got["a"]) != "old" {
				t.Errorf("got error %v and files %q, want %v and the old file", err, got, tt.want)
			}
		})
	}
}
