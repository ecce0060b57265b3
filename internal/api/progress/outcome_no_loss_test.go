package progress

import (
	"testing"

	"nsqraft/internal/api/policy"
)

func TestALossLimitOfZeroReportsOneRemovedMessage(t *testing.T) {
	for _, tt := range []struct {
		limit   int
		removed uint64
		want    Trouble
	}{{policy.NoLoss, 0, None}, {policy.NoLoss, 1, HighLoss}, {0, 1, None}, {1, 1, None}} {
		s := State{Consumers: 1}
		s.LossLimit, s.Result = tt.limit, Result{Finished: 10_000, Removed: tt.removed}
		if got, _ := s.Diagnose(); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}
