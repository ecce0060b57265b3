//go:build race && invariants

package simulation

// sample is the default number of seeds. The race detector makes each many times slower.
const sample = 10
