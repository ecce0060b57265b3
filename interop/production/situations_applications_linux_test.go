//go:build long

package production

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	smallMessage  = 100 // bytes
	retryInterval = 250 * time.Millisecond
	outageAfter   = 3 * time.Second
)

// An outage lists the activities that have had no success for outageAfter.
type outage struct{ TCP, HTTP, Delivery bool }

// applications are the clients on app1, each with its own certificate. Through HAProxy, shop
// publishes orders over TCP, and web publishes clicks over HTTP. billing consumes both topics.
type applications struct {
	site    *site
	running map[string]func() // stops the application with that name
	orders  ledger

	lastTCP, lastHTTP, lastDelivery atomic.Int64 // the latest success, in Unix nanoseconds
}

func startApplications(s *site) *applications {
	a := &applications{site: s, running: make(map[string]func())}
	a.orders.received = map[string]map[string]int{"billing": {}}
	s.t.Cleanup(func() {
		for name := range a.running {
			a.stop(name)
		}
	})

	a.startBilling(nil)
	a.startShop(smallMessage)
	a.repeat("web", func() {}, func() {
		if publishHTTP("clicks") == nil {
			a.lastHTTP.Store(time.Now().UnixNano())
		}
	})
	return a
}

func (a *applications) outage() outage {
	since := time.Now().Add(-outageAfter).UnixNano()
	return outage{TCP: a.lastTCP.Load() < since, HTTP: a.lastHTTP.Load() < since, Delivery: a.lastDelivery.Load() < since}
}

func (a *applications) stop(name string) {
	if stop := a.running[name]; stop != nil {
		stop()
		delete(a.running, name)
	}
}

// repeat replaces the named application with one that calls step periodically, and release when it stops.
func (a *applications) repeat(name string, release, step func()) {
	a.stop(name)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { every(ctx, retryInterval, step) })
	a.running[name] = func() {
		cancel()
		wg.Wait()
		release()
	}
}

// startShop starts or restarts shop, with messages of size bytes.
func (a *applications) startShop(size int) {
	producer := a.site.proxiedProducer(a.site.clientTLS("tls/ca.pem", "tls/shop"))
	a.repeat("shop", producer.Stop, func() {
		body := make([]byte, size)
		binary.BigEndian.PutUint64(body, uint64(a.orders.serial.Add(1)))
		if producer.Publish(topic, body) == nil {
			a.lastTCP.Store(time.Now().UnixNano())
			a.orders.update(func() { a.orders.acknowledged = append(a.orders.acknowledged, string(body)) })
		}
	})
}

// startBilling starts or restarts billing with the recommended settings. Unless fail is nil, it
// passes each message to fail instead of processing it.
func (a *applications) startBilling(fail func(*nsq.Message)) {
	a.stop("billing")
	c := &client{tls: a.site.clientTLS("tls/ca.pem", "tls/billing")}
	config := c.config()
	config.LookupdPollInterval, config.HeartbeatInterval, config.ReadTimeout = 2*time.Second, 2*time.Second, 5*time.Second
	lookups := c.httpClient()
	lookups.Timeout = time.Second
	handle := func(m *nsq.Message) error {
		if fail != nil {
			fail(m)
			return nil
		}
		a.lastDelivery.Store(time.Now().UnixNano())
		a.orders.update(func() { a.orders.received["billing"][string(m.Body)]++ })
		return nil
	}

	var consumers []*nsq.Consumer
	for _, name := range []string{topic, "clicks"} {
		consumer, err := nsq.NewConsumer(name, "billing", config)
		must(a.site.t, err)
		consumer.SetLogger(nil, nsq.LogLevelError)
		consumer.SetLookupdHttpClient(lookups)
		consumer.AddHandler(nsq.HandlerFunc(handle))
		for n := 1; n <= 3; n++ {
			must(a.site.t, consumer.ConnectToNSQLookupd(fmt.Sprintf("https://nsq%d.example.com:4161", n)))
		}
		consumers = append(consumers, consumer)
	}
	a.running["billing"] = func() {
		for _, consumer := range consumers {
			consumer.Stop()
			<-consumer.StopChan
		}
	}
}
