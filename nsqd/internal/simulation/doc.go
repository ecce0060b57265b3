// Package simulation tests whole nsqds under random faults. It has only tests, which need the build tag
// "invariants".
//
// A run starts an nsqlookupd and two to four nsqds in a testing/synctest bubble, on a simulated network and
// simulated disks. Publishers and consumers speak the TCP protocol, and an operator uses the client of
// nsqctl. A ledger accounts for each acknowledged body in each channel.
//
//	make simulate
//	go test -tags invariants ./nsqd/internal/simulation -seed=17 -count=20 -logs
//
// A seed determines the configuration and the planned faults. It does not determine the order in which
// goroutines run, so a failure may need several runs to repeat. nsqd/DESIGN.md lists the checks.
package simulation
