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
// Each active fault has a function that undoes it. End calls the function of one fault, and Heal
// calls all of them. Network faults may overlap: whenever one begins or ends, the combined effect
// on each link is computed again and applied to the proxies, the packet switch of the namespaces,
// or the containers' firewalls.
//
// Goroutines: those of internal/admin/localcluster, and one that reads strace's output during a
// system call fault. All have exited when Close returns, as has the switch process of
// OpenNetns, which is a re-execution of this program.
package env
