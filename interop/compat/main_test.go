// Package compat checks the promises to users of released versions: stored data, interfaces,
// upgrades and downgrades. It also generates and checks docs/reference.
package compat

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
