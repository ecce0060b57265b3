package contention

import (
	"fmt"
	"testing"
	"testing/fstest"
	"time"
)

const ms = time.Millisecond

// A proc is a proc file system whose process 10 may use the CPUs 0, 1 and 3.
type proc struct{ fstest.MapFS }

// cpus sets the times of each permitted CPU. CPU 2 is twice as busy.
func (p proc) cpus(busy, steal time.Duration) {
	text := fmt.Appendf(nil, "cpu  1 1 1 1 1 1 1 1 0 0\ncpu2 %d 0 0 0 0 0 0 0 0 0\n", 2*busy/tick)
	for _, cpu := range []int{0, 1, 3} {
		text = fmt.Appendf(text, "cpu%d %d 0 0 500 0 0 0 %d 0 0\n", cpu, busy/tick, steal/tick)
	}
	p.MapFS["stat"] = &fstest.MapFile{Data: text}
}

func (p proc) process(pid, parent string, own, children, waited time.Duration) {
	p.MapFS[pid+"/status"] = &fstest.MapFile{Data: []byte("Cpus_allowed:\tb\nCpus_allowed_list:\t0-1,3\nMems_allowed:\t1\n")}
	p.MapFS[pid+"/stat"] = &fstest.MapFile{Data: fmt.Appendf(nil, "%s (a) b) S %s 7 7 0 -1 0 9 9 9 9 %d 0 0 %d 20 0\n", pid, parent, own/tick, children/tick)}
	p.MapFS[pid+"/task/"+pid+"/schedstat"] = &fstest.MapFile{Data: fmt.Appendf(nil, "5 %d 7\n", waited)}
}

func TestMeterSeparatesTheTreeFromOtherPrograms(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(proc)
		want   Reading
	}{
		"another program spins": {func(p proc) {
			p.process("20", "1", 300*ms, 0, 90*ms)
			p.process("11", "10", 600*ms, 0, 70*ms)
		}, Reading{Waited: 70 * ms, Foreign: 100 * ms}},
		"a child spins":          {func(p proc) { p.process("11", "10", 900*ms, 0, 70*ms) }, Reading{Waited: 70 * ms}},
		"a new grandchild spins": {func(p proc) { p.process("12", "11", 300*ms, 0, 0) }, Reading{}},
		"a child spins and exits": {func(p proc) {
			delete(p.MapFS, "11/stat")
			p.process("10", "1", 0, 900*ms, 0)
		}, Reading{}},
		"the hypervisor steals": {func(p proc) { p.cpus(200*ms, 80*ms) }, Reading{Waited: 80 * ms, Foreign: 80 * ms}},
	} {
		p := proc{fstest.MapFS{}}
		p.cpus(200*ms, 0)
		p.process("10", "1", 0, 0, 0)
		p.process("11", "10", 600*ms, 0, 0)
		p.process("20", "1", 0, 0, 0)
		m, err := NewMeter(p, 10)
		if err != nil {
			t.Fatal(err)
		}

		p.cpus(300*ms, 0)
		tt.change(p)
		if got, err := m.Read(); err != nil || got != tt.want {
			t.Errorf("%s: got %+v, %v; want %+v", name, got, err, tt.want)
		}
	}
}

func TestMeterRequiresTheProcFileSystem(t *testing.T) {
	if _, err := NewMeter(fstest.MapFS{}, 10); err == nil {
		t.Error("NewMeter succeeded on an empty file system")
	}
}
