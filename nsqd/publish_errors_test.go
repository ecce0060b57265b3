package nsqd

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

	"nsqraft/internal/policy"
)

// nonfatalErrors is an IDENTIFY that keeps the connection open after a publish to a full queue.
var nonfatalErrors = identify(`"nonfatal_publish_errors":true`)

const fullQueueText = " failed queue is full: topic full would exceed max-depth 1 of policy full"

// fillTopic makes the topic "full" reject every publish.
func fillTopic(t testing.TB, s *Server, p *peer) {
	t.Helper()
	setPolicies(t, s, policy.Policy{Selector: on("full", ""), MaxDepth: 1})
	p.say(pub("full", "m"))
	p.want("OK")
}

// publishedTo returns the number of messages that a topic has accepted.
func publishedTo(s *Server, topic string) (n uint64) {
	for _, t := range s.Stats(StatsFilter{Topic: topic}).Topics {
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
		for command, text := range map[string]string{"PUB": pub("full", "x"), "MPUB": multi("full", "x"), "DPUB": dpub("full", "1", "x")} {
			t.Run(tt.name+"/"+command, func(t *testing.T) {
				inLab(t, func(o *Options) { o.NonfatalPublishErrors = tt.flag }, func(l *lab) {
					p := l.dial()
					if tt.fields != "" {
						p.say(identify(tt.fields))
						p.want("OK")
					}
					fillTopic(l.t, l.Server, p)
					p.say(pub("other", "before") + text + pub("other", "after"))
					p.want("OK", "E_"+command+"_FAILED "+command+fullQueueText)
					want := uint64(1)
					if tt.open {
						p.want("OK")
						want++
					} else {
						p.wantClosed()
					}
					synctest.Wait()
					if got := publishedTo(l.Server, "other"); got != want {
						l.t.Errorf("the other topic has %d messages, want %d", got, want)
					}
				})
			})
		}
	}
}

func TestIdentifyConfirmsNonfatalPublishErrorsOnlyOnRequest(t *testing.T) {
	inLab(t, func(o *Options) { o.NonfatalPublishErrors = true }, func(l *lab) {
		for fields, want := range map[string]string{
			`"nonfatal_publish_errors":true`:  "true",
			`"nonfatal_publish_errors":false`: "",
			`"user_agent":"go-nsq/1.1.0"`:     "",
		} {
			_, payload, err := l.dial(identify(`"feature_negotiation":true,` + fields)).frame()
			var response map[string]json.RawMessage
			if err := errors.Join(err, json.Unmarshal(payload, &response)); err != nil {
				l.t.Fatal(err)
			}
			if got := string(response["nonfatal_publish_errors"]); got != want {
				l.t.Errorf("%s: the response has %q, want %q", fields, got, want)
			}
		}
	})
}

// The input exceeds the socket buffers, so the client is still writing when nsqd sends the error.
func TestFatalErrorDoesNotResetAClientThatIsStillWriting(t *testing.T) {
	rest := strings.Repeat(pub("other", strings.Repeat("x", 64<<10)), 256)
	for name, tt := range map[string]struct{ first, refused, want string }{
		"full queue": {pub("first", "m"), pub("full", "x"), "E_PUB_FAILED PUB" + fullQueueText},
		"bad topic":  {pub("first", "m"), pub("!", "x"), `E_BAD_TOPIC PUB topic name "!" is not valid`},
		"consumer":   {sub("first", "c"), pub("full", "x"), "E_PUB_FAILED PUB" + fullQueueText},
	} {
		t.Run(name, func(t *testing.T) {
			s := startServer(t, nil)
			p := dial(t, s)
			fillTopic(t, s, p)
			p.say(tt.first + tt.refused + rest)
			p.want("OK", tt.want)
			if _, payload, err := p.frame(); !errors.Is(err, io.EOF) {
				t.Errorf("got %q and error %v, want EOF", payload, err)
			}
			if n := publishedTo(s, "other"); n != 0 {
				t.Errorf("%d publishes ran after the error", n)
			}
		})
	}
}

func TestClientThatIgnoresAFatalErrorReleasesItsConnection(t *testing.T) {
	s := startServer(t, func(o *Options) { o.MaxConnections = 1 })
	dial(t, s, "BAD\n").want("E_INVALID invalid command BAD")
	dial(t, s, pub("t", "m")).want("OK")
}

