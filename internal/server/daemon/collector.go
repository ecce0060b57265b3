package daemon

import (
	"math"
	"os"
	"runtime/debug"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"nsqraft/internal/server/cgroup"
	"nsqraft/internal/server/pacing"
)

// ballastSize is the size in bytes of the heap ballast.
const ballastSize = 32 << 20

// MemoryLimit returns the memory limit of the process's cgroup at the first call, in bytes. It returns 0 if
// there is none, or if it cannot be read.
func MemoryLimit() int64 { return memoryLimit() }

var memoryLimit = sync.OnceValue(func() int64 {
	limit, err := memlimit.FromCgroup()
	if err != nil || limit > math.MaxInt64 {
		return 0
	}
	return int64(limit)
})

// installGauge sets pacing.ProcessGauge, for the lower of the machine's memory and limit, which is the result of
// MemoryLimit. ballast is in bytes.
func installGauge(limit, ballast int64) {
	if machine, err := memlimit.FromSystem(); err == nil && (limit == 0 || machine < uint64(limit)) {
		limit = int64(machine)
	}
	if limit > 0 {
		gauge := pacing.NewGauge(limit, ballast)
		if ballast > 0 && MemoryLimit() > 0 && os.Getenv("GOMEMLIMIT") == "" { // tuneCollector has set it
			gauge.SoftLimit = debug.SetMemoryLimit(-1)
		}
		gauge.High = cgroup.MemoryHigh(os.DirFS("/"))
		pacing.SetProcessGauge(gauge)
	}
}

// tuneCollector starts package pacing and returns a heap ballast, which the caller must keep alive. limit is
// the result of MemoryLimit.
//
// The ballast is never accessed, so it uses address space but no physical memory. The garbage
// collector counts it as live and therefore runs less often. Without it, a small heap under load is
// collected dozens of times per second. Resident memory grows by at most the ballast's size.
//
// There is no ballast if the user has configured the collector. It would count against GOMEMLIMIT,
// and GOGC would multiply it. GOGC also turns pacing off, which would overwrite that setting.
func tuneCollector(limit int64) (ballast []byte) {
	if os.Getenv("GOGC") != "" {
		return nil
	}
	switch {
	case debug.SetMemoryLimit(-1) != math.MaxInt64:
	case limit == 0 || os.Getenv("GOMEMLIMIT") == "off":
		ballast = make([]byte, ballastSize)
	default:
		ballast = make([]byte, min(ballastSize, limit/16))
		// The cgroup also counts the program's code, socket buffers and unsynced writes. Ephemeral queues can
		// fill nearly three quarters of a large limit, and the collector needs headroom above them.
		debug.SetMemoryLimit(max(limit/4*3, limit/16*13-8<<20) + int64(len(ballast)))
	}
	pacing.Start(int64(len(ballast)))
	return ballast
}
