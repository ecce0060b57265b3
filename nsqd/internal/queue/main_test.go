package queue_test

import (
	"testing"

	"go.uber.org/goleak"

	_ "nsqraft/nsqd" // sets testhook.New
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
