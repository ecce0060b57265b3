//go:build !race && invariants

package simulation

// scriptSeeds is the least number of seeds for a scripted test.
const scriptSeeds = 4
