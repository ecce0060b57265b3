// Package filewatch reloads files, such as certificates, when they change.
//
// It polls, because change notifications miss the symbolic link swap with which Kubernetes updates
// a Secret, and do not work on network file systems.
package filewatch

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/reload"
)

// Interval is the time between polls. A change takes effect within two intervals.
const Interval = time.Second

// A Watcher detects changes to a fixed set of files.
type Watcher struct {
	status *reload.Status
	names  []string
	loaded state // at the last successful load
}

// New records the state of the named files. Call it before the files are first read, so that no
// change is missed. Empty names are ignored. status has the result of each reload of these files,
// including one that a signal requested.
func New(status *reload.Status, names ...string) *Watcher {
	w := &Watcher{status: status, names: slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })}
	w.loaded = w.stat()
	return w
}

// Run calls reload after the files have changed, until ctx is done. It first waits until they have
// been stable for one interval, because a certificate and its key are written one after the other.
// Any failed reload is repeated at every poll, and each different error is logged once.
func (w *Watcher) Run(ctx context.Context, log hclog.Logger, reload func() error) {
	if len(w.names) == 0 {
		return
	}
	tick := time.NewTicker(Interval)
	defer tick.Stop()
	previous := w.loaded
	failure := "" // the error of the last reload
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		current := w.stat()
		stable := current.equal(previous)
		previous = current
		if !stable || (current.equal(w.loaded) && failure == "" && !w.status.Failing()) {
			continue
		}
		switch err := reload(); {
		case err == nil:
			w.loaded = current
			failure = ""
			log.Info("reloaded the certificates and access rules after a file changed")
		case err.Error() != failure:
			failure = err.Error()
			log.Error("cannot reload a changed file; its previous content remains in use", "err", err)
		}
	}
}

// A state describes each watched file. A missing or unreadable file is nil.
type state []fs.FileInfo

func (w *Watcher) stat() state {
	s := make(state, len(w.names))
	for i, name := range w.names {
		s[i] = statReadable(name)
	}
	return s
}

// statReadable returns nil if the file is missing or its permissions deny reading; the reload reports
// the error. It opens the file, because a change of owner or mode does not show in its size or time.
func statReadable(name string) fs.FileInfo {
	info, err := os.Stat(name)
	if err != nil || !info.Mode().IsRegular() { // opening a pipe would block
		return info
	}
	f, err := os.Open(name)
	if errors.Is(err, fs.ErrPermission) {
		return nil
	}
	if err == nil {
		f.Close()
	}
	return info
}

func (s state) equal(other state) bool {
	return slices.EqualFunc(s, other, func(a, b fs.FileInfo) bool {
		if a == nil || b == nil {
			return a == b
		}
		return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
	})
}
