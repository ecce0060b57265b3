// Package conformance compares nsqraft's programs with upstream NSQ: protocols, HTTP APIs, command
// lines, bad input and the documented deviations.
package conformance

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
