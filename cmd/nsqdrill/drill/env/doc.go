// Package env provides the clusters that drills run against. An Env injects a fault,
// verifies that it is in effect, and undoes it.
//
// There are four environments:
//
//   - Processes starts real processes on loopback, with TCP proxies between them. It needs
//     no privileges.
//   - OpenNetns returns Processes with one network namespace per process. It can drop packets,
//     whereas proxies can only hold bytes back. It needs CAP_NET_ADMIN and CAP_SYS_ADMIN.
//   - Compose controls the containers of a Docker Compose project.
//   - Hooks controls a running cluster through shell commands that the operator provides.
//     Without commands it injects no faults.
//
// An Env reports why a fault kind is unavailable, and whether the effect of an injected
// fault was observed. It affects only the processes that it started, the project's
// containers, the directory that it was given, and whatever the hook commands affect.
//
// The system resources of an Env are released when this process exits, even if it is
// killed. Containers and faults injected by hooks outlive the process, so a watchdog
// shell, the guardian, undoes those faults.
//
//	env.go         Kind, Fault, Node, Env
//	ready.go       Started, which waits for readiness; HTTP helpers
//	faults.go      the active faults and their undo functions
//	paths.go       the combined effect of the active network faults
//	processes.go   Processes: startup, Missing, Begin, End, Heal, Close
//	process.go     kill, stop, drain, pause, wipe
//	operator.go    operator procedures: replace, remove, recover, rebuild, upgrade
//	copies.go      copy, restore
//	network.go     the network interface, and verification of network faults
//	proxies.go     the network of TCP proxies
//	damage.go      torn_log, flip_bit
//	clock_*.go     clock_jump, late_clock
//	disk.go        disk_full, disk_hang, power_cut
//	diskspace.go   cramped
//	volume_*.go    per-process file systems
//	trace_*.go     strace injection: slow_fsync, and disk_full and disk_hang without volumes
//	netns_*.go     OpenNetns: the namespaces and links
//	switch_linux.go         the packet switch between members: delay, loss, reordering
//	switch_process_linux.go the process that runs the switch, and its control protocol
//	firewall_linux.go       partitions between containers, and around an nsqd's namespace
//	hooks.go       Hooks
//	hooks_nsqd.go  the addresses that a running nsqd reports
//	compose*.go    Compose
//	guardian_*.go  cleanup after this process is killed
//
// Goroutines: those of internal/admin/localcluster, and one that reads strace's output during a
// system call fault. All have exited when Close returns, as has the switch process of
// OpenNetns, which is a re-execution of this program.
package env
