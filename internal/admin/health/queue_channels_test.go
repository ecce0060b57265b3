package health

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/internal/api/progress"
)

// Consumers requeue every message with a delay. Once the problem is reported, every evaluation
// reports it until they finish a message.
func TestFailingConsumersAreReportedWithoutFlapping(t *testing.T) {
	for _, tt := range []struct {
		messages   int
		delay      time.Duration
		reportedBy time.Duration // deadline for the first report
	}{{20, 5 * time.Second, 15 * time.Second}, {20, 90 * time.Second, 15 * time.Second}, {20, 15 * time.Minute, 15 * time.Second}, {2, 90 * time.Second, 4 * time.Minute}} {
		t.Run(fmt.Sprint(tt.messages, " after ", tt.delay), func(t *testing.T) {
			w := newDeployment()
			w.channel("t", "c", []string{"consumers=1", "finished=100"})
			w.evaluate()
			fails := func() bool {
				w.now = w.now.Add(time.Second)
				w.evaluate()
				return len(w.last.Problems) == 1 && w.last.Problems[0].Kind == KindConsumersFail
			}
			w.now = w.now.Add(time.Minute)
			w.evaluate()
			for second := range 3600 {
				at := time.Duration(second) * time.Second
				switch at % (tt.delay + 2*time.Second) {
				case 0:
					w.channel("t", "c", []string{"deferred=0", fmt.Sprint("flying=", tt.messages)})
				case 2 * time.Second:
					w.channel("t", "c", []string{"flying=0", fmt.Sprint("deferred=", tt.messages), fmt.Sprint("requeued=", tt.messages)})
				}
				if !fails() && at > tt.reportedBy {
					t.Fatalf("after %v: got %q, want consumers-fail", at, w.problems())
				}
			}
			w.channel("t", "c", []string{"flying=0", "deferred=0", fmt.Sprint("finished=", tt.messages)})
			for range 30 { // hysteresis
				fails()
			}
			if w.problems() != "ok" {
				t.Errorf("30 seconds after all messages were finished: got %q, want ok", w.problems())
			}
		})
	}
}

func TestRestartOfTheConsumersDoesNotHideALossOnAnotherNSQD(t *testing.T) {
	for leftFor, want := range map[time.Duration]bool{0: true, restartGrace / 2: false, restartGrace: true} {
		s := survey{worst: diagnosis{trouble: progress.HighLoss}, affected: 1, unattended: []string{"other:4151"}, leftFor: leftFor}
		if got := s.explained(); got != want {
			t.Errorf("%v after the last consumer left, its absence replaces the loss: %v, want %v", leftFor, got, want)
		}
	}
}
