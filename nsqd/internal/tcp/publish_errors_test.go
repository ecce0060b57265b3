package tcp

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

const fullQueueText = " failed queue is full: topic full would exceed max-depth 1 of policy full"

// fillTopic makes the topic "full" reject every publish.
func fillTopic(t testing.TB, s *testkit.Server, p *testkit.Peer) {
	t.Helper()
	testkit.ReceivePolicies(t, s, policy.Policy{Selector: testkit.On("full", ""), MaxDepth: 1})
	p.Send(testkit.Pub("full", "m"))
	p.Want("OK")
}

// publishedTo returns the number of messages that a topic has accepted.
func publishedTo(s *testkit.Server, topic string) (n uint64) {
	for _, t := range s.Stats(stats.Filter{Topic: topic}).Topics {
		n += t.MessageCount
	}
	return n
}

func TestFullQueueClosesTheConnectionUnlessTheClientMatchesResponsesInOrder(t *testing.T) {
	for _, tt := range []struct {
		name, fields string
		flag, open   bool
	}{
		{name: "no IDENTIFY"},
		{name: "pynsq", fields: `"user_agent":"pynsq/0.9.1"`},
		{name: "similar agent", fields: `"user_agent":"django-nsq/1.0 github.com/segmentio/nsq-go"`},
		{name: "declined", fields: `"nonfatal_publish_errors":false`},
		{name: "go-nsq", fields: `"user_agent":"go-nsq/1.1.0"`, open: true},
		{name: "program that uses go-nsq", fields: `"user_agent":"to_nsq/1.3.0 go-nsq/1.1.0"`, open: true},
		{name: "requested", fields: `"nonfatal_publish_errors":true`, open: true},
		{name: "flag", flag: true, open: true},
	} {
		for command, text := range map[string]string{"PUB": testkit.Pub("full", "x"), "MPUB": testkit.MPub("full", "x"), "DPUB": testkit.DPub("full", "1", "x")} {
			t.Run(tt.name+"/"+command, func(t *testing.T) {
				testkit.InLab(t, func(o *options.Options) { o.NonfatalPublishErrors = tt.flag }, func(l *testkit.Lab) {
					p := l.Dial()
					if tt.fields != "" {
						p.Send(testkit.Identify(tt.fields))
						p.Want("OK")
					}
					fillTopic(l.T, l.Server, p)
					p.Send(testkit.Pub("other", "before") + text + testkit.Pub("other", "after"))
					p.Want("OK", "E_"+command+"_FAILED "+command+fullQueueText)
					want := uint64(1)
					if tt.open {
						p.Want("OK")
						want++
					} else {
						p.WantClosed()
					}
					synctest.Wait()
					if got := publishedTo(l.Server, "other"); got != want {
						l.T.Errorf("the other topic has %d messages, want %d", got, want)
					}
				})
			})
		}
	}
}

func TestDelayBeyondTheMaximumAgeClosesTheConnectionUnlessTheClientMatchesResponsesInOrder(t *testing.T) {
	for agent, open := range map[string]bool{"go-nsq/1.1.0": true, "pynsq/0.9.1": false} {
		testkit.InLab(t, nil, func(l *testkit.Lab) {
			l.Consumer("short", "c", 0)
			testkit.ReceivePolicies(l.T, l.Server, policy.Policy{Selector: testkit.On("short", ""), MaxAge: policy.Duration(time.Minute)})
			p := l.Dial(testkit.Identify(`"user_agent":"`+agent+`"`), testkit.DPub("short", "120000", "x")+testkit.Pub("other", "m"))
			p.Want("OK")
			if _, got, err := p.Frame(); !strings.HasPrefix(string(got), "E_DPUB_FAILED DPUB failed delay exceeds the maximum age") {
				l.T.Fatalf("%s: got %q and error %v, want a refusal of the delay", agent, got, err)
			}

			if open {
				p.Want("OK")
			} else {
				p.WantClosed()
			}
			if n := publishedTo(l.Server, "short"); n != 0 {
				l.T.Errorf("%s: %d refused messages were stored", agent, n)
			}
		})
	}
}

