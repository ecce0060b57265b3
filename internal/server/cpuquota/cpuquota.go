// Package cpuquota reports how much CPU time the process may use. GOMAXPROCS cannot tell, because the
// runtime rounds the cgroup's quota up to a whole number of at least 2.
package cpuquota

import (
	"fmt"
	"io/fs"
	"math"
	"runtime"
	"sync/atomic"

	"nsqraft/internal/server/cgroup"
)

// loaded is the quota that Load has found, in CPUs.
var loaded atomic.Pointer[float64]

// CPUs returns GOMAXPROCS, or the quota that Load has found if that is lower. It does no I/O.
func CPUs() float64 {
	cpus := float64(runtime.GOMAXPROCS(0))
	if quota := loaded.Load(); quota != nil {
		return min(cpus, *quota)
	}
	return cpus
}

// Load reads the lowest CPU quota of the process's cgroup and its visible ancestors, in cgroup v1 or v2.
// root is the root file system. A file that is missing or malformed sets no quota.
func Load(root fs.FS) {
	quota := math.Inf(1)
	dirs, v1 := cgroup.Dirs(root, "cpu")
	for _, dir := range dirs {
		quota = min(quota, quotaOf(root, dir, v1))
	}
	loaded.Store(&quota)
}

// quotaOf returns the quota of the cgroup at dir in CPUs, or infinity if it has none.
func quotaOf(root fs.FS, dir string, v1 bool) float64 {
	var text string
	if v1 {
		text = cgroup.Read(root, dir+"/cpu.cfs_quota_us") + " " + cgroup.Read(root, dir+"/cpu.cfs_period_us")
	} else {
		text = cgroup.Read(root, dir+"/cpu.max")
	}

	// An unlimited quota is "max" in v2, and -1 in v1.
	var quota, period int64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return math.Inf(1)
	}
	return float64(quota) / float64(period)
}
