//go:build unix

package main

import (
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/daemon"
	"nsqraft/internal/server/lookupdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

// A trigger captures a program's output, and calls do once the output contains text.
type trigger struct {
	text string
	do   func()

	mu   sync.Mutex
	buf  nsqtest.Output
	done bool
}

func (t *trigger) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.buf.Write(p)
	if !t.done && strings.Contains(t.buf.String(), t.text) {
		t.done = true
		t.do()
	}
	return len(p), nil
}

// A signal during startup causes a graceful shutdown, so that clients that have already connected
// are not dropped abruptly.
func TestSignalDuringStartupShutsDownGracefully(t *testing.T) {
	for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
		t.Run(sig.String(), func(t *testing.T) {
			out := &trigger{text: "raft: initial configuration", do: func() {
				if err := syscall.Kill(syscall.Getpid(), sig); err != nil {
					t.Error(err)
				}
			}}
			args := []string{"--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--broadcast-address=127.0.0.1", "--log-level=debug"}
			tolerant := program
			tolerant.New = func(o daemon.Options, log hclog.Logger) daemon.Server {
				return lookupd.NewInEnv(&o.(*options).Options, log, lookupdenv.Env{MinTimeout: nsqtest.Timeout})
			}
			code := make(chan int, 1)
			go func() { code <- tolerant.Run(args, noEnv, out, out) }()
			select {
			case got := <-code:
				if got != 0 {
					t.Errorf("exit code %d, want 0:\n%s", got, &out.buf)
				}
				out.buf.Await(t, "TCP: closing") // Run waits only briefly for its last log lines
			case <-time.After(nsqtest.Timeout):
				t.Fatalf("nsqlookupd did not exit within %v", nsqtest.Timeout)
			}
		})
	}
}
