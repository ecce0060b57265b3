//go:build !race && invariants

package simulation

// sample is the default number of seeds.
const sample = 40