func TestIdentifyConfirmsNonfatalPublishErrorsOnlyOnRequest(t *testing.T) {
	testkit.InLab(t, func(o *options.Options) { o.NonfatalPublishErrors = true }, func(l *testkit.Lab) {
		for fields, want := range map[string]string{
			`"nonfatal_publish_errors":true`:  "true",
			`"nonfatal_publish_errors":false`: "",
			`"user_agent":"go-nsq/1.1.0"`:     "",
		} {
			_, payload, err := l.Dial(testkit.Identify(`"feature_negotiation":true,` + fields)).Frame()
			var response map[string]json.RawMessage
			if err := errors.Join(err, json.Unmarshal(payload, &response)); err != nil {
				l.T.Fatal(err)
			}
			if got := string(response["nonfatal_publish_errors"]); got != want {
				l.T.Errorf("%s: the response has %q, want %q", fields, got, want)
			}
		}
	})
}

// The input exceeds the socket buffers, so the client is still writing when nsqd sends the error.
func TestFatalErrorDoesNotResetAClientThatIsStillWriting(t *testing.T) {
	rest := strings.Repeat(testkit.Pub("other", strings.Repeat("x", 64<<10)), 256)
	for name, tt := range map[string]struct{ first, refused, want string }{
		"full queue": {testkit.Pub("first", "m"), testkit.Pub("full", "x"), "E_PUB_FAILED PUB" + fullQueueText},
		"bad topic":  {testkit.Pub("first", "m"), testkit.Pub("!", "x"), `E_BAD_TOPIC PUB topic name "!" is not valid`},
		"consumer":   {testkit.Sub("first", "c"), testkit.Pub("full", "x"), "E_PUB_FAILED PUB" + fullQueueText},
	} {
		t.Run(name, func(t *testing.T) {
			s := startServer(t, nil)
			p := testkit.Dial(t, s)
			fillTopic(t, s, p)
			p.Send(tt.first + tt.refused + rest)
			p.Want("OK", tt.want)
			if _, payload, err := p.Frame(); !errors.Is(err, io.EOF) {
				t.Errorf("got %q and error %v, want EOF", payload, err)
			}
			if n := publishedTo(s, "other"); n != 0 {
				t.Errorf("%d publishes ran after the error, want 0", n)
			}
		})
	}
}

func TestClientThatIgnoresAFatalErrorReleasesItsConnection(t *testing.T) {
	t.Parallel() // waits for lingerTimeout
	s := testkit.StartServer(t, func(o *options.Options) { o.MaxConnections = 1 })
	testkit.Dial(t, s, "BAD\n").Want("E_INVALID invalid command BAD")
	testkit.Dial(t, s, testkit.Pub("t", "m")).Want("OK")
}

func TestShutdownDoesNotReportAnInterruptedPublishAsBad(t *testing.T) {
	for _, command := range []string{testkit.Pub("t", "body"), testkit.MPub("t", "one", "two"), testkit.DPub("t", "1", "body")} {
		s := startServer(t, nil)
		p := testkit.Dial(t, s, testkit.Pub("t", "m"), command[:len(command)-1])
		p.Want("OK")
		closed := make(chan error)
		go func() { closed <- s.Close() }()
		p.WantClosed()
		p.Conn.Close() // the shutdown lets a pipelining publisher close its connection first
		if err := <-closed; err != nil {
			t.Fatal(err)
		}
	}
}

func TestResponseDoesNotWaitForASlowPipelinedPublish(t *testing.T) {
	testkit.InAuthLab(t, "get", []string{"auth:1"}, func(l *testkit.Lab, f *testkit.FakeAuth) {
		f.SetResponse("auth:1", 200, testkit.Grants(1, testkit.Everything))
		p := l.Dial(testkit.AuthCommand("s"))
		p.Want(testkit.Authed)
		time.Sleep(time.Second)
		f.Answers["auth:1"] = func(*http.Request) (*http.Response, error) {
			time.Sleep(time.Second)
			return testkit.Respond(200, testkit.Grants(1, testkit.Everything))
		}
		start := time.Now()
		p.Send(testkit.Identify("") + testkit.Pub("t#ephemeral", "m")) // the publish queries the auth server again
		p.Want("OK")
		if took := time.Since(start); took != 0 {
			l.T.Errorf("the first response took %v, want no delay", took)
		}
		p.Want("OK")
	})
}

