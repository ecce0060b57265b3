// Package localcluster runs a complete NSQ cluster as child processes on the loopback
// interface: replicated nsqlookupds, nsqds and nsqadmin. Because they are real processes,
// faults are real too: SIGKILL, SIGSTOP, graceful stops and restarts.
//
// Members reach each other only through a proxy in front of each Raft port. The link between
// any two members can therefore be partitioned, in one or both directions, or slowed down.
// This needs no privileges and works on every platform. A partition is silent, like an
// unplugged cable: no connection is reset, and new connections hang. Clients, nsqds and
// nsqadmin connect directly, unless Config.ClientProxies is set. If the members use TLS, the
// proxy terminates it with a member certificate, because it must read the caller's identity.
//
// New does no I/O. Open starts all processes without waiting, Ready waits for them, and Close
// stops them. On Linux, the children are also killed when their parent exits for any reason.
//
// Goroutines: each running Process has one that waits for its exit. Each proxy has one that
// accepts connections, and three more for each connection. All have exited when Close returns.
package localcluster
