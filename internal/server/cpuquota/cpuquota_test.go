package cpuquota

import (
	"cmp"
	"runtime"
	"testing"
	"testing/fstest"
)

func TestCPUsFollowsTheLowestQuota(t *testing.T) {
	const (
		v2 = "30 23 0:26 / /cg rw shared:4 - cgroup2 cgroup2 rw\n"
		v1 = "31 23 0:27 /docker/a /cg/cpuset ro - cgroup cgroup rw,cpuset\n32 23 0:28 /docker/a /cg/cpu ro - cgroup cgroup rw,cpu,cpuacct\n"
	)
	type files = map[string]string
	cfs := func(quota string) files {
		return files{"cpu/cpu.cfs_quota_us": quota, "cpu/cpu.cfs_period_us": "100000"}
	}
	for name, tt := range map[string]struct {
		cgroup, mounts string
		files          files
		want           float64 // 0 for GOMAXPROCS
	}{
		"no cgroups":            {},
		"v2 container":          {"0::/\n", v2, files{"cpu.max": "10000 100000"}, 0.1},
		"v2 unlimited":          {"0::/\n", v2, files{"cpu.max": "max 100000"}, 0},
		"v2 service":            {"0::/a/b\n", v2, files{"a/cpu.max": "max 100000", "a/b/cpu.max": "25000 50000"}, 0.5},
		"v2 lower parent":       {"0::/a/b\n", v2, files{"a/cpu.max": "20000 100000", "a/b/cpu.max": "50000 100000"}, 0.2},
		"above GOMAXPROCS":      {"0::/\n", v2, files{"cpu.max": "900000000 1000"}, 0},
		"outside the namespace": {"0::/../b\n", v2, files{"cpu.max": "10000 100000"}, 0},
		"escaped name":          {`0::/a\x2db`, `30 23 0:26 /a\134x2db /cg rw - cgroup2 none rw`, files{"cpu.max": "10000 100000"}, 0.1},
		"malformed":             {"?\n0::/\n", "? - ?\n" + v2, files{"cpu.max": "10000 0"}, 0},
		"v1 beside v2":          {"3:cpuset:/\n2:cpu,cpuacct:/docker/a\n0::/\n", v2 + v1, cfs("25000"), 0.25},
		"v1 unlimited":          {"2:cpu,cpuacct:/docker/a\n", v1, cfs("-1"), 0},
		"v1 other container":    {"2:cpu,cpuacct:/docker/ab\n", v1, cfs("25000"), 0},
	} {
		root := fstest.MapFS{"proc/self/cgroup": {Data: []byte(tt.cgroup)}, "proc/self/mountinfo": {Data: []byte(tt.mounts)}}
		for file, text := range tt.files {
			root["cg/"+file] = &fstest.MapFile{Data: []byte(text + "\n")}
		}
		Load(root)
		if got, want := CPUs(), cmp.Or(tt.want, float64(runtime.GOMAXPROCS(0))); got != want {
			t.Errorf("%s: %v CPUs, want %v", name, got, want)
		}
	}
}
