package main

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestPubReadsLinesInCommonEncodings(t *testing.T) {
	for input, want := range map[string][]string{
		"one\ntwo\n":           {"one", "two"},
		"\ufeffone\r\n\r\ntwo": {"one", "two"},
		"\xff\xfeo\x00n\x00e\x00\n\x00t\x00w\x00o\x00": {"one", "two"},
	} {
		var got []string
		err := readMessages(strings.NewReader(input), false, func(body []byte) error {
			got = append(got, string(body))
			return nil
		})
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", input, got, err, want)
		}
		got = nil
		readMessages(strings.NewReader(input), true, func(body []byte) error { got = append(got, string(body)); return nil })
		if !slices.Equal(got, []string{input}) {
			t.Errorf("%q as one message: got %q, want it unchanged", input, got)
		}
	}
}

// One nsqd is full and the other is down. pub waits until there is space, or until it is interrupted.
func TestPubWaitsForAFullQueue(t *testing.T) {
	n := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 1})
	// The channel must hold the first message. A publish can overtake a backlog that the topic is moving to a new channel.
	n.Post("/topic/create?topic=t", "")
	n.Post("/channel/create?topic=t&channel=c", "")
	n.Publish("t", "first")
	start := func(message string) *commandtest.Command {
		c := commandtest.Start(t, func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
			return run(ctx, args, stdin, stdout, stderr, noEnvironment)
		}, "pub", "t", "-m", message, "--nsqd-http-address="+n.HTTP, "--nsqd-http-address="+nsqtest.FreeAddress(t))
		c.Stderr.Await(t, "waiting for space for message 1: returned 429 QUEUE_FULL; see nsqctl policy show t")
		return c
	}
	interrupted := start("interrupted")
	if code := interrupted.Stop(); code != exitFailed {
		t.Errorf("exit code %d after a signal, want %d", code, exitFailed)
	}
	interrupted.Stderr.Await(t, "published 0 messages")
	waiting := start("second")
	if got := n.Take("t", "c", 2); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("received %q, want first and second", got)
	}
	waiting.Stderr.Await(t, "published 1 message")
}