// A pipeliningWriter publishes without waiting, and matches responses as pynsq does: OK completes the
// oldest outstanding publish, and an error or a closed connection fails all of them.
type pipeliningWriter struct {
	l           *testkit.Lab
	peer        *testkit.Peer // nil while disconnected
	outstanding [][]string    // the bodies of each publish
	published   []string      // the bodies that were reported as published
	rejections  int
}

func (w *pipeliningWriter) send(command string, bodies []string) {
	if w.peer == nil {
		w.peer = w.l.Dial()
		w.peer.Timeout = time.Millisecond
	}
	w.outstanding = append(w.outstanding, bodies)
	io.WriteString(w.peer.Conn, command) // receive detects a closed connection
}

// receive handles one frame, and reports whether there was one.
func (w *pipeliningWriter) receive() bool {
	if w.peer == nil {
		return false
	}
	kind, _, err := w.peer.Frame()
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return false
	}
	switch {
	case err != nil:
		w.peer, w.outstanding = nil, nil
	case kind == protocol.FrameError:
		w.outstanding = nil
		w.rejections++
	case len(w.outstanding) > 0:
		w.published = append(w.published, w.outstanding[0]...)
		w.outstanding = w.outstanding[1:]
	}
	return err == nil
}

func TestPipeliningClientNeverReportsARejectedPublishAsAccepted(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			testkit.InLab(t, nil, func(l *testkit.Lab) { runPipeliningWriter(l, seeded.Rand(t, seed, 0)) })
		})
	}
}

func runPipeliningWriter(l *testkit.Lab, rng *rand.Rand) {
	testkit.ReceivePolicies(l.T, l.Server, policy.Policy{Selector: testkit.On("limited", ""), MaxDepth: 3})
	topics := []string{"limited", "limited", "other"}
	consumers := []*testkit.Peer{l.Consumer("limited", "c", 0), l.Consumer("other", "c", 0)}
	delivered := make(map[string]bool)
	consume := func(c *testkit.Peer, topic string) {
		time.Sleep(time.Second) // for the deferred messages
		n := l.Channel(topic, "c").Depth
		c.Send(fmt.Sprintf("RDY %d\n", n))
		var fins string
		for range n {
			m := c.Message()
			delivered[string(m.Body)] = true
			fins += fmt.Sprintf("FIN %s\n", m.ID)
		}
		c.Send("RDY 0\n" + fins)
	}
	w := &pipeliningWriter{l: l}
	for step := range 300 {
		topic, body := topics[rng.IntN(len(topics))], fmt.Sprint(step)
		switch n := rng.IntN(20); {
		case n < 7:
			w.send(testkit.Pub(topic, body), []string{body})
		case n < 9:
			w.send(testkit.MPub(topic, body, body+"b"), []string{body, body + "b"})
		case n < 10:
			w.send(testkit.DPub(topic, "1", body), []string{body})
		case n < 19:
			w.receive()
		default:
			consume(consumers[0], "limited")
		}
		synctest.Wait()
	}
	for w.receive() {
	}
	consume(consumers[0], "limited")
	consume(consumers[1], "other")
	if w.rejections == 0 || len(w.published) == 0 {
		l.T.Fatalf("the run had %d rejections and %d published messages, want some of each", w.rejections, len(w.published))
	}
	for _, body := range w.published {
		if !delivered[body] {
			l.T.Errorf("message %s was reported as published, but not delivered", body)
		}
		delete(delivered, body)
	}
	if len(delivered) > 0 {
		l.T.Errorf("%d messages were reported as failed, but delivered", len(delivered))
	}
}
