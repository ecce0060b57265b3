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

// confirmAfter runs command on a terminal, calls meanwhile at its prompt, and confirms. It returns the exit
// code and the terminal's text.
func confirmAfter(t *testing.T, lookupd, command string, meanwhile func()) (int, string) {
	t.Helper()
	keyboard, program := simulateTerminal(t)
	code := make(chan int, 1)
	go func() {
		code <- runInTest(t.Context(), t, append(strings.Fields(command), "--lookupd-http-address="+lookupd), program, new(bytes.Buffer), program, noEnvironment)
		io.WriteString(program, "~")
	}()
	screen := bufio.NewReader(keyboard)
	prompt, err := screen.ReadString('?')
	if err != nil {
		t.Fatalf("no prompt: %v after %q", err, prompt)
	}
	meanwhile()
	io.WriteString(keyboard, "yes\n")
	rest, _ := screen.ReadString('~')
	return <-code, prompt + rest
}

func TestDeadLetterChangesLeaveMessagesThatAppearDuringThePrompt(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"dead-letter delete orders --all", "redrive orders --to=other/c --contains=m"} {
		t.Run(command, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				l, a := startWithOrders(t, "billing")
				a.Publish("orders", "m1")
				a.AwaitChannel("orders", "billing", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
				outputOf(t, l.HTTP, "channel create other c")
				consumer, err := nsqtest.Dial(t)(t.Context(), a.TCP) // makes the redrive ask
				if err != nil {
					t.Fatal(err)
				}
				defer consumer.Close()
				io.WriteString(consumer, "  V2SUB orders billing\n")
				if _, err := consumer.Read(make([]byte, 10)); err != nil {
					t.Fatal(err)
				}
				b := nsqdtest.Start(t, l.TCP)
				code, text := confirmAfter(t, l.HTTP, command, func() {
					postTo(t, a.HTTP+"/topic/pause?topic=orders") // its own queue is changed first
					a.Publish("orders", "m2")
					b.Publish("orders", "m3")
					l.AwaitProducers("orders", 2)
				})
				for _, want := range []string{"Channel orders/billing has 1 consumer", b.HTTP + ": its messages were not counted"} {
					if code != exitPartial || !strings.Contains(text, want) {
						t.Errorf("exit code %d, want %d and %q:\n%s", code, exitPartial, want, text)
					}
				}
				left := outputOf(t, l.HTTP, "dead-letter ls orders")
				if strings.Contains(left, " m1") || !strings.Contains(left, " m2") || !strings.Contains(left, " m3") {
					t.Errorf("want m2 and m3 to remain:\n%s", left)
				}
			})
		})
	}
}

func TestDeadLetterDeletionPlansAgainAfterThePrompt(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for _, tt := range []struct {
			meanwhile, want string
			code            int
		}{
			{"policy set dead --max-attempts=1 --dead-letter-topic=last --yes --timeout=30s", "topic dead holds live messages", exitUsage},
			{"channel create dead c", "have changed since the confirmation", exitFailed},
		} {
			l := lookupdtest.StartCluster(t, 1)[0]
			nsqdtest.Start(t, l.TCP).Publish("dead", "m1")
			l.AwaitProducers("dead", 1)
			code, text := confirmAfter(t, l.HTTP, "dead-letter delete dead --all", func() { outputOf(t, l.HTTP, tt.meanwhile) })
			if code != tt.code || !strings.Contains(text, tt.want) {
				t.Errorf("after %s: exit code %d, want %d and %q:\n%s", tt.meanwhile, code, tt.code, tt.want, text)
			}
		}
	})
}

func TestDeadLetterPromptNamesAnAbsentNSQD(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.StartCluster(t, 1)[0]
		nsqdtest.Start(t, l.TCP).Publish("dead", "m1")
		b := nsqdtest.Start(t, l.TCP)
		b.Publish("dead", "m2")
		l.AwaitProducers("dead", 2)
		b.Close()
		l.AwaitAbsent(b.HTTP)
		code, text := confirmAfter(t, l.HTTP, "dead-letter delete dead --all", func() {})
		prompt, _, _ := strings.Cut(text, "?")
		if want := b.HTTP + " are not counted"; code != exitPartial || !strings.Contains(prompt, want) {
			t.Errorf("exit code %d, want %d and %q before the question:\n%s", code, exitPartial, want, text)
		}
	})
}

func TestDrainReportsTheDeadLettersThatItLeaves(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l := lookupdtest.Start(t)
		n := nsqdtest.Start(t, l.TCP)
		n.Publish("dead", "m1", "m2")
		l.AwaitProducers("dead", 1)
		var out bytes.Buffer
		code := make(chan int, 1)
		go func() {
			code <- runInTest(t.Context(), t, []string{"nsqd", "drain", n.HTTP, "--wait", "--yes", "--lookupd-http-address=" + l.HTTP}, strings.NewReader(""), &out, &out, noEnvironment)
		}()
		l.AwaitProducers("dead", 0)
		n.Close()
		if got, want := <-code, "had 2 messages at its last response; keep its disk"; got != 0 || !strings.Contains(out.String(), want) {
			t.Errorf("exit code %d, want 0 and %q:\n%s", got, want, &out)
		}
	})
}
