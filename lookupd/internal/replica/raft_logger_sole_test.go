package replica

import (
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

func TestSoleMemberLoggerHidesOnlyRoutineMessages(t *testing.T) {
	var out strings.Builder
	alone := true
	log := &soleMemberLogger{newRateLimitedLogger(hclog.New(&hclog.LoggerOptions{Output: &out, DisableTime: true})), func() bool { return alone }}
	log.Info("entering leader state")
	log.Warn(electionWarning)
	log.Warn("failed to get previous log")
	log.Error("failed to commit logs")
	alone = false
	log.Info("entering leader state")
	log.Warn(electionWarning)
	want := "[WARN]  failed to get previous log\n[ERROR] failed to commit logs\n[INFO]  entering leader state\n[WARN]  " + electionWarning + "\n"
	if out.String() != want {
		t.Errorf("the log is\n%swant\n%s", &out, want)
	}
}
