package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/cmd/internal/load"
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
		collect := func(lines []load.Record) error {
			for _, line := range lines {
				got = append(got, string(line.Body))
			}
			return nil
		}
		err := readMessages(t.Context(), strings.NewReader(input), false, collect)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%q: got %q, %v; want %q", input, got, err, want)
		}
		got = nil
		readMessages(t.Context(), strings.NewReader(input), true, collect)
		if !slices.Equal(got, []string{input}) {
			t.Errorf("%q as one message: got %q, want it unchanged", input, got)
		}
	}
}

// One nsqd is full and the other is down. pub waits until there is space, or until it is interrupted.
func TestPubWaitsForAFullQueue(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		n := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 1})
		// The channel must hold the first message. A publish can overtake a backlog that the topic is moving to a new channel.
		n.Post("/topic/create?topic=t", "")
		n.Post("/channel/create?topic=t&channel=c", "")
		n.Publish("t", "first")
		start := func(message string) *commandtest.Command {
			c := commandtest.Start(t, func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
				return runInTest(ctx, t, args, stdin, stdout, stderr, noEnvironment)
			}, "pub", "t", "-m", message, "--nsqd-http-address="+n.HTTP, "--nsqd-http-address="+nsqtest.FreeAddress(t))
			c.Stderr.Await(t, "waiting for space for message 1: returned 429 QUEUE_FULL: .*queue is full.*; see nsqctl policy show t")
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
	})
}

// startPub runs "nsqctl pub t" with the given input.
func startPub(t *testing.T, stdin io.Reader, args ...string) *commandtest.Command {
	nsqctl := func(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
		return runInTest(ctx, t, args, stdin, stdout, stderr, noEnvironment)
	}
	return commandtest.StartWith(t, nsqctl, stdin, nil, append([]string{"pub", "t"}, args...)...)
}

// withChannel creates the channel t/c on n, and returns n.
func withChannel(n *nsqdtest.NSQD) *nsqdtest.NSQD {
	n.Post("/topic/create?topic=t", "")
	n.Post("/channel/create?topic=t&channel=c", "")
	return n
}

// numberedLines returns the lines "1" to "n", and an input that contains them.
func numberedLines(n int) ([]string, io.Reader) {
	lines := make([]string, n)
	for i := range lines {
		lines[i] = fmt.Sprint(i + 1)
	}
	return lines, strings.NewReader(strings.Join(lines, "\n") + "\n")
}

// interceptPublishes starts a proxy for n, and returns the flag that selects it. The proxy calls intercept
// for each publish, with its number from 1 and a function that forwards it.
func interceptPublishes(t *testing.T, n *nsqdtest.NSQD, intercept func(number int64, w http.ResponseWriter, forward func(http.ResponseWriter))) string {
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.HTTP})
	proxy.Transport = nsqtest.HTTPClient(t).Transport
	var publishes atomic.Int64
	server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			proxy.ServeHTTP(w, r)
			return
		}
		intercept(publishes.Add(1), w, func(w http.ResponseWriter) { proxy.ServeHTTP(w, r) })
	}))
	return "--nsqd-http-address=" + server.Listener.Addr().String()
}

func TestPubSendsAvailableLinesTogether(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		flag            string
		depth, deferred int64
	}{
		{"--count=1", 3000, 0},
		{"--count=2", 6000, 0},
		{"--defer=1h", 0, 3000},
	} {
		t.Run(tt.flag, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				n := withChannel(nsqdtest.Start(t))
				var requests atomic.Int64
				address := interceptPublishes(t, n, func(_ int64, w http.ResponseWriter, forward func(http.ResponseWriter)) {
					requests.Add(1)
					forward(w)
				})
				_, input := numberedLines(3000)
				if code := startPub(t, input, address, tt.flag).Wait(); code != exitOK || requests.Load() > 10 {
					t.Errorf("exit code %d after %d requests, want 0 after at most 10", code, requests.Load())
				}
				n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == tt.depth && c.Deferred == tt.deferred })
			})
		})
	}
}

func TestPubHoldsNoLineBackForASlowPipe(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		n := withChannel(nsqdtest.Start(t))
		r, w := io.Pipe()
		defer w.Close()
		startPub(t, r, "--nsqd-http-address="+n.HTTP)
		fmt.Fprint(w, "a\nb\nunfinished")
		n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth == 2 })
	})
}

func TestPubSpreadsLinesEvenlyAndInOrder(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		var nsqds []*nsqdtest.NSQD
		var flags []string
		for i := range 3 {
			nsqds = append(nsqds, withChannel(nsqdtest.Start(t)))
			flags = append(flags, "--nsqd-http-address="+nsqds[i].HTTP)
		}
		lines, input := numberedLines(10)
		if code := startPub(t, input, flags...).Wait(); code != exitOK {
			t.Fatalf("exit code %d, want 0", code)
		}
		for i, want := range [][]string{lines[:4], lines[4:7], lines[7:]} {
			if got := nsqds[i].Take("t", "c", len(want)); !slices.Equal(got, want) {
				t.Errorf("nsqd %d received %q, want %q", i, got, want)
			}
		}
	})
}

func TestPubLoadsAQueueThatIsSmallerThanABatch(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		n := withChannel(nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 7}))
		lines, input := numberedLines(100)
		c := startPub(t, input, "--nsqd-http-address="+n.HTTP)
		c.Stderr.Await(t, "waiting for space for message 8:")
		if got := n.Take("t", "c", len(lines)); !slices.Equal(got, lines) || c.Wait() != exitOK {
			t.Errorf("received %q, want every line in order, and exit code 0", got)
		}
		n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Messages == 100 })
	})
}

