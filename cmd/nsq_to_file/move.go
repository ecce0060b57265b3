package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/fsutil"
)

// move moves revision rev of a file from --work-dir to --output-dir, using the first free
// revision from rev on. name contains <REV>. A failed move is retried at the next tick.
func (r *recorder) move(name string, rev int) {
	from := filepath.Join(r.opts.workDir, withRev(name, rev))
	to, err := moveFile(from, func() string {
		to := filepath.Join(r.opts.outputDir, withRev(name, rev))
		rev++
		return to
	})
	if err != nil {
		r.unmoved = true
		r.log.Error("cannot move a finished file to --output-dir; will retry", "file", from, "err", err)
		return
	}
	r.log.Info("moved a finished file", "file", from, "to", to)
}

// moveFile moves a file to the first unused path that next returns, and returns that path.
// After a crash the file exists at one or both paths.
func moveFile(from string, next func() string) (to string, err error) {
	for {
		to = next()
		if err := makeDir(filepath.Dir(to)); err != nil {
			return "", err
		}
		// Unlike a rename, a link never overwrites an existing file.
		err := os.Link(from, to)
		if errors.Is(err, fs.ErrExist) {
			if !linked(from, to) {
				continue
			}
			err = nil // an earlier move crashed before removing from
		}
		if err == nil {
			err = fsutil.SyncDir(filepath.Dir(to))
		}
		if err != nil {
			return "", err
		}
		return to, os.Remove(from)
	}
}

// moveLeft moves leftover files, such as those of killed processes, out of --work-dir. It
// skips locked files, which are still being written.
func (r *recorder) moveLeft() {
	r.unmoved = false
	dir := r.opts.workDir
	pattern := r.names.ofAnyTime()
	depth := strings.Count(r.names.at(time.Now()), "/")
	filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error { // the callback skips unreadable entries
		if err != nil {
			return nil // an unreadable entry was not written by this program
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		if d.IsDir() && name != "." && strings.Count(name, "/") >= depth {
			return fs.SkipDir
		}
		if at := pattern.FindStringSubmatchIndex(name); at != nil && d.Type().IsRegular() {
			r.takeLeft(path, name, at)
		}
		return nil
	})
}

// takeLeft moves the file at path, or removes it if it is empty, provided that it can lock the
// file. at holds the submatch indexes of naming.ofAnyTime in name.
func (r *recorder) takeLeft(path, name string, at []int) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	if locked, _ := lock(f); !locked {
		return
	}
	if info, err := f.Stat(); err == nil && info.Size() == 0 {
		os.Remove(path) // on error, the next start tries again
		return
	}
	r.log.Warn("found a leftover file in --work-dir", "file", path)
	r.move(template(name, at))
}

// template replaces the revisions in name with <REV>, and returns the result and the revision
// number. at holds the submatch indexes of naming.ofAnyTime.
func template(name string, at []int) (string, int) {
	rev := 0
	for i := len(at) - 2; i >= 2; i -= 2 {
		rev, _ = strconv.Atoi(name[at[i]+1 : at[i+1]]) // a number that overflows is not treated as an error
		name = name[:at[i]] + tokenRev + name[at[i+1]:]
	}
	return name, rev
}

// linked reports whether from and to are two hard links to one file, as opposed to two paths
// to the same directory entry.
func linked(from, to string) bool {
	a, err := os.Lstat(from)
	if err != nil {
		return false
	}
	b, err := os.Lstat(to)
	return err == nil && os.SameFile(a, b) && links(a) > 1
}
