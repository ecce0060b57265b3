// Package drill injects faults into a cluster under load, and records the clients' calls.
//
// A Drill is a fault scenario, such as "kill the leader, wait, restart it". Run starts a
// workload and runs the drills in order, waiting for the cluster to recover after each.
// It returns the history, which package history checks and package report presents.
//
// Catalogue lists the drills. Each has a script, which selects targets and injects and undoes
// faults through an injector. After the first error, the injector's methods do nothing, so a script
// needs no error handling. The seed determines the random order of drills and the random targets.
// If a run is interrupted, Run undoes the active faults and returns the history so far.
//
// This package does not decide whether the cluster behaved correctly. The subpackages divide the
// remaining work:
//
//   - env injects faults into processes, network namespaces, containers or a running cluster.
//   - workload runs the clients.
//   - history records the calls, checks the invariants, and holds each drill's time bounds.
//   - report presents the results.
//   - selftest verifies that the checkers detect seeded defects.
//
// A new drill needs an entry in Catalogue, bounds in package history, and its name in
// testdata/drills.md.tmpl, from which TestDocsHaveEveryDrill generates docs/reference/drills.md.
//
// Goroutines: Run starts one for the workload, one for progress output and one that samples the
// CPU load, and waits for them.
package drill
