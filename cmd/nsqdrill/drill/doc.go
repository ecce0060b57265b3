// Package drill injects faults into a cluster under load, and records the clients' calls.
//
// A Drill is a fault scenario, such as "kill the leader, wait, restart it". Run starts a
// workload and runs the drills in order, waiting for the cluster to recover after each.
// It returns the history, which package history checks and package report presents.
//
//	drill.go       Options, Run: workload, drills, quiet period, final reads
//	catalogue.go   the drills and their descriptions
//	profile.go     selecting and repeating drills: profiles, seeded random order
//	injector.go    the operations of a script: begin, hold, end, wait for recovery
//	operations.go  drills of operator procedures, slow catch-up and clocks
//	links.go       drills that break some of the links between members
//	copies.go      message replication drills
//	probes.go      drills that measure discovery and delivery beside upstream NSQ
//	stock.go       faults that cannot affect upstream NSQ
//	exits.go       recording unexpected process exits
//	targets.go     reusing the fault targets of another run
//	preflight.go   safety checks for a cluster that is in use
//	health.go      finding the leader and checking cluster health
//	files_*.go     the open file limit, which reconnect-storm depends on
//	overload.go    measuring the machine's CPU load
//	screen.go      progress output
//
//	env/       fault injection into processes, namespaces, containers and running clusters
//	workload/  the clients
//	history/   the recorded history and its checkers
//	report/    verdict, HTML, JSON, JUnit
//	selftest/  tests that the checkers detect seeded defects
//
// Goroutines: Run starts one for the workload, one for progress output and one that samples the
// CPU load, and waits for them.
package drill
