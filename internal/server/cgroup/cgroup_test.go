package cgroup

import (
	"testing"
	"testing/fstest"
)

func TestMemoryHighIsTheLowestOfTheHierarchy(t *testing.T) {
	const service = "0::/slice/service\n"
	for name, tt := range map[string]struct {
		cgroup, parent, own string
		want                int64
	}{
		"no cgroups":    {},
		"unlimited":     {service, "max", "max", 0},
		"service":       {service, "max", "4096", 4096},
		"lower service": {service, "8192", "4096", 4096},
		"lower parent":  {service, "4096", "8192", 4096},
		"malformed":     {service, "-1", "?", 0},
		"v1 beside v2":  {"4:memory:/slice/service\n" + service, "4096", "4096", 0},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup":             {Data: []byte(tt.cgroup)},
			"proc/self/mountinfo":          {Data: []byte("30 23 0:26 / /cg rw - cgroup2 cgroup2 rw\n")},
			"cg/slice/memory.high":         {Data: []byte(tt.parent + "\n")},
			"cg/slice/service/memory.high": {Data: []byte(tt.own + "\n")},
		}
		if got := MemoryHigh(root); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}
