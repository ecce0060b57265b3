package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/cli/command"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// runWithPingTimeout returns the command with the given ping timeout. Its other timeouts do not expire on
// a slow machine.
func runWithPingTimeout(ping time.Duration) command.Run {
	limits := timeouts{ping: ping, stop: nsqtest.Timeout, lookup: nsqtest.Timeout}
	return commandtest.With(limits.run, commandtest.ClientTimeouts("--producer-opt"))
}

var runWithLongTimeouts = runWithPingTimeout(nsqtest.Timeout)

func TestInvalidFlags(t *testing.T) {
	commandtest.Refuse(t, run, []commandtest.WrongFlags{
		{"--no-such-flag", 2, "not defined: -no-such-flag"},
		{"--rate=fast", 2, "fast"},
		{"--nsqd-tcp-address=a:1", 1, "--topic required"},
		{"--topic=a(b) --nsqd-tcp-address=a:1", 1, "--topic is invalid"},
		{"--topic=t", 1, "--nsqd-tcp-address or --lookupd-http-address required"},
		{"--topic=t --nsqd-tcp-address=a:1 --lookupd-http-address=b:1", 1, "not both"},
		{"--topic=t --nsqd-tcp-address=a", 1, `--nsqd-tcp-address: "a" must be host:port`},
		{"--topic=t --lookupd-http-address=ftp://a:1", 1, "--lookupd-http-address: "},
		{"--topic=t --nsqd-tcp-address=a:1 --delimiter=", 1, "--delimiter must be a single byte"},
		{"--topic=t --nsqd-tcp-address=a:1 --delimiter=ab", 1, "--delimiter must be a single byte"},
		{"--topic=t --nsqd-tcp-address=127.0.0.1:1 --rate=-1", 0, "WARNING: --rate=-1"},
		{"--topic=t --nsqd-tcp-address=a:1 --producer-opt=read_timeout,1s", 1, "--producer-opt: "},
	})
}

// sink creates the channel "sink", which collects the messages of topic t of n.
func sink(n *nsqdtest.NSQD) {
	n.Post("/topic/create?topic=t", "")
	n.Post("/channel/create?topic=t&channel=sink", "")
}

// received waits until the channel "sink" has the given number of messages, and returns them in
// order.
func received(t *testing.T, n *nsqdtest.NSQD, messages int64) []string {
	t.Helper()
	n.AwaitChannel("t", "sink", func(c nsqdtest.Channel) bool { return c.Depth >= messages })
	return n.Take("t", "sink", int(messages))
}

func TestRecordsArePublishedToEveryNSQD(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		input, delimiter string
		want             []string
	}{
		{"", "\n", nil},
		{"a\nb\n", "\n", []string{"a", "b"}},
		{"a\nunterminated", "\n", []string{"a", "unterminated"}},
		{"\n\na\r\n\n", "\n", []string{"a\r"}},
		{"\ufeffa\nb", "\n", []string{"a", "b"}},
		{"\xff\xfea\x00\n\x00b\x00", "\n", []string{"a", "b"}},
		{"a,b\n,c", ",", []string{"a", "b\n", "c"}},
		{"one,two,three\n", ",", []string{"one", "two", "three"}},
		{"a,\n", ",", []string{"a"}},
		{"a\x00b", "\x00", []string{"a", "b"}},
		{strings.Repeat("x", 1<<20) + "\ny", "\n", []string{strings.Repeat("x", 1<<20), "y"}},
	} {
		a, b := nsqdtest.Start(t), nsqdtest.Start(t)
		sink(a)
		sink(b)
		c := commandtest.StartWith(t, runWithLongTimeouts, strings.NewReader(tt.input), nil,
			"--topic=t", "--delimiter="+tt.delimiter, "--nsqd-tcp-address="+a.TCP, "--nsqd-tcp-address="+b.TCP, "--nsqd-tcp-address="+a.TCP)
		if code := c.Wait(); code != 0 || c.Stdout.String() != "" {
			t.Errorf("%.20q: exit code %d, stdout %q; want 0 and no output", tt.input, code, c.Stdout.String())
		}
		for _, n := range []*nsqdtest.NSQD{a, b} {
			if got := received(t, n, int64(len(tt.want))); !slices.Equal(got, tt.want) {
				t.Errorf("%.20q: published %.50q, want %.50q", tt.input, got, tt.want)
			}
			if c, _ := n.Channel("t", "sink"); c.Messages != int64(len(tt.want)) {
				t.Errorf("%.20q: published %d messages, want %d", tt.input, c.Messages, len(tt.want))
			}
		}
	}
}

