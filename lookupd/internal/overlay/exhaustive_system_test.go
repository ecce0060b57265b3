//go:build system

package overlay_test

import "testing"

// exhaustiveSeeds is the number of seeds of a test and its exhaustive twin together.
const exhaustiveSeeds = 6

func TestOverlayInvariantsExhaustive(t *testing.T) {
	testOverlayInvariants(t, *overlaySeeds, exhaustiveSeeds)
}

func TestDeletedEphemeralNamesStayDeletedExhaustive(t *testing.T) {
	testDeletedEphemeralNames(t, *overlaySeeds, exhaustiveSeeds)
}

func TestRegistryConvergesToAConnectedNSQDExhaustive(t *testing.T) {
	testRegistryConverges(t, *overlaySeeds, exhaustiveSeeds)
}
