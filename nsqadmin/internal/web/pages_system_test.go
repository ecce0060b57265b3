//go:build system

package web

import "testing"

func TestEveryPageIsWellFormedInEveryClusterStateExhaustive(t *testing.T) {
	checkVisits(t, func(v pageVisit) bool { return !v.sampled() })
}
