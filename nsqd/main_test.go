package nsqd

import (
	"testing"

	"nsqraft/nsqd/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m, NewParts) }