func TestPubReportsTheAcknowledgedLines(t *testing.T) {
	t.Parallel()
	loseResponse := func(_ http.ResponseWriter, forward func(http.ResponseWriter)) {
		forward(httptest.NewRecorder())
		panic(http.ErrAbortHandler)
	}
	respond := func(status int) func(http.ResponseWriter, func(http.ResponseWriter)) {
		return func(w http.ResponseWriter, _ func(http.ResponseWriter)) { w.WriteHeader(status) }
	}
	const uncertain = "lines 1 to 1000 were acknowledged; lines 1001 to 2000 may have been published; no later line was published\n"
	for _, tt := range []struct {
		name, count string
		second      func(w http.ResponseWriter, forward func(http.ResponseWriter)) // handles the second batch
		stored      int64
		want        string
	}{
		{"lost response", "1", loseResponse, 2000, uncertain + ".*not known whether nsqd published messages 1001 to 2000"},
		{"failed write", "1", respond(http.StatusServiceUnavailable), 1000, uncertain},
		{"denied", "1", respond(http.StatusBadRequest), 1000, "lines 1 to 1000 were acknowledged; no later line was published\n"},
		{"within a repeated line", "3", respond(http.StatusBadRequest), 1000, "lines 1 to 333 were acknowledged; .* 1 of the 3 messages for line 334 "},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				n := withChannel(nsqdtest.Start(t))
				address := interceptPublishes(t, n, func(number int64, w http.ResponseWriter, forward func(http.ResponseWriter)) {
					if number == 2 {
						tt.second(w, forward)
					} else {
						forward(w)
					}
				})
				input := strings.NewReader(strings.Repeat("x\n", 2040)) // three batches that arrive with the first read
				c := startPub(t, input, address, "--count="+tt.count)
				if code := c.Wait(); code != exitFailed {
					t.Errorf("exit code %d, want %d", code, exitFailed)
				}
				c.Stderr.Await(t, tt.want)
				n.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Messages == tt.stored })
			})
		})
	}
}

func TestPubRateDoesNotMakeUpForLateInput(t *testing.T) {
	nsqtest.Simulate(t, func(t *testing.T) {
		nsqd := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "OK") }))
		client := newTestClient(t)
		b := newPublisher(client, new(pubProgress), &pubOptions{topic: "t", rate: 2, count: 11}, []string{nsqd.Listener.Addr().String()})
		time.Sleep(time.Minute)

		start := time.Now()
		err := b.send(t.Context(), []load.Record{{Number: 1, Body: []byte("m")}})
		if took := time.Since(start); err != nil || took != 5*time.Second {
			t.Errorf("11 messages at 2 per second took %v (%v), want 5s", took, err)
		}
	})
}

func TestPubProgressSharesATerminalWithNotes(t *testing.T) {
	for visible, want := range map[bool]string{
		true: eraseLine + "publishing: 1,000 messages, 4,000 per second" + eraseLine + "note\n" +
			eraseLine + "publishing: 1,000 messages, 2,000 per second" + eraseLine,
		false: "note\n",
	} {
		synctest.Test(t, func(t *testing.T) {
			var stderr strings.Builder
			p := startProgress(&console{stderr: &stderr}, visible)
			p.sent.Store(1000)
			time.Sleep(redrawInterval + 1)
			p.note("note")
			time.Sleep(redrawInterval)
			p.stop()
			if stderr.String() != want {
				t.Errorf("visible %v: wrote %q, want %q", visible, stderr.String(), want)
			}
		})
	}
}

func TestPubWarnsWhenAFailedBatchGoesToAnotherNSQD(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		n := withChannel(nsqdtest.Start(t))
		failing := interceptPublishes(t, n, func(_ int64, w http.ResponseWriter, _ func(http.ResponseWriter)) {
			w.WriteHeader(http.StatusServiceUnavailable)
		})
		lines, input := numberedLines(10)
		c := startPub(t, input, failing, "--nsqd-http-address="+n.HTTP)
		if code := c.Wait(); code != exitOK {
			t.Fatalf("exit code %d, want 0", code)
		}
		c.Stderr.Await(t, "^messages 1 to 5: .*503.* may be delivered twice\npublished 10 messages")
		if got := n.Take("t", "c", len(lines)); !slices.Equal(got, lines) {
			t.Errorf("received %q, want %q", got, lines)
		}
	})
}

func TestSignalLetsPubFinishTheCurrentBatch(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		n := withChannel(nsqdtest.Start(t))
		ctx, interrupt := context.WithCancel(t.Context())
		defer interrupt()
		address := interceptPublishes(t, n, func(_ int64, w http.ResponseWriter, forward func(http.ResponseWriter)) {
			interrupt()
			forward(w)
		})
		_, input := numberedLines(3000)
		var stderr strings.Builder
		code := runInTest(ctx, t, []string{"pub", "t", address}, input, io.Discard, &stderr, noEnvironment)
		const want = "lines 1 to 1000 were acknowledged; no later line was published\nnsqctl pub: interrupted\n"
		if code != exitFailed || !strings.HasSuffix(stderr.String(), want) {
			t.Errorf("exit code %d, stderr %q; want %d and %q", code, stderr.String(), exitFailed, want)
		}
	})
}
