package reload

import (
	"errors"
	"fmt"
	"io/fs"

	"nsqraft/internal/api/cluster"
)

// An Error attributes a failed reload to a file. Its text is that of Err.
type Error struct {
	File   string
	Reason cluster.UnappliedReason
	Err    error
}

func (e *Error) Error() string { return e.Err.Error() }
func (e *Error) Unwrap() error { return e.Err }

// Failed attributes err to file, or to the file that could not be read if err names one. It returns
// nil if err is nil, and err itself if that is already attributed.
func Failed(file string, err error) error {
	if _, attributed := errors.AsType[*Error](err); attributed || err == nil {
		return err
	}
	if unread, ok := errors.AsType[*fs.PathError](err); ok {
		return &Error{unread.Path, cluster.FileUnreadable, err}
	}
	return &Error{file, cluster.FileInvalid, err}
}

// Unsafe returns the error for a valid file that a reload must not apply. change is a clause that
// describes how the file would weaken the access control.
func Unsafe(file, change string) error {
	return &Error{file, cluster.FileUnsafe, fmt.Errorf("%s would %s, which requires a restart", file, change)}
}

// A syntaxError is the error of a parser, whose text may quote the file.
type syntaxError struct {
	line int
	err  error
}

func (e *syntaxError) Error() string { return e.err.Error() }
func (e *syntaxError) Unwrap() error { return e.err }

// InvalidTOML marks err as a syntax error in the given line. A Status reports only the line, because the
// parser cannot know whether the text that it quotes is a secret.
func InvalidTOML(line int, err error) error { return &syntaxError{line, err} }
