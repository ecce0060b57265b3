//go:build unix

package main

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// newPipe returns both ends of a pipe. The test's cleanup closes them.
func newPipe(t *testing.T) (r, w *os.File) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		w.Close()
		r.Close()
	})
	return r, w
}

func TestSignalDeclinesAConfirmation(t *testing.T) {
	r, _ := newPipe(t)
	ctx, end := context.WithCancel(t.Context())
	answer := make(chan bool)
	go func() { answer <- saysYes(ctx, r) }()
	end()
	select {
	case yes := <-answer:
		if yes {
			t.Error("a signal confirmed the action")
		}
	case <-time.After(nsqtest.Timeout):
		t.Fatal("the prompt still waits after the signal")
	}
}

// A signal ends pub while it waits for input, and no message has an unknown outcome.
func TestSignalInterruptsPubWhileItReads(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Skipf("no named pipes here: %v", err)
	}
	stdin, _ := newPipe(t)
	tests := []struct {
		name string
		file []string
		want string
	}{
		{"stdin", nil, "published 0 messages to orders in "},
		{"a named pipe without a writer", []string{fifo}, "nsqctl pub: interrupted"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			ctx, end := context.WithCancel(t.Context())
			defer end()
			var stdout, stderr bytes.Buffer
			code := make(chan int)
			go func() {
				args := append([]string{"pub", "orders", "--nsqd-http-address", "127.0.0.1:1"}, tt.file...)
				code <- runInTest(ctx, t, args, stdin, &stdout, &stderr, noEnvironment)
			}()
			end()
			select {
			case got := <-code:
				if got != exitFailed {
					t.Errorf("code %d, want %d", got, exitFailed)
				}
			case <-time.After(nsqtest.Timeout):
				t.Fatal("pub still waits after the signal")
			}
			if text := stderr.String(); !strings.Contains(text, tt.want) || !strings.Contains(text, "interrupted") || strings.Contains(text, "not known") {
				t.Errorf("stderr is %q, want %q and no unknown outcome", text, tt.want)
			}
		})
	}
	if t.Failed() {
		return
	}
	// Release the goroutine that waits, or is about to wait, to open the pipe.
	for deadline := time.Now().Add(nsqtest.Timeout); ; time.Sleep(time.Millisecond) {
		w, err := os.OpenFile(fifo, os.O_WRONLY|syscall.O_NONBLOCK, 0) // fails while there is no reader
		if err == nil {
			w.Close()
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

// A message that was already read when the signal arrived is not sent, so its outcome is known.
func TestInterruptedPubSendsNoFurtherMessage(t *testing.T) {
	ctx, end := context.WithCancel(t.Context())
	end()
	var stderr bytes.Buffer
	code := runInTest(ctx, t, []string{"pub", "orders", "-m", "x", "--nsqd-http-address", "127.0.0.1:1"}, strings.NewReader(""), io.Discard, &stderr, noEnvironment)
	if code != exitFailed || !strings.Contains(stderr.String(), "pub: interrupted\n") {
		t.Errorf("code %d, stderr %q; want 1 and only the interruption", code, stderr.String())
	}
}

// Opening a named pipe without a writer would block.
func TestConfigRequiresARegularFile(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "nsqd.cfg")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Skipf("no named pipes here: %v", err)
	}
	for _, what := range []string{"check", "show"} {
		var stderr bytes.Buffer
		code := runInTest(t.Context(), t, []string{"config", what, fifo}, strings.NewReader(""), io.Discard, &stderr, noEnvironment)
		if code != exitUsage || !strings.Contains(stderr.String(), "nsqd.cfg is not a regular file") {
			t.Errorf("code %d, stderr %q; want a usage error", code, stderr.String())
		}
	}
}
