// Package host builds programs, runs them as processes, allocates loopback addresses and freezes
// file systems. It does not depend on package testing, so the tests and the benchmarks share it.
package host
