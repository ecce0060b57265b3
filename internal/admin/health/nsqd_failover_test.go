package health

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestStoppedNSQDIsDegradedWithinItsDelay(t *testing.T) {
	const (
		gone       = "nsqd a never-and-gone\ncluster kept a:4151 b:4151 complete stopped"
		registered = "nsqd a never-in-time"
		stopped    = `"complete":true,"left":true`
	)
	tests := []struct {
		name, state string
		copyFields  string
		delay       time.Duration // --takeover-after-stop
		after       time.Duration // in addition to the 10 s since the last contact
		want        Severity
	}{
		{"just stopped", gone, stopped, 10 * time.Minute, 0, Degraded},
		{"still registered", registered, stopped, 10 * time.Minute, 0, Degraded},
		{"near the end of the delay", gone, stopped, 10 * time.Minute, 9 * time.Minute, Degraded},
		{"about to fail over", gone, stopped, 10 * time.Minute, 9*time.Minute + 52*time.Second, Degraded},
		{"overdue", gone, stopped, 10 * time.Minute, 11 * time.Minute, Down},
		{"without automatic failover", gone, stopped, 0, 0, Down},
		{"with an incomplete copy", gone, `"left":true`, 10 * time.Minute, 0, Down},
		{"with a blocked failover", gone, stopped + `,"problem":"full"`, 10 * time.Minute, 0, Down},
		{"crashed", registered, `"complete":true`, 10 * time.Minute, time.Minute, Down},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			script := fmt.Sprintf(`%s
				nsqd b stores {"id":"A","owner":"a:4151","messages":50,"bytes":9000,"primary_down":true,"takeover_after":%d,"takeover_after_stop":%d,%s}
				after %v`, tt.state, 5*time.Second, tt.delay, tt.copyFields, tt.after)
			w := newDeployment()
			for line := range strings.Lines(script) {
				if err := w.run(strings.Fields(line)); err != nil {
					t.Fatalf("%s: %v", strings.TrimSpace(line), err)
				}
			}

			report := w.problems()
			if len(w.last.Problems) != 1 || w.last.Problems[0].Severity != tt.want {
				t.Fatalf("want one problem of the severity %v, got\n%s", tt.want, report)
			}
			if got := w.last.Problems[0].Command; !strings.Contains(got, "nsqd failover a:4151") {
				t.Errorf("the command is %q, want the failover of a:4151", got)
			}
		})
	}
}

func TestOutlookUsesTheLongerDelayOfARestartedReplica(t *testing.T) {
	w := newDeployment()
	for _, line := range []string{
		"nsqd a never-and-gone",
		"cluster kept a:4151 b:4151 complete 5",
		`nsqd b stores {"id":"A","owner":"a:4151","messages":50,"bytes":9000,"primary_down":true,"takeover_after":600000000000}`,
	} {
		if err := w.run(strings.Fields(line)); err != nil {
			t.Fatalf("%s: %v", line, err)
		}
	}
	if got, want := w.problems(), "Failover begins in 9m50s."; !strings.Contains(got, want) {
		t.Errorf("got\n%s\nwant %q", got, want)
	}
}
