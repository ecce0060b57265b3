package backend

import (
	"context"
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

// Neither an unreachable nor a hung endpoint delays actions or shutdown.
func TestNotifyDoesNotWaitForTheEndpoint(t *testing.T) {
	hung, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	for _, address := range []string{nsqtest.FreeAddress(t), hung.Addr().String()} {
		ctx, stop := context.WithCancel(t.Context())
		b := New(ctx, Config{
			Client: clusterinfo.NewClient(clusterinfo.Options{}), PollInterval: time.Minute, RequestTimeout: time.Hour,
			NotificationEndpoint: "http://" + address, CountNotification: func(string) {}, Log: hclog.NewNullLogger(),
		})
		b.Start()
		r := httptest.NewRequest("POST", "/", nil)
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range 4 * maxNotifications {
				b.notifier.notify(r, "", &Action{Name: "pause_topic"}, nil, time.Now())
			}
			stop()
			b.Close()
		}()
		select {
		case <-done:
		case <-time.After(nsqtest.Timeout):
			t.Fatalf("%s: queueing and shutdown did not end within %v", address, nsqtest.Timeout)
		}
	}
}

// The error is logged, and the path of a webhook is often a secret.
func TestNotificationErrorOmitsTheURLPath(t *testing.T) {
	address := nsqtest.FreeAddress(t)
	err := newNotifier(Config{NotificationEndpoint: "http://" + address + "/hooks/secret"}).send(t.Context(), &notification{})
	if err == nil || strings.Contains(err.Error(), "secret") || !strings.Contains(err.Error(), address) {
		t.Errorf("got %v, want an error with the address and without the path", err)
	}
}
