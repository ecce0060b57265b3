package main

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestActionsRefuseAQueueThatGainedAnNSQDDuringThePrompt(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"topic delete orders", "topic delete --match=ord.*", "channel delete orders billing", "channel empty orders billing"} {
		t.Run(command, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				l, a := startWithOrders(t, "billing")
				a.Publish("orders", "1")
				keyboard, program := simulateTerminal(t)
				code := make(chan int, 1)
				go func() {
					code <- runInTest(t.Context(), t, append(strings.Fields(command), "--lookupd-http-address="+l.HTTP), program, new(bytes.Buffer), program, noEnvironment)
				}()
				if prompt, err := bufio.NewReader(keyboard).ReadString('?'); err != nil {
					t.Fatalf("no prompt: %v after %q", err, prompt)
				}
				b := nsqdtest.Start(t, l.TCP)
				b.Publish("orders", "2")
				postTo(t, b.HTTP+"/channel/create?topic=orders&channel=billing")
				l.AwaitProducers("orders", 2)
				io.WriteString(keyboard, "yes\n")
				if got := <-code; got != exitFailed {
					t.Fatalf("exit code %d, want %d", got, exitFailed)
				}
				l.AwaitProducers("orders", 2)
				a.AwaitChannel("orders", "billing", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
			})
		})
	}
}
