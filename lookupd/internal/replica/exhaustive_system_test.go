//go:build system

package replica

import "testing"

func TestHistoriesAreLinearizableExhaustive(t *testing.T) {
	t.Parallel()
	testHistories(t, []namedDrill{drillWithAllFaults(*drillSeeds)})
}

func TestChecksFindDefectsExhaustive(t *testing.T) {
	testChecksFindDefects(t, remainingCases)
}

func TestCatchUpBySnapshotSurvivesFaultsExhaustive(t *testing.T) {
	testCatchUpBySnapshot(t, remainingCases)
}

func TestConnectedMajorityWorksInEveryPatternOfThreeMembersExhaustive(t *testing.T) {
	testPatternsOfThreeMembers(t, remainingCases)
}

func TestConnectedMajorityWorksInRandomPatternsExhaustive(t *testing.T) {
	testRandomPatterns(t, remainingCases)
}

func TestDamagedDiskExhaustive(t *testing.T) {
	testDamagedDisk(t, remainingCases)
}
