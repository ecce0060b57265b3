package replication

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"syscall"
)

var errDead = errors.New("the process has exited")

// A simFile is a file together with the part of it that survives a power cut.
type simFile struct {
	data    []byte
	synced  int
	durable bool // its name is synced
}

// A simDisk holds the files of one data directory.
type simDisk struct {
	files   map[string]*simFile
	removed map[string]*simFile // their removal is not synced
	full    bool
	broken  bool // writes fail with EIO

	size, foreign int64 // of the file system, 0 if it is unlimited, and of the other files on it
}

func newSimDisk() *simDisk {
	return &simDisk{files: make(map[string]*simFile), removed: make(map[string]*simFile)}
}

func (d *simDisk) names() []string { return slices.Sorted(maps.Keys(d.files)) }

// exists reports whether the directory has a file.
func (d *simDisk) exists(dir string) bool {
	return slices.ContainsFunc(d.names(), func(name string) bool { return strings.HasPrefix(name, dir+"/") })
}

func (d *simDisk) clone() *simDisk {
	c := newSimDisk()
	for name, f := range d.files {
		c.files[name] = &simFile{slices.Clone(f.data), len(f.data), true}
	}
	return c
}

// cutPower loses any part of the unsynced writes, independently for each file.
func (d *simDisk) cutPower(rng *rand.Rand) {
	for _, name := range slices.Sorted(maps.Keys(d.removed)) {
		if d.files[name] == nil && rng.IntN(3) == 0 {
			d.files[name] = d.removed[name]
		}
	}
	clear(d.removed)
	for _, name := range d.names() {
		f := d.files[name]
		if !f.durable && rng.IntN(2) == 0 {
			delete(d.files, name)
		}
		f.data = f.data[:f.synced+rng.IntN(len(f.data)-f.synced+1)]
		f.synced, f.durable = len(f.data), true
	}
}

// damage deletes, truncates or corrupts one file.
func (d *simDisk) damage(rng *rand.Rand, corrupt bool) {
	names := d.names()
	if !corrupt {
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".log") })
	}
	if len(names) == 0 {
		return
	}
	name := names[rng.IntN(len(names))]
	switch f := d.files[name]; {
	case len(f.data) == 0 || rng.IntN(3) == 0:
		delete(d.files, name)
	case corrupt && rng.IntN(2) == 0:
		f.data[rng.IntN(len(f.data))] ^= 0x10
	default:
		n := rng.IntN(len(f.data))
		d.files[name] = &simFile{f.data[:n:n], n, true} // an open file no longer reaches it
	}
}

// A diskHandle is a process's access to a simDisk. alive is called before each operation.
type diskHandle struct {
	*simDisk
	alive func() bool
}

func (d diskHandle) List(dir string) (entries []Entry, err error) {
	if !d.alive() {
		return nil, errDead
	}
	for _, name := range d.names() {
		if rest, ok := strings.CutPrefix(name, dir+"/"); ok {
			first, _, _ := strings.Cut(rest, "/")
			if len(entries) == 0 || entries[len(entries)-1].Name != first {
				entries = append(entries, Entry{first, int64(len(d.files[name].data))})
			}
		}
	}
	return entries, nil
}

func (d diskHandle) ReadFile(name string) ([]byte, error) {
	switch f := d.files[name]; {
	case !d.alive():
		return nil, errDead
	case f == nil:
		return nil, fs.ErrNotExist
	default:
		return slices.Clone(f.data), nil
	}
}

func (d diskHandle) writable() error {
	if !d.alive() {
		return errDead
	} else if d.full {
		return syscall.ENOSPC
	} else if d.broken {
		return syscall.EIO
	}
	return nil
}

func (d diskHandle) WriteFile(name string, content []byte) error {
	err := d.writable()
	if err == nil {
		d.files[name] = &simFile{slices.Clone(content), len(content), true}
		err = d.SyncDir(path.Dir(name))
	}
	return err
}

func (d diskHandle) Create(name string) (File, error) {
	if !d.alive() {
		return nil, errDead
	} else if d.files[name] != nil {
		return nil, fs.ErrExist
	}
	d.files[name] = new(simFile)
	return fileHandle{d, d.files[name]}, nil
}

func (d diskHandle) SyncDir(dir string) error {
	if !d.alive() {
		return errDead
	}
	for name, f := range d.files {
		f.durable = f.durable || path.Dir(name) == dir
	}
	maps.DeleteFunc(d.removed, func(name string, _ *simFile) bool {
		parent := path.Dir(name)
		return parent == dir || path.Dir(parent) == dir && !d.exists(parent)
	})
	return nil
}

func (d diskHandle) Remove(name string) error {
	if !d.alive() {
		return errDead
	}
	for other, f := range d.files {
		if other == name || strings.HasPrefix(other, name+"/") {
			d.removed[other] = f
			delete(d.files, other)
		}
	}
	return nil
}

func (d diskHandle) Space() (free, total int64, err error) {
	free = d.size - d.foreign
	for _, f := range d.files {
		free -= int64(len(f.data))
	}
	return max(free, 0), d.size, nil
}

type fileHandle struct {
	disk diskHandle
	file *simFile
}

func (f fileHandle) Write(b []byte) (int, error) {
	err := f.disk.writable()
	if err == errDead {
		return 0, err
	} else if err != nil {
		b = b[:len(b)/2]
	}
	f.file.data = append(f.file.data, b...)
	return len(b), err
}

func (f fileHandle) Sync() error {
	if !f.disk.alive() {
		return errDead
	}
	f.file.synced = len(f.file.data)
	return nil
}

func (fileHandle) Close() error { return nil }
