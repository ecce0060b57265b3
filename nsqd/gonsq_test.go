package nsqd

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// startServer starts a server whose fixed TCP timeouts do not expire on a slow machine.
func startServer(t *testing.T, change func(*Options)) *testkit.Server {
	t.Helper()
	s := testkit.StartServer(t, change)
	s.TCP.SetMinTimeout(nsqtest.Timeout)
	return s
}

// goNSQConfig returns go-nsq's defaults, with timeouts that do not expire on a slow machine.
func goNSQConfig() *nsq.Config {
	config := nsq.NewConfig()
	config.Logger = nil
	config.DialTimeout, config.WriteTimeout = time.Minute, nsqtest.Timeout // go-nsq accepts no longer DialTimeout
	return config
}

// goNSQProducer and goNSQConsumer return go-nsq clients of the server, which stop when the test ends.
func goNSQProducer(t *testing.T, s *testkit.Server, config *nsq.Config) *nsq.Producer {
	t.Helper()
	p, err := nsq.NewProducer(s.TCPAddr().String(), config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Stop)
	return p
}

func goNSQConsumer(t *testing.T, s *testkit.Server, config *nsq.Config, topic, channel string, handle nsq.HandlerFunc) *nsq.Consumer {
	t.Helper()
	c, err := nsq.NewConsumer(topic, channel, config)
	if err != nil {
		t.Fatal(err)
	}
	c.AddConcurrentHandlers(handle, 4)
	if err := c.ConnectToNSQD(s.TCPAddr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		c.Stop()
		<-c.StopChan
	})
	return c
}

// A tally counts the received messages by body.
type tally struct {
	mu   sync.Mutex
	seen map[string]int
}

func (t *tally) count(body string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.seen == nil {
		t.seen = make(map[string]int)
	}
	t.seen[body]++
	return t.seen[body]
}

func (t *tally) len() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.seen)
}

func TestGoNSQPublishesAndConsumes(t *testing.T) {
	t.Parallel()
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	secrets := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("secret") != "open sesame" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		io.WriteString(w, testkit.Grants(60, testkit.Everything))
	}))
	t.Cleanup(secrets.Close)
	for _, tt := range []struct {
		name   string
		server func(*Options)
		client func(*nsq.Config)
	}{
		{"plain", func(*Options) {}, func(*nsq.Config) {}},
		{"TLS", func(o *Options) { o.TLSRequired = options.TLSRequiredForAll }, func(*nsq.Config) {}},
		{"snappy", func(*Options) {}, func(c *nsq.Config) { c.Snappy = true }},
		{"deflate", func(*Options) {}, func(c *nsq.Config) { c.Deflate, c.DeflateLevel = true, 3 }},
		{"TLS and snappy", func(*Options) {}, func(c *nsq.Config) { c.Snappy = true }},
		{"TLS and deflate", func(*Options) {}, func(c *nsq.Config) { c.Deflate = true }},
		{"auth", func(o *Options) { o.AuthHTTPAddresses = []string{secrets.URL} }, func(c *nsq.Config) { c.AuthSecret = "open sesame" }},
		{"unsynced, on disk", func(o *Options) { o.SyncEvery, o.MemQueueSize = 2500, 0 }, func(*nsq.Config) {}},
		{"in memory", func(o *Options) { o.SyncEvery = 2500 }, func(*nsq.Config) {}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := startServer(t, func(o *Options) {
				o.TLSCert, o.TLSKey = a.File("nsqd.pem"), a.File("nsqd.key")
				tt.server(o)
			})
			config := goNSQConfig()
			config.MaxInFlight = 20
			config.TlsV1, config.TlsConfig = strings.Contains(tt.name, "TLS"), testkit.Trusting(t, a)
			tt.client(config)
			p := goNSQProducer(t, s, config)
			var got tally
			handle := func(m *nsq.Message) error {
				got.count(string(m.Body))
				return nil
			}
			goNSQConsumer(t, s, config, "t", "c", handle)
			const n = 100
			var many [][]byte
			for i := range n {
				many = append(many, fmt.Appendf(nil, "many %d %s", i, strings.Repeat("x", i*i)))
				if err := p.Publish("t", fmt.Appendf(nil, "one %d", i)); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.MultiPublish("t", many); err != nil {
				t.Fatal(err)
			}
			begun := time.Now()
			if err := p.DeferredPublish("t", 50*time.Millisecond, []byte("late")); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "all messages are received", func() bool { return got.len() == 2*n+1 })
			if d := time.Since(begun); d < 50*time.Millisecond {
				t.Errorf("the deferred message arrived after %v, want at least 50ms", d)
			}
			testkit.Eventually(t, "all are finished", func() bool {
				c := s.Stats(StatsFilter{Clients: true}).Topics[0].Channels[0]
				return len(c.Clients) == 1 && c.Clients[0].FinishCount == 2*n+1 && c.InFlightCount == 0
			})
			c := s.Stats(StatsFilter{Clients: true}).Topics[0].Channels[0]
			if st := c.Clients[0]; st.TLS != config.TlsV1 || st.Snappy != config.Snappy || st.Deflate != config.Deflate || st.Authed != (config.AuthSecret != "") {
				t.Errorf("the client's stats are %+v, want its negotiated features", st)
			}
			if c.TimeoutCount != 0 || c.RequeueCount != 0 {
				t.Errorf("%d timeouts and %d requeues, want none", c.TimeoutCount, c.RequeueCount)
			}
		})
	}
}

