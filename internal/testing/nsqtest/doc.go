// Package nsqtest holds the test doubles and helpers that more than one package needs. Only tests
// import it.
//
// Network is an in-memory network whose hosts can be partitioned and killed. It starts no
// goroutine, and its deadlines follow the clock of the goroutine that set them, so it works inside
// a testing/synctest bubble. Tests of real processes use Programs to build the binaries,
// FreeAddress to reserve ports and Authority to issue certificates.
//
// Simulate runs a test with whole daemons in such a bubble, on a simulated loopback interface.
//
// The package imports no daemon, so that the daemons' own tests can use it. Helpers that start a
// daemon are in its subpackages.
package nsqtest
