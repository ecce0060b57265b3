//go:build !(linux && amd64)

package env

import (
	"context"
	"errors"
	"time"

	"nsqraft/internal/admin/localcluster"
)

// clockMissing returns the reason why a process's clock cannot be changed.
func clockMissing() string {
	return "changing the clock of one process requires Linux on amd64; nsqdrill never changes the host's clock"
}

func moveClock(context.Context, *localcluster.Process, time.Duration) (undo, bool, error) {
	return nil, false, errors.New(clockMissing())
}

func (p *Processes) startLate(context.Context, *localcluster.Process, time.Duration) (undo, bool, error) {
	return nil, false, errors.New(clockMissing())
}
