package replication

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// largeDisk is a size that no test fills.
const largeDisk = 1 << 50

// newSimDisk returns a disk without latency. It allocates single bytes, because the segments are tiny.
func newSimDisk(rng *rand.Rand) *simdisk.Disk {
	return simdisk.New(simdisk.Config{Size: largeDisk, BlockSize: 1, Journal: simdisk.Unordered, Rand: rng})
}

// diskOn returns the data directory of a process.
func diskOn(m datadir.FS) Disk {
	return Disk{FS: m, Path: simdisk.Root, Admit: func(int64) (func(), error) { return func() {}, nil }}
}

// openDisk returns the data directory on d for the test itself.
func openDisk(d *simdisk.Disk) Disk { return diskOn(d.Mount(context.Background())) }

// newStoreDisk returns a disk with the empty directory "copy".
func newStoreDisk() *simdisk.Disk {
	d := newSimDisk(seeded.Pinned(1, 0))
	if err := openDisk(d).makeDir("copy"); err != nil {
		panic(err)
	}
	return d
}

// fileNames returns the sorted paths of the files. It omits temporary files, whose names are random.
func fileNames(d *simdisk.Disk) []string {
	names := slices.Sorted(maps.Keys(d.Files()))
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasSuffix(name, ".tmp") })
}

func cloneDisk(d *simdisk.Disk, rng *rand.Rand) *simdisk.Disk {
	clone, contents := newSimDisk(rng), d.Contents()
	for _, name := range fileNames(d) {
		if err := openDisk(clone).WriteFile(name, contents[name]); err != nil {
			panic(err)
		}
	}
	return clone
}

// damageFile deletes, truncates or corrupts one file.
func damageFile(d *simdisk.Disk, rng *rand.Rand, corrupt bool) {
	names := fileNames(d)
	if !corrupt {
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") })
	}
	if len(names) == 0 {
		return
	}
	name := names[rng.IntN(len(names))]
	switch data := d.Contents()[name]; {
	case len(data) == 0 || rng.IntN(3) == 0:
		d.RemoveFiles(func(path string) bool { return path == name })
	case corrupt && rng.IntN(2) == 0:
		data[rng.IntN(len(data))] ^= 0x10
		d.Overwrite(name, data)
	default:
		d.Overwrite(name, data[:rng.IntN(len(data))])
	}
}

func anyFile(string) bool { return true }

// ioCounts counts the expensive operations of a process.
type ioCounts struct {
	copySyncs   int // fsyncs of the copies' segments
	copyReads   int // bytes read from them
	ledgerSaves int
	queueSyncs  int // one for each queue of each Import or Restore
}

type countedFS struct {
	datadir.FS
	counts *ioCounts
}

func (c countedFS) OpenFile(name string, flag int) (datadir.File, error) {
	f, err := c.FS.OpenFile(name, flag)
	if err == nil && strings.HasSuffix(name, ".log") {
		return countedFile{f, c.counts}, nil
	}
	return f, err
}

func (c countedFS) Rename(from, to string) error {
	if strings.HasSuffix(to, ledgerFile) {
		c.counts.ledgerSaves++
	}
	return c.FS.Rename(from, to)
}

type countedFile struct {
	datadir.File
	counts *ioCounts
}

func (f countedFile) SyncData() error {
	f.counts.copySyncs++
	return f.File.SyncData()
}

func (f countedFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	f.counts.copyReads += n
	return n, err
}

func (f countedFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	f.counts.copyReads += n
	return n, err
}
