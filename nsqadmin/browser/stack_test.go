package browser

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/testing/nsqtest"
)

// A stack is the cluster under test: three nsqlookupds, two nsqds and nsqadmin. They are processes
// with default options on free loopback ports.
type stack struct {
	*localcluster.Cluster
	t    *testing.T
	base string // nsqadmin's URL
}

// startWithin limits the startup of all processes on a busy machine.
const startWithin = time.Minute

// newStack starts a stack. flags are passed to nsqadmin.
func newStack(t *testing.T, flags ...string) *stack {
	t.Helper()
	s := &stack{t: t, Cluster: localcluster.New(localcluster.Config{
		Dir: t.TempDir(), Lookupds: 3, NSQDs: 2, Admin: true, BinDir: nsqtest.Programs(t, "nsqlookupd", "nsqd", "nsqadmin"), FreePorts: true,
		Programs: map[string]localcluster.Program{"nsqadmin": {Args: flags}},
	})}
	if err := s.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range s.Processes() {
				t.Logf("the end of %s's log:\n%s", p.Name, p.LogEnd(4))
			}
		}
		for _, p := range s.Processes() {
			if p.State() == localcluster.Paused {
				p.Resume()
			}
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	s.base = "http://" + s.Admin().HTTP
	for _, flag := range flags {
		if path, ok := strings.CutPrefix(flag, "--base-path="); ok {
			s.base += path
		}
	}
	s.ready()
	return s
}

// ready waits until every nsqlookupd lists every nsqd and nsqadmin responds. Cluster.Ready does not
// support base paths.
func (s *stack) ready() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), startWithin)
	defer cancel()
	for {
		err := s.answers(ctx)
		if err == nil {
			return
		}
		if ctx.Err() != nil {
			s.t.Fatalf("not ready: %v", err)
		}
		time.Sleep(pollInterval)
	}
}

func (s *stack) answers(ctx context.Context) error {
	for _, l := range s.Lookupds() {
		if err := s.ReadyMember(ctx, l); err != nil {
			return err
		}
	}
	resp, err := http.Get(s.base + "/ping")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("nsqadmin's /ping returns %s", resp.Status)
	}
	return nil
}

// post sends a request to a daemon and fails the test unless it returns 200.
func (s *stack) post(p *localcluster.Process, target, body string) {
	s.t.Helper()
	resp, err := http.Post("http://"+p.HTTP+target, "application/octet-stream", strings.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	if output, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		s.t.Fatalf("POST %s to %s: %d %s", target, p.Name, resp.StatusCode, output)
	}
}

// channel creates topics and channels, such as orders/billing, on both nsqds.
func (s *stack) channel(names ...string) {
	s.t.Helper()
	for _, name := range names {
		topic, channel, both := strings.Cut(name, "/")
		topic, channel = url.QueryEscape(topic), url.QueryEscape(channel)
		for _, p := range s.NSQDs() {
			s.post(p, "/topic/create?topic="+topic, "")
			if both {
				s.post(p, "/channel/create?topic="+topic+"&channel="+channel, "")
			}
		}
	}
}

// awaitPolicy waits until every nsqd has a policy that contains text.
func (s *stack) awaitPolicy(text string) {
	s.t.Helper()
	for _, p := range s.NSQDs() {
		newReader(s.t, "http://"+p.HTTP).until("/policies", "has the policy", func(got *response) bool { return strings.Contains(got.text, text) })
	}
}

// publish publishes count messages on each nsqd.
func (s *stack) publish(topic string, count int) {
	s.t.Helper()
	for _, p := range s.NSQDs() {
		var lines []string
		for i := range count {
			lines = append(lines, fmt.Sprintf(`{"number":%d,"from":%q}`, i+1, p.Name))
		}
		s.post(p, "/mpub?topic="+url.QueryEscape(topic), strings.Join(lines, "\n"))
	}
}

