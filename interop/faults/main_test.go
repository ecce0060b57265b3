// Package faults checks that no acknowledged data is lost when processes are killed, links are cut,
// disks fill up or lose power, and members are started with the wrong data.
package faults

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
