package queue

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit"
)

const defaultBufferTimeout = 250 * time.Millisecond

func requeueNow(c *testkit.Peer, m *testkit.Message) {
	c.Send(fmt.Sprintf("REQ %s 0\n", m.ID))
	synctest.Wait()
}

func TestImmediateRequeueWaitsWhereUpstreamBuffers(t *testing.T) {
	for name, tt := range map[string]struct {
		identify, channel    string
		ready, size, backlog int
		want                 time.Duration
	}{
		"default":               {ready: 2, want: defaultBufferTimeout},
		"ephemeral":             {channel: "c#ephemeral", ready: 2, want: defaultBufferTimeout},
		"client's timeout":      {identify: `"output_buffer_timeout":1000`, ready: 2, want: time.Second},
		"remainder is buffered": {ready: 2, size: 30_000, want: defaultBufferTimeout},
		"no buffer":             {identify: `"output_buffer_size":-1`, ready: 2},
		"no timeout":            {identify: `"output_buffer_timeout":-1`, ready: 2},
		"small buffer":          {identify: `"output_buffer_size":2048`, ready: 2, size: 6000},
		"large message":         {ready: 2, size: 40_000},
		"RDY 1":                 {ready: 1},
		"backlog":               {ready: 2, backlog: 3},
	} {
		t.Run(name, func(t *testing.T) {
			inLabs(t, func(t *testing.T, start func() *lab) {
				l, body := start(), "m"+strings.Repeat("m", tt.size)
				c := l.Dial(testkit.Identify(tt.identify), testkit.Sub("t", cmp.Or(tt.channel, "c")), fmt.Sprintf("RDY %d\n", tt.ready))
				c.Want("OK", "OK")
				l.Publish("t", body)
				m := c.WantMessage(body, 1)
				l.publishEach("t", 0, tt.backlog)
				synctest.Wait()

				begun := time.Now()
				requeueNow(c, m)
				for next := c.Message(); next.ID != m.ID; next = c.Message() {
					c.Fin(next)
				}
				if got := time.Since(begun); got != tt.want {
					t.Errorf("delivered again after %v, want %v", got, tt.want)
				}
			})
		})
	}
}

func TestLeavingConsumerDoesNotDelayItsRequeuesByItsOwnTimeout(t *testing.T) {
	const messages = 30
	for _, steps := range []string{"CLS, REQ, disconnect", "RDY 0, REQ", "REQ, CLS", "REQ, RDY 0", "REQ, disconnect", "REQ, RDY 0, RDY 1, disconnect"} {
		t.Run(steps, func(t *testing.T) {
			inLabs(t, func(t *testing.T, start func() *lab) {
				l := start()
				leaving := l.Dial(testkit.Identify(`"output_buffer_timeout":20000`), testkit.Sub("t", "c"), "RDY 100\n")
				leaving.Want("OK", "OK")
				l.publishEach("t", 0, messages)
				var taken []*testkit.Message
				for range messages {
					taken = append(taken, leaving.Message())
				}
				staying := l.Consumer("t", "c", 100)
				synctest.Wait()

				begun := time.Now()
				for step := range strings.SplitSeq(steps, ", ") {
					switch step {
					case "REQ":
						for _, m := range taken {
							requeueNow(leaving, m)
						}
					case "CLS":
						leaving.Send("CLS\n")
						leaving.Want("CLOSE_WAIT")
					case "disconnect":
						leaving.Conn.Close()
					default:
						leaving.Send(step + "\n")
					}
					synctest.Wait()
				}

				time.Sleep(defaultBufferTimeout / 2)
				if s := l.Channel("t", "c"); s.Clients[len(s.Clients)-1].InFlightCount != 0 {
					t.Errorf("the messages were delivered again without a pause: %+v", s)
				}
				for range messages {
					staying.Fin(staying.Message())
				}
				if got := time.Since(begun); got != defaultBufferTimeout {
					t.Errorf("delivered again after %v, want %v", got, defaultBufferTimeout)
				}
			})
		})
	}
}

