//go:build !linux

package env

import (
	"context"
	"errors"
	"time"
)

func straceMissing() string { return "system call faults require Linux and strace" }

// A meddling is a system call fault. This platform supports none.
type meddling struct{}

var logFull, logHung meddling

func slowSync(time.Duration) meddling { return meddling{} }

func meddle(context.Context, int, meddling) (undo, bool, error) {
	return nil, false, errors.New(straceMissing())
}
