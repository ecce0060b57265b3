// Package simulation tests whole nsqds under random faults. It has only tests, which need the build tag
// "invariants".
//
// A run starts an nsqlookupd and two to four nsqds in a testing/synctest bubble, on a simulated network and
// simulated disks. Publishers and consumers speak the TCP protocol, and an operator uses the client of
// nsqctl. A ledger accounts for each acknowledged body in each channel.
//
//	make simulate
//	make replay SEED=17
//
// A seed determines the configuration and the planned faults. Both targets run it on a patched Go runtime, where
// it usually determines the order of goroutines too. Under a plain go test, that order is random.
// nsqd/DESIGN.md lists the checks.
package simulation
