//go:build system

package workload

import (
	"testing"
	"time"
)

func TestRunStopsWithinASecond(t *testing.T) {
	t.Parallel()
	checkRunStops(t, true, time.Second)
}