func TestErrorsNameTheRecord(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	sink(n)
	dead := nsqtest.FreeAddress(t)
	for _, tt := range []struct {
		name, addr string
		stdin      io.Reader
		want       string
	}{
		{"connection refused", dead, strings.NewReader("a"), "ERROR: record 1: publish to " + dead + ": dial tcp"},
		{"too big for nsqd", n.TCP, strings.NewReader("\na\n" + strings.Repeat("x", 1<<20+1)), "ERROR: record 3: publish to " + n.TCP + ": E_BAD_MESSAGE PUB message too big 1048577 > 1048576 bytes .nsqd's --max-msg-size"},
		{"no delimiter", n.TCP, io.MultiReader(strings.NewReader("a\n"), endless{}), `ERROR: record 2 of the input is longer than 128 MiB; check that the delimiter "\\n" is correct`},
		{"read error", n.TCP, io.MultiReader(strings.NewReader("a\n"), broken{}), "ERROR: read record 2: input/output error"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := commandtest.StartWith(t, runWithLongTimeouts, tt.stdin, nil, "--topic=t", "--nsqd-tcp-address="+tt.addr)
			if code := c.Wait(); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
			c.Stderr.Await(t, tt.want)
		})
	}
}

// endless is an infinite input without a delimiter.
type endless struct{}

func (endless) Read(p []byte) (int, error) { clear(p); return len(p), nil }

type broken struct{}

func (broken) Read([]byte) (int, error) { return 0, fmt.Errorf("input/output error") }

func TestSignalStopsWhileWaitingForInput(t *testing.T) {
	t.Parallel()
	n := nsqdtest.Start(t)
	sink(n)
	r, w := io.Pipe()
	defer w.Close()
	c := commandtest.StartWith(t, runWithLongTimeouts, r, nil, "--topic=t", "--nsqd-tcp-address="+n.TCP)
	fmt.Fprint(w, "a\nb\nunfinished")
	n.AwaitChannel("t", "sink", func(c nsqdtest.Channel) bool { return c.Depth == 2 })
	if code := c.Stop(); code != 0 {
		t.Errorf("exit code %d after a signal, want 0", code)
	}
}

// to_nsq prefers an nsqd that has the topic, and switches to another when that nsqd fails. One
// unreachable nsqlookupd is tolerated.
func TestDiscoversAnNSQDAndFailsOver(t *testing.T) {
	t.Parallel()
	lookupd := lookupdtest.Start(t)
	nsqds := []*nsqdtest.NSQD{nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t, lookupd.TCP)}
	for _, n := range nsqds {
		n.Post("/topic/create?topic=other", "")
	}
	lookupd.AwaitProducers("other", 3)
	sink(nsqds[1])
	lookupd.AwaitProducers("t", 1)

	r, w := io.Pipe()
	c := commandtest.StartWith(t, runWithLongTimeouts, r, nil, "--topic=t", "--lookupd-http-address="+nsqtest.FreeAddress(t), "--lookupd-http-address="+lookupd.HTTP)
	fmt.Fprint(w, "1\n2\n")
	if got, want := received(t, nsqds[1], 2), []string{"1", "2"}; !slices.Equal(got, want) {
		t.Errorf("published %q, want %q", got, want)
	}
	c.Stderr.Await(t, "WARNING: nsqlookupd: 1 of 2 requests failed")
	nsqds[1].Close()
	fmt.Fprint(w, "3\n")
	if addr := c.Stderr.Await(t, `(?s)publishing to nsqd .*publishing to nsqd (\S+)\n`); addr != nsqds[0].TCP && addr != nsqds[2].TCP {
		t.Errorf("failed over to %s, want %s or %s", addr, nsqds[0].TCP, nsqds[2].TCP)
	}
	w.Close()
	if code := c.Wait(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
	lookupd.AwaitProducers("t", 1)
}

