package main

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func TestPolicySetAsksATerminalBeforeItRemovesASetting(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		outputOf(t, l.HTTP, "policy set orders --max-attempts=3 --dead-letter-topic=dead --timeout=30s")
		keyboard, program := simulateTerminal(t)
		code := make(chan int, 1)
		go func() {
			args := []string{"policy", "set", "orders", "--max-depth=10", "--timeout=30s", "--lookupd-http-address=" + l.HTTP}
			code <- runInTest(t.Context(), t, args, program, new(bytes.Buffer), program, noEnvironment)
		}()
		if prompt, err := bufio.NewReader(keyboard).ReadString('?'); err != nil || !strings.Contains(prompt, "removes --max-attempts=3") {
			t.Errorf("the prompt is %q, %v; want it to name the removed setting", prompt, err)
		}
		io.WriteString(keyboard, "no\n")
		if got := <-code; got != exitFailed {
			t.Errorf("exit code %d, want %d", got, exitFailed)
		}
		if got := outputOf(t, l.HTTP, "policy ls"); !strings.Contains(got, "--max-attempts=3") {
			t.Errorf("the policy has changed:\n%s", got)
		}
	})
}
