package queue_test

import (
	"testing"

	"nsqraft/nsqd"
	"nsqraft/nsqd/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m, nsqd.NewParts) }
