package production

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

const (
	topic           = "orders"
	publishInterval = 20 * time.Millisecond
	lookupInterval  = 100 * time.Millisecond
)

// A ledger records the publishes, deliveries and lookups of all clients of a test.
type ledger struct {
	serial atomic.Int64 // of the last message

	mu           sync.Mutex
	acknowledged []string
	received     map[string]map[string]int // deliveries by channel and body
	lookups      int
	failures     []error
}

func (l *ledger) update(change func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change()
}

// missing returns the acknowledged messages that channel has not delivered.
func (l *ledger) missing(channel string) (bodies []string) {
	l.update(func() {
		bodies = slices.DeleteFunc(slices.Clone(l.acknowledged), func(body string) bool { return l.received[channel][body] > 0 })
	})
	return bodies
}

// A client is one deployment of an application: a publisher, a consumer and a stream of lookups.
type client struct {
	*site
	ledger *ledger
	tls    *tls.Config // nil: plaintext
}

// clientTLS returns a configuration with files from the home directory on the host admin.
func (s *site) clientTLS(ca, certificate string) *tls.Config {
	home := filepath.Join(s.machines["admin"].root, "root")
	pair, err := tls.LoadX509KeyPair(filepath.Join(home, certificate+".pem"), filepath.Join(home, certificate+".key"))
	must(s.t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.read(filepath.Join(home, ca))))
	return &tls.Config{RootCAs: roots, Certificates: []tls.Certificate{pair}}
}

func (c *client) config() *nsq.Config {
	config := nsq.NewConfig()
	config.TlsV1, config.TlsConfig = c.tls != nil, c.tls
	config.MaxInFlight, config.LookupdPollInterval, config.MsgTimeout = 300, time.Second, 10*time.Second
	return config
}

// httpClient opens a connection for each request, so that every lookup verifies a certificate. Like
// go-nsq, it presents none.
func (c *client) httpClient() *http.Client {
	transport := &http.Transport{DisableKeepAlives: true}
	if c.tls != nil {
		transport.TLSClientConfig = &tls.Config{RootCAs: c.tls.RootCAs}
	}
	return &http.Client{Transport: transport, Timeout: 30 * time.Second}
}

func (c *client) members() (urls []string) {
	scheme := "http"
	if c.tls != nil {
		scheme = "https"
	}
	for n := 1; n <= 3; n++ {
		urls = append(urls, fmt.Sprintf("%s://nsq%d.example.com:4161", scheme, n))
	}
	return urls
}

// start runs the client until the returned function is called.
func (c *client) start(channel string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { c.publish(ctx) })
	wg.Go(func() { c.lookUp(ctx) })
	stopConsumer := c.consume(channel)
	stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		stopConsumer()
	})
	c.t.Cleanup(stop)
	return stop
}

func every(ctx context.Context, interval time.Duration, do func()) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-time.After(interval):
			do()
		}
	}
}

// publish sends each message to the next nsqd that accepts it. It is a failure if none does.
func (c *client) publish(ctx context.Context) {
	producers := make([]*nsq.Producer, 3)
	for i := range producers {
		producers[i], _ = nsq.NewProducer(fmt.Sprintf("nsq%d.example.com:4150", i+1), c.config()) // the configuration is valid
		producers[i].SetLogger(nil, nsq.LogLevelError)
		defer producers[i].Stop()
	}
	every(ctx, publishInterval, func() {
		serial := int(c.ledger.serial.Add(1))
		body := fmt.Sprint(serial)
		var refusals error
		for i := range producers {
			err := producers[(serial+i)%len(producers)].Publish(topic, []byte(body))
			if err == nil {
				c.ledger.update(func() { c.ledger.acknowledged = append(c.ledger.acknowledged, body) })
				return
			}
			refusals = errors.Join(refusals, err)
		}
		c.fail(fmt.Errorf("publish: %w", refusals))
	})
}

func (c *client) fail(err error) {
	c.ledger.update(func() {
		c.ledger.failures = append(c.ledger.failures, fmt.Errorf("%s: %w", time.Now().Format(time.StampMilli), err))
	})
}

// consume receives from channel until the returned function is called.
func (c *client) consume(channel string) (stop func()) {
	consumer, err := nsq.NewConsumer(topic, channel, c.config())
	must(c.t, err)
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.SetLookupdHttpClient(c.httpClient())
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		c.ledger.update(func() { c.ledger.received[channel][string(m.Body)]++ })
		return nil
	}))
	must(c.t, consumer.ConnectToNSQLookupds(c.members()))
	return func() {
		consumer.Stop()
		<-consumer.StopChan
	}
}

// errRestarting marks the errors with which a member responds while it restarts.
var errRestarting = errors.New("restarting")

// lookUp asks all members for the topic. One of them may be restarting, in which case a consumer
// uses another. Every other error is a failure.
func (c *client) lookUp(ctx context.Context) {
	httpClient := c.httpClient()
	every(ctx, lookupInterval, func() {
		var restarting []error
		for _, member := range c.members() {
			if err := lookup(httpClient, member); errors.Is(err, errRestarting) {
				restarting = append(restarting, err)
			} else if err != nil {
				c.fail(fmt.Errorf("lookup at %s: %w", member, err))
			}
		}
		if len(restarting) > 1 {
			c.fail(fmt.Errorf("lookup: several members are unavailable: %w", errors.Join(restarting...)))
		}
		c.ledger.update(func() { c.ledger.lookups++ })
	})
}

func lookup(client *http.Client, member string) error {
	resp, err := client.Get(member + "/lookup?topic=" + topic)
	if errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF) {
		return fmt.Errorf("%w: %w", errRestarting, err)
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: %s: %s", errRestarting, member, resp.Status)
	}
	var found struct{ Producers []json.RawMessage }
	if err := json.NewDecoder(resp.Body).Decode(&found); err != nil || len(found.Producers) == 0 {
		return fmt.Errorf("status %s with %d nsqds, %v", resp.Status, len(found.Producers), err)
	}
	return nil
}

// verify consumes the remaining messages of every channel, and checks that no request failed and no
// message was lost.
func (c *client) verify() {
	l := c.ledger
	for _, channel := range slices.Sorted(maps.Keys(l.received)) {
		stop := c.consume(channel)
		harness.Eventually(c.t, limit, "all messages in channel "+channel, func() error {
			if missing := l.missing(channel); len(missing) > 0 {
				return fmt.Errorf("%d are missing, starting with %s", len(missing), missing[0])
			}
			return nil
		})
		stop()
		deliveries := 0
		for _, n := range l.received[channel] {
			deliveries += n
		}
		c.t.Logf("channel %s: %d deliveries of %d acknowledged messages", channel, deliveries, len(l.acknowledged))
	}
	c.t.Logf("%d rounds of lookups, %d failures", l.lookups, len(l.failures))
	if len(l.acknowledged) == 0 || l.lookups == 0 || len(l.failures) > 0 {
		c.t.Errorf("the load did not run without failures:\n%v", errors.Join(l.failures[:min(10, len(l.failures))]...))
	}
}
