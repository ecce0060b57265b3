// Package cpuquota reports how much CPU time the process may use. GOMAXPROCS cannot tell, because the
// runtime rounds the cgroup's quota up to a whole number of at least 2.
package cpuquota

import (
	"fmt"
	"io/fs"
	"math"
	"path"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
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
	cgroup, v1 := ownCgroup(root)
	for line := range strings.Lines(read(root, "/proc/self/mountinfo")) {
		top, point, ok := parseMount(line, v1)
		if !ok {
			continue
		}

		// A container sees only its own part of the hierarchy.
		below, ok := strings.CutPrefix(cgroup+"/", strings.TrimSuffix(top, "/")+"/")
		names := strings.Split(below, "/")
		if !ok || slices.Contains(names, "..") {
			continue
		}
		for depth := range names {
			quota = min(quota, quotaOf(root, path.Join(point, path.Join(names[:depth]...)), v1))
		}
	}
	loaded.Store(&quota)
}

// ownCgroup returns the process's cgroup in the hierarchy that has the CPU controller.
func ownCgroup(root fs.FS) (cgroup string, v1 bool) {
	for line := range strings.SplitSeq(read(root, "/proc/self/cgroup"), "\n") {
		id, rest, _ := strings.Cut(line, ":")
		controllers, name, _ := strings.Cut(rest, ":")
		if listsCPU(controllers) {
			return name, true
		}
		if id == "0" {
			cgroup = name
		}
	}
	return cgroup, false
}

func listsCPU(list string) bool { return slices.Contains(strings.Split(list, ","), "cpu") }

var mountEscapes = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// parseMount returns the mounted cgroup and the mount point in a line of mountinfo. ok is false unless
// the line describes the hierarchy with the CPU controller.
func parseMount(line string, v1 bool) (top, point string, ok bool) {
	before, after, _ := strings.Cut(line, " - ")
	mount, system := strings.Fields(before), strings.Fields(after)
	if len(mount) < 5 || len(system) < 2 {
		return "", "", false
	}
	ok = system[0] == "cgroup2"
	if v1 {
		ok = system[0] == "cgroup" && listsCPU(system[len(system)-1])
	}
	return mountEscapes.Replace(mount[3]), mountEscapes.Replace(mount[4]), ok
}

// quotaOf returns the quota of the cgroup at dir in CPUs, or infinity if it has none.
func quotaOf(root fs.FS, dir string, v1 bool) float64 {
	var text string
	if v1 {
		text = read(root, dir+"/cpu.cfs_quota_us") + " " + read(root, dir+"/cpu.cfs_period_us")
	} else {
		text = read(root, dir+"/cpu.max")
	}

	// An unlimited quota is "max" in v2, and -1 in v1.
	var quota, period int64
	if _, err := fmt.Sscan(text, &quota, &period); err != nil || quota <= 0 || period <= 0 {
		return math.Inf(1)
	}
	return float64(quota) / float64(period)
}

// read returns the file with the given absolute name, or "" if it cannot be read.
func read(root fs.FS, name string) string {
	text, err := fs.ReadFile(root, strings.TrimPrefix(name, "/"))
	if err != nil {
		return ""
	}
	return string(text)
}
