//go:build race && invariants

package simulation

// scriptSeeds is the least number of seeds for a scripted test. The race detector makes each many times slower.
const scriptSeeds = 2