func TestGoNSQFailsWithoutValidTLS(t *testing.T) {
	t.Parallel()
	a := nsqtest.NewAuthority(t)
	a.Leaf("nsqd")
	s := startServer(t, func(o *Options) {
		o.TLSCert, o.TLSKey, o.TLSRequired = a.File("nsqd.pem"), a.File("nsqd.key"), options.TLSRequiredForAll
	})
	config := goNSQConfig()
	p := goNSQProducer(t, s, config)
	if err := p.Publish("t", []byte("m")); err == nil || (!strings.Contains(err.Error(), "TLS required") && !errors.Is(err, nsq.ErrNotConnected) && !errors.Is(err, nsq.ErrStopped)) {
		t.Errorf("a publish without TLS returned %v, want a refusal", err)
	}
	config = goNSQConfig()
	config.TlsV1, config.TlsConfig = true, new(tls.Config)
	if err := goNSQProducer(t, s, config).Ping(); err == nil {
		t.Error("the client accepted a certificate from an unknown CA")
	}
}

// A consumer whose handler fails backs off, and eventually receives all messages.
func TestGoNSQBacksOffAndRecovers(t *testing.T) {
	t.Parallel()
	s := startServer(t, nil)
	config := goNSQConfig()
	config.MaxInFlight = 5
	config.BackoffMultiplier, config.MaxBackoffDuration = time.Millisecond, 20*time.Millisecond
	config.DefaultRequeueDelay = 0
	p := goNSQProducer(t, s, config)
	const n = 30
	var got tally
	for i := range n {
		if err := p.Publish("t", fmt.Append(nil, i)); err != nil {
			t.Fatal(err)
		}
	}
	goNSQConsumer(t, s, config, "t", "c", func(m *nsq.Message) error {
		if m.Attempts == 1 && len(m.Body) == 1 {
			return errors.New("not this time")
		}
		got.count(string(m.Body))
		return nil
	})
	testkit.Eventually(t, "all messages are received", func() bool { return got.len() == n })
	testkit.Eventually(t, "ten were requeued, and all are finished", func() bool {
		c := s.Stats(StatsFilter{}).Topics[0].Channels[0]
		return c.RequeueCount >= 10 && c.InFlightCount == 0 && c.Depth == 0 && c.DeferredCount == 0
	})
}

// A restart loses no message, and a go-nsq consumer reconnects. A producer would too, but go-nsq has a data race
// in that path.
func TestGoNSQConsumerReconnectsAfterARestart(t *testing.T) {
	t.Parallel()
	for _, memory := range []int64{10000, 0} {
		dir, address := t.TempDir(), nsqtest.FreeAddress(t)
		start := func() *testkit.Server {
			return startServer(t, func(o *Options) { o.DataPath, o.TCPAddress, o.SyncEvery, o.MemQueueSize = dir, address, 2500, memory })
		}
		s := start()
		config := goNSQConfig()
		config.LookupdPollInterval = 20 * time.Millisecond // also the reconnect delay
		config.MaxInFlight = 7
		const n = 50
		publish := func(from int) {
			t.Helper()
			p := goNSQProducer(t, s, config)
			for i := from; i < from+n; i++ {
				if err := p.Publish("t", fmt.Append(nil, i)); err != nil {
					t.Fatal(err)
				}
			}
			if err := p.DeferredPublish("t", 300*time.Millisecond, fmt.Append(nil, "late", from)); err != nil {
				t.Fatal(err)
			}
		}
		var got tally
		release := make(chan struct{})
		goNSQConsumer(t, s, config, "t", "c", func(m *nsq.Message) error {
			<-release // stays in flight across the restart
			got.count(string(m.Body))
			return nil
		})
		publish(0)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = start()
		close(release)
		publish(n)
		testkit.Eventually(t, "all messages are received", func() bool { return got.len() == 2*n+2 })
		testkit.Eventually(t, "all are finished", func() bool {
			c := s.Stats(StatsFilter{}).Topics[0].Channels[0]
			return c.Depth == 0 && c.InFlightCount == 0 && c.DeferredCount == 0
		})
	}
}