func TestPausedRequeueSurvivesOtherEvents(t *testing.T) {
	for name, scenario := range map[string]func(l *lab, c *testkit.Peer, m *testkit.Message){
		"statistics": func(l *lab, c *testkit.Peer, _ *testkit.Message) {
			for range 2 {
				if s := l.Channel("t", "c"); s.InFlightCount != 1 || s.RequeueCount != 1 || s.DeferredCount != 0 || s.TimeoutCount != 0 || s.Depth != 0 {
					l.T.Errorf("got %+v, want one requeue and one message in flight", s)
				}
				time.Sleep(2 * defaultBufferTimeout)
			}
			c.WantMessage("m", 2)
		},
		"new messages": func(l *lab, c *testkit.Peer, _ *testkit.Message) {
			l.Publish("t", "a", "b")
			c.WantMessage("a", 1)
			c.Fin(c.WantMessage("b", 1))
			c.WantMessage("m", 2)
		},
		"second answer": func(_ *lab, c *testkit.Peer, m *testkit.Message) {
			c.Fin(m)
			c.Want(fmt.Sprintf("E_FIN_FAILED FIN %s failed ID not in flight", m.ID))
			c.WantMessage("m", 2)
		},
		"disconnect": func(l *lab, c *testkit.Peer, _ *testkit.Message) {
			c.Conn.Close()
			begun := time.Now()
			l.Consumer("t", "c", 1).WantMessage("m", 2)
			if got := time.Since(begun); got != defaultBufferTimeout {
				l.T.Errorf("delivered again after %v, want %v", got, defaultBufferTimeout)
			}
		},
		"empty": func(l *lab, c *testkit.Peer, _ *testkit.Message) {
			if err := l.FindTopic("t").FindChannel("c").Empty(); err != nil {
				l.T.Fatal(err)
			}
			c.WantNone(time.Second)
		},
		"stop": func(l *lab, _ *testkit.Peer, _ *testkit.Message) {
			c := l.restarted("stop").Consumer("t", "c", 2)
			c.WantMessage("m", 2)
			c.WantNone(time.Second)
		},
		"max-attempts": func(l *lab, c *testkit.Peer, _ *testkit.Message) {
			requeueNow(c, c.WantMessage("m", 2))
			c.WantNone(time.Second)
			l.wantBodies("dead", "c", "m")
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLabs(t, func(_ *testing.T, start func() *lab) {
				l := start()
				l.setPolicies(attemptsPolicy(2))
				c := l.Consumer("t", "c", 2)
				l.Publish("t", "m")
				m := c.Message()
				requeueNow(c, m)
				scenario(l, c, m)
			})
		})
	}
}

func TestKillKeepsTheAttemptOfAPausedRequeue(t *testing.T) {
	inLab(t, storages["disk"], func(l *lab) {
		c := l.Dial(testkit.Identify(`"output_buffer_timeout":30000`), testkit.Sub("t", "c"), "RDY 2\n")
		c.Want("OK", "OK")
		l.Publish("t", "m")
		requeueNow(c, c.Message())
		c.WantNone(2 * l.opts.SyncTimeout)

		l = l.killed()
		if s := l.Channel("t", "c"); s.Depth != 1 || s.DeferredCount != 0 {
			t.Errorf("got %+v, want one queued message", s)
		}
		l.Consumer("t", "c", 1).WantMessage("m", 2)
	})
}

func TestPausedRequeueWritesNothing(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		l := start()
		contents := func() map[string]string {
			synctest.Wait()
			files := make(map[string]string)
			names, _ := filepath.Glob(filepath.Join(l.opts.DataPath, "t[:.]*"))
			for _, name := range names {
				text, _ := os.ReadFile(name)
				files[name] = string(text)
			}
			return files
		}
		c := l.Consumer("t", "c", 2)
		l.Publish("t", "m")
		m := c.Message()

		before := contents()
		for range 3 {
			requeueNow(c, m)
			c.WantNone(defaultBufferTimeout / 2)
			if !maps.Equal(before, contents()) {
				t.Fatal("the files of the queue have changed")
			}
			m = c.Message()
		}
	})
}

// go-nsq and pynsq discard a message after five attempts.
func TestBriefOutageUsesFewAttempts(t *testing.T) {
	for seed := range uint64(20) {
		rng := seeded.Rand(t, seed, 0)
		storage := slices.Sorted(maps.Keys(storages))[rng.IntN(len(storages))]
		inLab(t, storages[storage], func(l *lab) {
			messages := 1 + rng.IntN(30)
			c := l.Consumer("t", "c", messages+1+rng.IntN(50))
			recovery := time.Now().Add(2 * defaultBufferTimeout)
			for range messages {
				l.Dial(testkit.DPub("t", fmt.Sprint(rng.IntN(400)), strings.Repeat("m", 1+rng.IntN(500)))).Want("OK")
			}
			for messages > 0 {
				switch m := c.Message(); {
				case m.Attempts > 3:
					l.T.Fatalf("seed %d: a message has used %d attempts", seed, m.Attempts)
				case time.Now().Before(recovery):
					requeueNow(c, m)
				default:
					c.Fin(m)
					messages--
				}
			}
			c.WantNone(time.Second)
		})
	}
}
