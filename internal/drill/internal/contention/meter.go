// Package contention measures how much CPU time a process tree loses to other programs. It reads
// Linux's proc file system.
package contention

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"
)

// tick is the unit of CPU times in the proc file system (USER_HZ).
const tick = 10 * time.Millisecond

// A Reading covers the time since the previous one.
type Reading struct {
	// Waited is the longest time for which one thread of the tree was runnable but had no CPU. The
	// kernel reports a wait when it ends, so it may have begun before the previous reading.
	Waited time.Duration
	// Foreign is the mean time per CPU that other programs and the hypervisor used. It can be
	// negative, because the counters are not read atomically. The next reading makes up for that.
	Foreign time.Duration
}

// A Meter measures a process and its descendants. It is not safe for concurrent use.
type Meter struct {
	proc fs.FS
	root string
	cpus []string // the lines of /proc/stat for the CPUs that root may use

	// The state at the previous reading.
	inTree         map[string]bool          // by process ID
	waits          map[string]time.Duration // by thread ID
	foreign, steal time.Duration
}

// NewMeter starts measuring the process pid in the proc file system proc. It returns an error if
// the system lacks the counters.
func NewMeter(proc fs.FS, pid int) (*Meter, error) {
	m := &Meter{proc: proc, root: strconv.Itoa(pid)}
	status, err := fs.ReadFile(proc, m.root+"/status")
	if err != nil {
		return nil, fmt.Errorf("read the CPU affinity: %w", err)
	}

	m.cpus = allowedCPUs(string(status))
	if len(m.cpus) == 0 {
		return nil, errors.New("read the CPU affinity: the process status lists no CPU")
	}

	_, err = m.Read()
	return m, err
}

// allowedCPUs returns names such as cpu0 for the affinity in a process's status file.
func allowedCPUs(status string) (names []string) {
	_, list, _ := strings.Cut(status, "Cpus_allowed_list:")
	list, _, _ = strings.Cut(list, "\n")
	for part := range strings.SplitSeq(list, ",") {
		var first, last int
		n, _ := fmt.Sscanf(part, "%d-%d", &first, &last) // a single CPU has no second number
		for cpu := first; n > 0 && cpu <= max(first, last); cpu++ {
			names = append(names, "cpu"+strconv.Itoa(cpu))
		}
	}
	return names
}

// Read returns the contention since the previous call, or since NewMeter.
func (m *Meter) Read() (Reading, error) {
	tree, err := m.tree()
	if err != nil {
		return Reading{}, err
	}

	foreign, steal, err := m.foreignTime(tree)
	if err != nil {
		return Reading{}, err
	}

	stolen := steal - m.steal
	r := Reading{Waited: max(m.longestWait(tree), stolen), Foreign: foreign - m.foreign + stolen}
	m.foreign, m.steal = foreign, steal
	return r, nil
}

// tree returns the IDs of the root and its descendants. It reads the parent of each process once.
func (m *Meter) tree() (pids []string, err error) {
	entries, err := fs.ReadDir(m.proc, ".")
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}

	inTree := make(map[string]bool, len(entries))
	for _, entry := range entries {
		pid := entry.Name()
		if pid[0] < '0' || pid[0] > '9' {
			continue
		}
		inTree[pid] = m.descends(pid)
		if inTree[pid] {
			pids = append(pids, pid)
		}
	}
	m.inTree = inTree
	return pids, nil
}

func (m *Meter) descends(pid string) bool {
	for pid != m.root && pid != "" {
		if in, known := m.inTree[pid]; known {
			return in
		}
		pid, _ = m.process(pid)
	}
	return pid == m.root
}

// process returns the parent of pid, and the CPU time of pid and its exited children. It returns
// zero values if the process has exited.
func (m *Meter) process(pid string) (parent string, used time.Duration) {
	data, _ := fs.ReadFile(m.proc, pid+"/stat") // an exited process has no fields
	text := string(data)
	fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
	if len(fields) < 15 {
		return "", 0
	}
	return fields[1], sum(fields[11:15], tick)
}

// foreignTime returns the mean time per CPU that processes outside tree, and the hypervisor, have
// used. It omits interrupts, which the traffic of the tree may cause.
func (m *Meter) foreignTime(tree []string) (foreign, steal time.Duration, err error) {
	text, err := fs.ReadFile(m.proc, "stat")
	if err != nil {
		return 0, 0, fmt.Errorf("read the CPU times: %w", err)
	}

	online := 0
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		if len(fields) > 8 && slices.Contains(m.cpus, fields[0]) {
			online++
			foreign += sum(fields[1:4], tick) // user, nice and system
			steal += sum(fields[8:9], tick)
		}
	}
	if online == 0 {
		return 0, 0, errors.New("read the CPU times: no CPU of this process is listed")
	}

	for _, pid := range tree {
		_, used := m.process(pid)
		foreign -= used
	}
	return foreign / time.Duration(online), steal / time.Duration(online), nil
}

// longestWait returns the longest run queue time of a thread of tree since the previous call.
func (m *Meter) longestWait(tree []string) (longest time.Duration) {
	waits := make(map[string]time.Duration, len(m.waits))
	for _, pid := range tree {
		threads, _ := fs.ReadDir(m.proc, pid+"/task") // an exited process has no threads
		for _, thread := range threads {
			id := thread.Name()
			text, _ := fs.ReadFile(m.proc, pid+"/task/"+id+"/schedstat") // an exited thread has no fields
			fields := strings.Fields(string(text))
			if len(fields) < 2 {
				continue
			}
			waits[id] = sum(fields[1:2], time.Nanosecond)
			if before, known := m.waits[id]; known {
				longest = max(longest, waits[id]-before)
			}
		}
	}
	m.waits = waits
	return longest
}

// sum adds decimal counters of the given unit.
func sum(counters []string, unit time.Duration) time.Duration {
	var total int64
	for _, counter := range counters {
		n, _ := strconv.ParseInt(counter, 10, 64) // the kernel writes only numbers
		total += n
	}
	return time.Duration(total) * unit
}
