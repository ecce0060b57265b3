// Package host builds programs, runs them as processes and allocates loopback addresses.
// It does not depend on package testing, so the tests and the benchmarks share it.
package host
