package health

import (
	"fmt"
	"testing"
	"time"
)

// Consumers give back all that they get, with a delay. Once that is told it is told at every look, until
// they finish something.
func TestFailuresHoldSteady(t *testing.T) {
	for _, tt := range []struct {
		messages int
		delay    time.Duration
		told     time.Duration // at the latest
	}{{20, 5 * time.Second, 15 * time.Second}, {20, 90 * time.Second, 15 * time.Second}, {20, 15 * time.Minute, 15 * time.Second}, {2, 90 * time.Second, 4 * time.Minute}} {
		t.Run(fmt.Sprint(tt.messages, " after ", tt.delay), func(t *testing.T) {
			w := newWorld()
			w.channel("t", "c", []string{"consumers=1", "finished=100"})
			w.look()
			fails := func() bool {
				w.now = w.now.Add(time.Second)
				w.look()
				return len(w.last.Problems) == 1 && w.last.Problems[0].Kind == "consumers-fail"
			}
			w.now = w.now.Add(time.Minute)
			w.look()
			for second := range 3600 {
				at := time.Duration(second) * time.Second
				switch at % (tt.delay + 2*time.Second) {
				case 0:
					w.channel("t", "c", []string{"deferred=0", fmt.Sprint("flying=", tt.messages)})
				case 2 * time.Second:
					w.channel("t", "c", []string{"flying=0", fmt.Sprint("deferred=", tt.messages), fmt.Sprint("requeued=", tt.messages)})
				}
				if !fails() && at > tt.told {
					t.Fatalf("after %v it says %q", at, w.told())
				}
			}
			w.channel("t", "c", []string{"flying=0", "deferred=0", fmt.Sprint("finished=", tt.messages)})
			for range 30 { // hysteresis
				fails()
			}
			if w.told() != "ok" {
				t.Errorf("30 seconds after all messages were finished: %q", w.told())
			}
		})
	}
}
