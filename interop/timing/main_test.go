// Package timing holds the tests that a busy machine would fail: they assert a short time bound,
// or that no election happens. They must not call t.Parallel, and nothing else may run beside them.
// A test whose claim depends on the Raft timeouts passes harness.ProductionTiming.
package timing

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }
