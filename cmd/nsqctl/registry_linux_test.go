package main

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestDeleteRefusesANameThatBecameActiveDuringThePrompt(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		command   string
		activated bool
		want      int
	}{
		{"topic delete --inactive", true, exitFailed},
		{"channel delete --inactive", true, exitFailed},
		{"topic delete orders", true, exitFailed},
		{"topic delete --inactive", false, exitOK},
	} {
		t.Run(tt.command, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				l := lookupdtest.Start(t)
				n := nsqdtest.Start(t, l.TCP)
				postTo(t, l.HTTP+"/channel/create?topic=orders&channel=billing")
				if strings.HasPrefix(tt.command, "channel") { // --inactive selects only channels of active topics
					postTo(t, n.HTTP+"/topic/create?topic=orders")
					postTo(t, n.HTTP+"/channel/create?topic=orders&channel=billing")
					l.AwaitProducers("orders", 1)
					postTo(t, n.HTTP+"/channel/delete?topic=orders&channel=billing")
					awaitOutput(t, l.HTTP, "channel ls -o csv", "orders,billing,inactive")
				}
				keyboard, program := simulateTerminal(t)
				code := make(chan int, 1)
				go func() {
					code <- runInTest(t.Context(), t, append(strings.Fields(tt.command), "--lookupd-http-address="+l.HTTP), program, new(bytes.Buffer), program, noEnvironment)
				}()
				if prompt, err := bufio.NewReader(keyboard).ReadString('?'); err != nil {
					t.Fatalf("no prompt: %v after %q", err, prompt)
				}
				if tt.activated {
					postTo(t, n.HTTP+"/topic/create?topic=orders")
					postTo(t, n.HTTP+"/channel/create?topic=orders&channel=billing")
					l.AwaitProducers("orders", 1)
				}
				io.WriteString(keyboard, "yes\n")
				if got := <-code; got != tt.want {
					t.Errorf("exit code %d, want %d", got, tt.want)
				}
				if listed := strings.Contains(outputOf(t, l.HTTP, "channel ls"), "billing"); listed != tt.activated {
					t.Errorf("the channel is listed: %t, want %t", listed, tt.activated)
				}
			})
		})
	}
}
