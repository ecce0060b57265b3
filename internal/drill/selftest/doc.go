// Package selftest verifies that nsqdrill's checkers detect real violations. It contains
// only tests. They build the daemons with the seeded defects of package defect, run a drill
// against each defect, and require the expected violation. Normal builds must pass the same
// drills and contain no defect code. The leader that ignores broken links violates no invariant,
// and must miss its drill's bound instead.
//
// The drills take minutes, so only make drill-selftest runs them.
package selftest
