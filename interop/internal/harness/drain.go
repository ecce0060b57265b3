package harness

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"
)

// drainTimeout is how long Drain waits for a new body. It is shorter than nsqd's default message timeout, so
// a message that is stuck in flight fails the test.
const drainTimeout = 40 * time.Second

// Drain finishes the messages of a channel on all nsqds, until it has received each of the expected bodies and
// every Backlog is 0. It returns the number of deliveries of each body. It fails the test if no new body
// arrives for drainTimeout. It does not subscribe on an nsqd without a backlog, which may lack the channel.
func Drain(t testing.TB, topic, channel string, expected []string, nsqds ...*NSQD) map[string]int {
	t.Helper()
	d := &drain{t: t, topic: topic, channel: channel, clients: make(map[*NSQD]*V2Client), got: make(map[string]int)}
	defer d.close()

	missing := slices.Clone(expected)
	for received, progressAt := 0, time.Now(); ; time.Sleep(10 * time.Millisecond) {
		backlog := d.poll(nsqds)

		d.mu.Lock()
		missing = slices.DeleteFunc(missing, func(body string) bool { return d.got[body] > 0 })
		if len(d.got) > received {
			received, progressAt = len(d.got), time.Now()
		}
		err := d.err
		d.mu.Unlock()

		switch {
		case err != nil:
			t.Fatalf("consume %s/%s: %v", topic, channel, err)
		case len(missing) == 0 && backlog == 0:
			return d.deliveries()
		case time.Since(progressAt) > drainTimeout:
			t.Fatalf("%s/%s has not delivered %d of %d expected messages, such as %.40q; its backlog is %d",
				topic, channel, len(missing), len(expected), missing[:min(3, len(missing))], backlog)
		}
	}
}

// A drain holds the subscriptions of one call of Drain.
type drain struct {
	t              testing.TB
	topic, channel string
	clients        map[*NSQD]*V2Client
	readers        sync.WaitGroup

	mu  sync.Mutex
	got map[string]int
	err error // of a connection that has ended
}

// poll returns the total Backlog of nsqds, and subscribes on each that has one for the first time.
func (d *drain) poll(nsqds []*NSQD) (backlog int) {
	d.t.Helper()
	for _, nsqd := range nsqds {
		n, err := Backlog(nsqd, d.topic, d.channel)
		if err != nil {
			d.t.Fatal(err)
		}
		backlog += n
		if n == 0 || d.clients[nsqd] != nil {
			continue
		}

		c := subscribe(d.t, nsqd.TCP, d.topic, d.channel)
		d.clients[nsqd] = c
		d.readers.Go(func() {
			err := d.finishAll(c)
			d.mu.Lock()
			defer d.mu.Unlock()
			d.err = err
		})
	}
	return backlog
}

// finishAll counts and finishes messages until the connection fails or is closed.
func (d *drain) finishAll(c *V2Client) error {
	for {
		f, err := c.Next(time.Hour) // Drain has the timeout
		if err != nil {
			return err
		}
		_, _, id, body, err := f.Message()
		if f.Kind != FrameMessage || err != nil {
			return fmt.Errorf("frame of kind %d: %q", f.Kind, f.Data)
		}

		d.mu.Lock()
		d.got[body]++
		d.mu.Unlock()
		if _, err := io.WriteString(c, "FIN "+id+"\n"); err != nil {
			return err
		}
	}
}

func (d *drain) deliveries() map[string]int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return maps.Clone(d.got)
}

func (d *drain) close() {
	for _, c := range d.clients {
		c.Close()
	}
	d.readers.Wait()
}
