package copies

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/go-hclog"
)

func TestSenderReportsAnNSQDWithoutKEEP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		older := func(context.Context, string) (net.Conn, error) {
			near, far := net.Pipe()
			go io.Copy(io.Discard, far)
			go io.WriteString(far, "\x00\x00\x00\x06\x00\x00\x00\x00{}"+"\x00\x00\x00\x22\x00\x00\x00\x01E_INVALID invalid command KEEP")
			return near, nil
		}
		s := NewSender(SenderOptions{
			ID: "A", Name: func() string { return "a:4151" }, Dial: older, Log: hclog.NewNullLogger(),
			Keepers: func(context.Context) ([]Address, error) { return []Address{{TCP: "b:4150"}}, nil },
			All:     func(uint64, func(Batch) error) error { return nil },
			Queues:  func() []string { return nil },
		})
		ctx, cancel := context.WithTimeout(t.Context(), lookAgain/2)
		defer cancel()
		s.Run(ctx, "")
		if got := s.Problem(); !strings.Contains(got, "b:4150: that nsqd runs a version that does not support replication") {
			t.Errorf("the problem is %q, want an unsupported version", got)
		}
	})
}
