// Package ops checks the tools for operators: the advice of nsqctl status, the alerts, the
// dashboard, the commands in the manual and the handling of secrets. Only this package compiles
// Prometheus.
package ops

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
