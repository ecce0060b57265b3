// Package reload records the files that a daemon could not reload. The daemon reports them in its API
// and its metrics until a reload succeeds.
package reload

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/cli/mask"
	"nsqraft/internal/fsutil"
)

// MetricHelp describes the gauge with one series for each result of Status.Unapplied.
const MetricHelp = "1 for each configuration, auth, certificate, key or CA file whose current content is not in use. " +
	"The reason is unreadable, invalid, unsafe or restart."

// maxCause limits the length of a reported cause, in bytes.
const maxCause = 1000

// A Status holds the results of a daemon's latest reloads. The zero value is ready to use. It is safe
// for concurrent use.
type Status struct {
	reloading sync.Mutex // orders reloads with their results; readers never wait for it
	watched   result     // of the certificates and --auth-file
	config    result
}

// Reload calls load, which reads the certificates and --auth-file, and records and returns its error.
// That error should be an *Error, or several that are joined.
func (s *Status) Reload(load func() error) error {
	s.reloading.Lock()
	defer s.reloading.Unlock()
	err := load()
	s.watched.record(err)
	return err
}

// Failing reports whether the latest Reload failed.
func (s *Status) Failing() bool { return len(s.watched.files()) > 0 }

// ConfigReloaded records the result of reloading the configuration file.
func (s *Status) ConfigReloaded(file string, err error) { s.config.record(Failed(file, err)) }

// Unapplied returns the files whose latest reload failed, each once.
func (s *Status) Unapplied() []cluster.UnappliedFile {
	var all []cluster.UnappliedFile
	for _, f := range slices.Concat(s.watched.files(), s.config.files()) {
		if indexOf(all, f.File) < 0 { // one file may serve several flags
			all = append(all, f)
		}
	}
	return all
}

func indexOf(files []cluster.UnappliedFile, name string) int {
	return slices.IndexFunc(files, func(f cluster.UnappliedFile) bool { return f.File == name })
}

// A result holds the files that one kind of reload has left unapplied.
type result struct {
	latest atomic.Pointer[[]cluster.UnappliedFile]
}

func (r *result) files() []cluster.UnappliedFile {
	if files := r.latest.Load(); files != nil {
		return *files
	}
	return nil
}

// record replaces the result with err. A file that fails again keeps its start time.
func (r *result) record(err error) {
	before := r.files()
	var files []cluster.UnappliedFile
	for _, err := range split(err) {
		f := describe(err)
		if i := indexOf(before, f.File); i >= 0 {
			f.Since = before[i].Since
		}
		files = append(files, f)
	}
	r.latest.Store(&files)
}

// split returns the errors that errors.Join has combined in err.
func split(err error) (all []error) {
	joined, ok := err.(interface{ Unwrap() []error }) // only the outermost error separates files
	if !ok && err != nil {
		return []error{err}
	}
	if ok {
		for _, err := range joined.Unwrap() {
			all = append(all, split(err)...)
		}
	}
	return all
}

// describe returns the report of err. Its strings are valid UTF-8, as metrics and RPCs require.
func describe(err error) cluster.UnappliedFile {
	f := cluster.UnappliedFile{Reason: cluster.FileInvalid, Since: time.Now().Unix()}
	if e, ok := errors.AsType[*Error](err); ok {
		f.File = strings.ToValidUTF8(e.File, "?")
		f.Reason = e.Reason
	}
	cause := mask.Text(fsutil.ExplainPermission(err, "").Error())
	if e, ok := errors.AsType[*syntaxError](err); ok {
		cause = fmt.Sprintf("line %d of %s is not valid TOML; the daemon's log has the details", e.line, f.File)
	}
	f.Cause = strings.ToValidUTF8(cause[:min(len(cause), maxCause)], "?")
	return f
}
