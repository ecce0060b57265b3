package fsutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"

	"nsqraft/internal/escape"
)

// containerUID is the user of the default container image.
const containerUID = 65532

// An explainedError is a permission error with its remedy.
type explainedError struct {
	err    error
	advice string
}

func (e *explainedError) Error() string { return e.err.Error() + "; " + e.advice }
func (e *explainedError) Unwrap() error { return e.err }

// ExplainPermission returns err with the process's user and a remedy if err denies access to a
// file. It returns all other errors unchanged, including nil and errors that it has already
// explained. Such errors are common after a migration, because upstream NSQ's container image runs
// as root and creates files with mode 0600.
//
// dir is a directory that belongs to the program alone, or "" if there is none. For a file in dir,
// the remedy is to change the owner of the whole directory.
func ExplainPermission(err error, dir string) error { return current().explain(err, dir) }

// An identity is the user that a process runs as.
type identity struct {
	uid, gid int
	name     string // empty if the user has no name
}

func current() identity {
	id := identity{uid: os.Geteuid(), gid: os.Getegid()}
	if u, err := user.LookupId(strconv.Itoa(id.uid)); err == nil {
		id.name = u.Username
	}
	return id
}

func (id identity) explain(err error, dir string) error {
	path := deniedPath(err)
	if _, done := errors.AsType[*explainedError](err); done || path == "" {
		return err
	}
	advice := fmt.Sprintf("the process runs as user %d", id.uid)
	if id.name != "" {
		advice += " (" + id.name + ")"
	}
	path = absolute(path)
	if dir != "" && contains(absolute(dir), path) {
		// The final slash makes chown follow a directory that is a symbolic link.
		advice += fmt.Sprintf("; to give it the directory, run as root: chown -R %d:%d %s", id.uid, id.gid, escape.ShellWord(absolute(dir)+"/"))
	} else {
		advice += "; give that user access to " + path + " and its parent directories"
	}
	if id.uid == containerUID {
		advice += fmt.Sprintf("; in a container, you can instead use the image nsqraft:compat, which runs as root, "+
			"or set fsGroup: %d in Kubernetes", id.gid)
	}
	return &explainedError{err, advice}
}

// deniedPath returns the file to which err denies access, or "" if err is another kind of error.
func deniedPath(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok && errors.Is(e, fs.ErrPermission) {
		return e.Path
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok && errors.Is(e, fs.ErrPermission) {
		return e.New
	}
	return ""
}

func absolute(path string) string {
	if abs, err := filepath.Abs(path); err == nil {
		return abs
	}
	return path
}

// sharedDirectories must never be the target of a recursive chown. nsqd uses its working directory
// by default, so they do occur as data directories.
var sharedDirectories = regexp.MustCompile(`^/(bin|etc|home|opt|root|run|srv|tmp|usr(/local)?(/bin)?|var(/lib|/log|/run|/tmp)?)?$`)

// contains reports whether path is dir or is below it, and dir is not a system directory.
func contains(dir, path string) bool {
	return !sharedDirectories.MatchString(dir) && strings.HasPrefix(path+"/", dir+"/")
}