func TestFailsIfNoDiscoveredNSQDAcceptsTheRecord(t *testing.T) {
	t.Parallel()
	lookupd := lookupdtest.Start(t)
	n := nsqdtest.Start(t, lookupd.TCP)
	sink(n)
	lookupd.AwaitProducers("t", 1)
	hung := hungNSQD(t)
	for _, tt := range []struct{ name, lookupd, input, want string }{
		{"no nsqlookupd", nsqtest.FreeAddress(t), "a", "ERROR: record 1: find an nsqd: "},
		{"refused", lookupd.HTTP, strings.Repeat("x", 2<<20), "ERROR: record 1: publish to " + n.TCP + ": E_BAD_MESSAGE"},
		{"hung", hung, "a", "(?s)ERROR: nsqd 127.0.0.1:.*: no response after 2s\n.*ERROR: record 1: none of the 1 registered nsqds is reachable and accepts the message\n"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ping := nsqtest.Timeout
			if tt.lookupd == hung {
				ping = defaultTimeouts.ping
			}
			c := commandtest.StartWith(t, runWithPingTimeout(ping), strings.NewReader(tt.input), nil, "--topic=t", "--lookupd-http-address="+tt.lookupd)
			if code := c.Wait(); code != 1 {
				t.Errorf("exit code %d, want 1", code)
			}
			c.Stderr.Await(t, tt.want)
		})
	}
}

func TestSecretIsSentToLookupdOnlyIfEnabled(t *testing.T) {
	t.Parallel()
	for enabled, want := range map[string]string{"true": "Bearer s3cret", "false": ""} {
		sent := make(chan string, 1)
		lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			select {
			case sent <- r.Header.Get("Authorization"):
			default:
			}
			http.Error(w, "", http.StatusForbidden)
		}))
		t.Cleanup(lookupd.Close)
		// go-nsq names the option for the opposite of its meaning.
		commandtest.StartWith(t, runWithLongTimeouts, strings.NewReader("a"), nil, "--topic=t", "--lookupd-http-address="+lookupd.Listener.Addr().String(),
			"--producer-opt=auth_secret,s3cret", "--producer-opt=skip_lookupd_authorization,"+enabled).Wait()
		if got := <-sent; got != want {
			t.Errorf("lookupd authorization %s: sent %q, want %q", enabled, got, want)
		}
	}
}

// hungNSQD returns the address of an nsqlookupd that lists one nsqd. That nsqd accepts connections
// and never responds.
func hungNSQD(t *testing.T) string {
	t.Helper()
	nsqd, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { nsqd.Close() })
	lookupd, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	producers := map[string]any{"producers": []any{map[string]any{
		"broadcast_address": "127.0.0.1", "hostname": "h", "tcp_port": nsqd.Addr().(*net.TCPAddr).Port, "http_port": 1, "version": "1.3.0",
	}}}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		json.NewEncoder(w).Encode(producers)
	})}
	go server.Serve(lookupd)
	t.Cleanup(func() { server.Close() })
	return lookupd.Addr().String()
}

func TestSplitAtReturnsEveryRecord(t *testing.T) {
	s := bufio.NewScanner(io.MultiReader(strings.NewReader("a"), strings.NewReader("b;"), strings.NewReader(";c")))
	s.Split(splitAt(';'))
	var got []string
	for s.Scan() {
		got = append(got, s.Text())
	}
	if want := []string{"ab", "", "c"}; !slices.Equal(got, want) || s.Err() != nil {
		t.Errorf("records %q, %v; want %q", got, s.Err(), want)
	}
}

func TestWaitsForAFullQueue(t *testing.T) {
	t.Parallel()
	n := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 1})
	sink(n)
	c := commandtest.StartWith(t, runWithLongTimeouts, strings.NewReader("a\nb\n"), nil, "--topic=t", "--nsqd-tcp-address="+n.TCP)
	c.Stderr.Await(t, "WARNING: waiting for space: .*queue is full")
	if got := n.Take("t", "sink", 2); !slices.Equal(got, []string{"a", "b"}) || c.Wait() != 0 {
		t.Errorf("received %q, want a and b, and exit code 0", got)
	}

	n.AwaitChannel("t", "sink", func(c nsqdtest.Channel) bool { return c.Clients == 0 })
	c = commandtest.StartWith(t, runWithLongTimeouts, strings.NewReader("c\nd\n"), nil, "--topic=t", "--nsqd-tcp-address="+n.TCP)
	c.Stderr.Await(t, "WARNING: waiting for space")
	if code := c.Stop(); code != 1 {
		t.Errorf("exit code %d after a signal, want 1", code)
	}
	c.Stderr.Await(t, "record 2: interrupted while waiting for space")
}
