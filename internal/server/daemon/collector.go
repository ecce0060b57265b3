package daemon

import (
	"math"
	"os"
	"runtime/debug"

	"nsqraft/internal/server/pacing"
)

// ballastSize is the size in bytes of the heap ballast.
const ballastSize = 32 << 20

// tuneCollector starts package pacing and returns a heap ballast, which the caller must keep alive.
//
// The ballast is never accessed, so it uses address space but no physical memory. The garbage
// collector counts it as live and therefore runs less often. Without it, a small heap under load is
// collected dozens of times per second. Resident memory grows by at most ballastSize.
//
// There is no ballast if the user has configured the collector. It would count against GOMEMLIMIT,
// and GOGC would multiply it. GOGC also turns pacing off, which would overwrite that setting.
func tuneCollector() (ballast []byte) {
	if os.Getenv("GOGC") != "" {
		return nil
	}
	if unlimited := debug.SetMemoryLimit(-1) == math.MaxInt64; unlimited {
		ballast = make([]byte, ballastSize)
	}
	pacing.Start(int64(len(ballast)))
	return ballast
}