// consume connects a consumer to each nsqd until the test ends.
func (s *stack) consume(topic, channel string, handle func(*nsq.Message) error) {
	s.t.Helper()
	cfg := nsq.NewConfig()
	cfg.ClientID, cfg.UserAgent = "reader", "browser-test/1"
	cfg.MaxInFlight = 20
	cfg.Logger = nil
	consumer, err := nsq.NewConsumer(topic, channel, cfg)
	if err != nil {
		s.t.Fatal(err)
	}
	consumer.AddHandler(nsq.HandlerFunc(handle))
	for _, p := range s.NSQDs() {
		if err := consumer.ConnectToNSQD(p.TCP); err != nil {
			s.t.Fatal(err)
		}
	}
	s.t.Cleanup(func() {
		consumer.Stop()
		<-consumer.StopChan
	})
}

// channelStats holds an nsqd's statistics of a channel.
type channelStats struct {
	Name     string `json:"channel_name"`
	Depth    int64  `json:"depth"`
	InFlight int64  `json:"in_flight_count"`
	Paused   bool   `json:"paused"`
}

// holds waits until ok accepts the statistics of a channel on every nsqd.
func (s *stack) holds(topic, channel string, ok func(channelStats) bool) {
	s.t.Helper()
	for _, p := range s.NSQDs() {
		for end := time.Now().Add(waitTimeout); ; time.Sleep(pollInterval) {
			answer, err := s.Ask(context.Background(), p, http.MethodGet, "/stats?format=json&topic="+topic+"&channel="+channel)
			if err != nil {
				s.t.Fatal(err)
			}
			var stats struct {
				Topics []struct {
					Channels []channelStats `json:"channels"`
				} `json:"topics"`
			}
			if err := json.Unmarshal(answer.Body, &stats); err != nil {
				s.t.Fatal(err)
			}
			if len(stats.Topics) == 1 && len(stats.Topics[0].Channels) == 1 && ok(stats.Topics[0].Channels[0]) {
				break
			}
			if time.Now().After(end) {
				s.t.Fatalf("%s did not reach the expected state of %s/%s: %s", p.Name, topic, channel, answer.Body)
			}
		}
	}
}

// traffic publishes to each nsqd until the test ends. perSecond returns the rate for the time since
// the start.
func (s *stack) traffic(topic string, perSecond func(since time.Duration) float64) {
	s.t.Helper()
	const pause = 100 * time.Millisecond
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	s.t.Cleanup(func() { cancel(); wg.Wait() })
	for _, p := range s.NSQDs() {
		wg.Go(func() {
			begun, due := time.Now(), 0.0
			tick := time.NewTicker(pause)
			defer tick.Stop()
			for {
				select {
				case <-ctx.Done():
					return
				case <-tick.C:
				}
				due += perSecond(time.Since(begun)) * pause.Seconds()
				if due < 1 {
					continue
				}
				body := strings.Repeat("{\"order\":4711,\"sum\":12.5}\n", int(due))
				due -= float64(int(due))
				req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+p.HTTP+"/mpub?topic="+url.QueryEscape(topic), strings.NewReader(body))
				if err != nil {
					panic(err)
				}
				if resp, err := http.DefaultClient.Do(req); err == nil { // it may be down or stopped
					resp.Body.Close()
				}
			}
		})
	}
}

// steady returns a constant rate.
func steady(perSecond float64) func(time.Duration) float64 {
	return func(time.Duration) float64 { return perSecond }
}

// fill creates topics, channels, messages and a consumer, and waits until nsqadmin shows them.
func (s *stack) fill() {
	s.t.Helper()
	s.channel("orders/billing", "orders/archive", "clicks/stats", "lonely", "empty.topic/reader", "temp#ephemeral/now#ephemeral")
	s.publish("orders", 120)
	s.publish("clicks", 30)
	s.publish("lonely", 7)
	s.consume("clicks", "stats", func(*nsq.Message) error { return nil })
	r := newReader(s.t, s.base)
	r.sees("/topics/orders/billing", "Depth 240")
	r.sees("/topics/orders/archive", "Depth 240")
	r.sees("/topics/lonely", "Depth 14")
	r.sees("/topics/temp%23ephemeral/now%23ephemeral", "2 of 2 nsqds")
	r.sees("/topics/clicks/stats", "Consumers 2")
	r.sees("/cluster", "Leader: ")
}
