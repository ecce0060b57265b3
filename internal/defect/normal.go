//go:build !seeded_defects

package defect

// Seeded reports whether this build contains the seeded defects.
const Seeded = false

// On returns false. Hooks check Seeded first, so it is never called.
func On(Defect) bool { return false }

// OneIn returns false. Hooks check Seeded first, so it is never called.
func OneIn(uint64, Defect) bool { return false }
