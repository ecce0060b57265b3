package backend

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

const slowNSQD = "nsqd:4151"

// withSlowNSQD runs scenario in simulated time, with a new Backend that polls one nsqd. The nsqd responds
// to /stats after delay.
func withSlowNSQD(t *testing.T, delay time.Duration, scenario func(t *testing.T, b *Backend)) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		listener, err := network.Listen(slowNSQD)
		if err != nil {
			t.Fatal(err)
		}
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/stats" {
				select {
				case <-time.After(delay):
				case <-r.Context().Done():
				}
			}
			w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
			io.WriteString(w, `{"version":"1.3.0","health":"OK","topics":[]}`)
		})}
		go server.Serve(listener)
		defer server.Close()

		dial := func(ctx context.Context, address string) (net.Conn, error) {
			return network.Dial(ctx, "nsqadmin", address)
		}
		ctx, stop := context.WithCancel(t.Context())
		b := New(ctx, Config{
			Client: clusterinfo.NewClient(clusterinfo.Options{Dial: dial}), NSQDs: []string{slowNSQD},
			PollInterval: time.Hour, RequestTimeout: 5 * time.Second, Log: hclog.NewNullLogger(),
		})
		b.Start()
		defer b.Close()
		defer stop()
		scenario(t, b)
	})
}

const (
	shortDelay = 300 * time.Millisecond
	longDelay  = 4 * time.Second
)

func TestFirstViewWaitsTwoSecondsForAnNSQD(t *testing.T) {
	for delay, want := range map[time.Duration]time.Duration{shortDelay: shortDelay, longDelay: 2 * time.Second} {
		withSlowNSQD(t, delay, func(t *testing.T, b *Backend) {
			began := time.Now()
			polled := allPolled(b.FirstView(t.Context()))
			if took := time.Since(began); took != want || polled != (delay == shortDelay) {
				t.Errorf("with a delay of %v: polled = %t after %v, want a View after %v", delay, polled, took, want)
			}
		})
	}
}

func TestRefreshWaitsOneSecondForAnNSQD(t *testing.T) {
	for delay, want := range map[time.Duration]time.Duration{shortDelay: shortDelay, longDelay: time.Second} {
		withSlowNSQD(t, delay, func(t *testing.T, b *Backend) {
			time.Sleep(time.Minute) // for the first poll
			began := time.Now()
			b.Refresh(t.Context(), "")
			if took := time.Since(began); took != want {
				t.Errorf("with a delay of %v: Refresh took %v, want %v", delay, took, want)
			}
		})
	}
}

func TestClientListsWaitOneSecondForAnNSQD(t *testing.T) {
	for delay, want := range map[time.Duration]time.Duration{shortDelay: shortDelay, longDelay: time.Second} {
		withSlowNSQD(t, delay, func(t *testing.T, b *Backend) {
			time.Sleep(time.Minute) // for the first poll
			began := time.Now()
			stats, _ := b.Clients(t.Context(), "", "", slowNSQD)
			answered := stats[slowNSQD] != nil
			if took := time.Since(began); took != want || answered != (delay == shortDelay) {
				t.Errorf("with a delay of %v: answered = %t after %v, want a result after %v", delay, answered, took, want)
			}
		})
	}
}
