package timing

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestHungNSQDDoesNotDelayNSQAdminOrChangeItsTotals stops one of two nsqds with SIGSTOP. Upstream
// nsqadmin would wait 5 s and show smaller totals.
func TestHungNSQDDoesNotDelayNSQAdminOrChangeItsTotals(t *testing.T) {
	harness.EachAdminFixture(t, func(t *testing.T, start func(testing.TB) *harness.AdminFixture) {
		s := start(t)
		s.Fill(t)
		admin := s.StartAdmin(t, "ours")
		total := func() (depth, messages float64) {
			var topic struct {
				Messages float64 `json:"message_count"`
				Channels []struct{ Depth float64 }
			}
			if err := harness.Get(admin, "/api/topics/orders", &topic); err != nil {
				t.Fatal(err)
			}
			for _, c := range topic.Channels {
				depth += c.Depth
			}
			return depth, topic.Messages
		}
		harness.Eventually(t, harness.PropagationTimeout, "all messages are counted", func() error {
			if _, messages := total(); messages != 6 {
				return fmt.Errorf("%v messages, want 6", messages)
			}
			return nil
		})
		depth, messages := total()
		s.B.Halt()
		defer s.B.MustSignal(syscall.SIGCONT)
		begun, slowest := time.Now(), time.Duration(0)
		for time.Since(begun) < 4*time.Second {
			for _, target := range []string{"/api/topics/orders", "/api/topics/orders/archive", "/api/nodes/" + s.B.HTTP, "/api/nodes"} {
				asked := time.Now()
				harness.MustSend(t, "GET", admin, target, "")
				slowest = max(slowest, time.Since(asked))
			}
			if d, m := total(); d != depth || m != messages {
				t.Fatalf("the totals are %v and %v while an nsqd hangs, want %v and %v", d, m, depth, messages)
			}
			time.Sleep(50 * time.Millisecond)
		}
		if slowest > 3*time.Second {
			t.Errorf("the slowest response took %v, want at most 3s", slowest)
		}
		if a, err := harness.Request("GET", admin, "/api/topics/orders", ""); err != nil || !strings.Contains(harness.MessageOf(a), "WARNING: nsqd "+s.B.HTTP) {
			t.Errorf("the response has no warning about the hung nsqd: %s, %v", a.Body, err)
		}
	})
}
