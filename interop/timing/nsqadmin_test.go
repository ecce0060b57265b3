package timing

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestNSQAdminBesideHungNSQD holds that an nsqd that hangs adds nothing to an answer,
// and takes nothing from a total. Stock waits 5 s, and shows a smaller total.
func TestNSQAdminBesideHungNSQD(t *testing.T) {
	harness.EachScene(t, func(t *testing.T, start func(testing.TB) *harness.AdminScene) {
		s := start(t)
		s.Fill(t)
		ours := s.StartAdmin(t, "ours")
		total := func() (depth, messages float64) {
			var topic struct {
				Messages float64 `json:"message_count"`
				Channels []struct{ Depth float64 }
			}
			if err := harness.Get(ours, "/api/topics/orders", &topic); err != nil {
				t.Fatal(err)
			}
			for _, c := range topic.Channels {
				depth += c.Depth
			}
			return depth, topic.Messages
		}
		harness.Eventually(t, harness.SeenTimeout, "all messages are counted", func() error {
			if _, messages := total(); messages != 6 {
				return fmt.Errorf("%v messages", messages)
			}
			return nil
		})
		depth, messages := total()
		s.B.MustSignal(syscall.SIGSTOP)
		defer s.B.MustSignal(syscall.SIGCONT)
		begun, slowest := time.Now(), time.Duration(0)
		for time.Since(begun) < 4*time.Second {
			for _, target := range []string{"/api/topics/orders", "/api/topics/orders/archive", "/api/nodes/" + s.B.HTTP, "/api/nodes"} {
				asked := time.Now()
				harness.MustSend(t, "GET", ours, target, "")
				slowest = max(slowest, time.Since(asked))
			}
			if d, m := total(); d != depth || m != messages {
				t.Fatalf("totals %v and %v while one hangs, want %v and %v", d, m, depth, messages)
			}
			time.Sleep(50 * time.Millisecond)
		}
		if slowest > 3*time.Second {
			t.Errorf("the slowest answer took %v", slowest)
		}
		if a, err := harness.Request("GET", ours, "/api/topics/orders", ""); err != nil || !strings.Contains(harness.MessageOf(a), "WARNING: nsqd "+s.B.HTTP) {
			t.Errorf("no warning about the one that hangs: %s, %v", a.Body, err)
		}
	})
}