func TestShutdownDoesNotReportAnInterruptedPublishAsBad(t *testing.T) {
	for _, command := range []string{pub("t", "body"), multi("t", "one", "two"), dpub("t", "1", "body")} {
		s := startServer(t, nil)
		p := dial(t, s, pub("t", "m"), command[:len(command)-1])
		p.want("OK")
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		p.wantClosed()
	}
}

func TestResponseDoesNotWaitForASlowPipelinedPublish(t *testing.T) {
	inAuthLab(t, "get", []string{"auth:1"}, func(l *lab, f *fakeAuth) {
		f.says("auth:1", 200, grants(1, everything))
		p := l.dial(authCommand("s"))
		p.want(authed)
		time.Sleep(time.Second)
		f.answers["auth:1"] = func(*http.Request) (*http.Response, error) {
			time.Sleep(time.Second)
			return respond(200, grants(1, everything))
		}
		start := time.Now()
		p.say(identify("") + pub("t#ephemeral", "m")) // the publish queries the auth server again
		p.want("OK")
		if took := time.Since(start); took != 0 {
			l.t.Errorf("the first response took %v", took)
		}
		p.want("OK")
	})
}

// A pipeliningWriter publishes without waiting, and matches responses as pynsq does: OK completes the
// oldest outstanding publish, and an error or a closed connection fails all of them.
type pipeliningWriter struct {
	l           *lab
	peer        *peer      // nil while disconnected
	outstanding [][]string // the bodies of each publish
	published   []string   // the bodies that were reported as published
	rejections  int
}

func (w *pipeliningWriter) send(command string, bodies []string) {
	if w.peer == nil {
		w.peer = w.l.dial()
		w.peer.patience = time.Millisecond
	}
	w.outstanding = append(w.outstanding, bodies)
	io.WriteString(w.peer.conn, command) // receive detects a closed connection
}

// receive handles one frame, and reports whether there was one.
func (w *pipeliningWriter) receive() bool {
	if w.peer == nil {
		return false
	}
	kind, _, err := w.peer.frame()
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		return false
	}
	switch {
	case err != nil:
		w.peer, w.outstanding = nil, nil
	case kind == frameError:
		w.outstanding = nil
		w.rejections++
	case len(w.outstanding) > 0:
		w.published = append(w.published, w.outstanding[0]...)
		w.outstanding = w.outstanding[1:]
	}
	return err == nil
}

func TestPipeliningClientNeverTakesARejectedPublishForAccepted(t *testing.T) {
	for seed := range uint64(20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inLab(t, nil, func(l *lab) { runPipeliningWriter(l, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func runPipeliningWriter(l *lab, rng *rand.Rand) {
	l.setPolicies(policy.Policy{Selector: on("limited", ""), MaxDepth: 3})
	topics := []string{"limited", "limited", "other"}
	consumers := []*peer{l.consumer("limited", "c", 0), l.consumer("other", "c", 0)}
	delivered := make(map[string]bool)
	consume := func(c *peer, topic string) {
		time.Sleep(time.Second) // for the deferred messages
		n := l.channel(topic, "c").Depth
		c.say(fmt.Sprintf("RDY %d\n", n))
		var fins string
		for range n {
			m := c.message()
			delivered[string(m.Body)] = true
			fins += fmt.Sprintf("FIN %s\n", m.ID)
		}
		c.say("RDY 0\n" + fins)
	}
	w := &pipeliningWriter{l: l}
	for step := range 300 {
		topic, body := topics[rng.IntN(len(topics))], fmt.Sprint(step)
		switch n := rng.IntN(20); {
		case n < 7:
			w.send(pub(topic, body), []string{body})
		case n < 9:
			w.send(multi(topic, body, body+"b"), []string{body, body + "b"})
		case n < 10:
			w.send(dpub(topic, "1", body), []string{body})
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
		l.t.Fatalf("the run had %d rejections and %d published messages", w.rejections, len(w.published))
	}
	for _, body := range w.published {
		if !delivered[body] {
			l.t.Errorf("message %s was reported as published, but not delivered", body)
		}
		delete(delivered, body)
	}
	if len(delivered) > 0 {
		l.t.Errorf("%d messages were reported as failed, but delivered", len(delivered))
	}
}
