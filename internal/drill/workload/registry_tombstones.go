package workload

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"sync"
	"time"

	"nsqraft/internal/drill/history"
)

const (
	// lookInterval is the interval between lookups in Tombstones.
	lookInterval = 500 * time.Millisecond
	// lookupsAfterExpiry is how long those lookups continue after the tombstones expire. The
	// checker needs more than 4 s to tell a tombstone that does not expire from a late expiry.
	lookupsAfterExpiry = 6 * time.Second
)

// tombstone hides producer from topic through n, as nsqadmin does.
func (w *Workload) tombstone(ctx context.Context, client int, n *daemon, topic, producer string) {
	host, _, err := net.SplitHostPort(producer)
	if err != nil {
		panic(err) // the workload generated the address
	}
	op := history.Op{Kind: history.Tombstone, Client: client, Topic: topic, Producer: producer}
	w.post(ctx, n, "/topic/tombstone", op, "&node="+url.QueryEscape(net.JoinHostPort(host, strconv.Itoa(httpPort))))
}

// Tombstones tombstones one simulated nsqd through each member, and looks the nsqds up on all
// members until the tombstones have expired. The nsqds stay registered throughout.
func (w *Workload) Tombstones(ctx context.Context) error {
	if w.opts.Tombstone <= 0 {
		return errors.New("the members' tombstone lifetime is unknown; set --tombstone-lifetime")
	}
	number := w.hidden.Add(1)
	errs := make([]error, len(w.nodes))
	var all sync.WaitGroup
	for i, through := range w.nodes {
		all.Go(func() {
			name := fmt.Sprintf("h%d.%d", number, i)
			errs[i] = w.runTombstoneScenario(ctx, name, w.nodes[(i+1)%len(w.nodes)], through)
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

// runTombstoneScenario runs the Tombstones scenario for one nsqd, which registers with home and is tombstoned
// through another member.
func (w *Workload) runTombstoneScenario(ctx context.Context, name string, home, through *daemon) error {
	client := w.rec.Client()
	s := w.connect(ctx, client, home, w.names.tag+name, stockTimeout)
	if s == nil {
		return fmt.Errorf("a simulated nsqd could not connect to %s", home.Name)
	}
	defer s.close()
	topic := w.names.use(w.names.tag + name)
	if !s.register(topic, "") || !s.confirm(ctx, registration{topic: topic}) {
		return fmt.Errorf("a simulated nsqd could not register with %s", home.Name)
	}
	w.tombstone(ctx, client, through, topic, s.producer)
	for end := time.Now().Add(w.opts.Tombstone + lookupsAfterExpiry); time.Now().Before(end); {
		for _, n := range w.nodes {
			w.lookup(ctx, client, n, topic, true)
			w.lookup(ctx, client, n, topic, false)
		}
		if !s.keepAlive(ctx, time.Now().Add(lookInterval)) {
			return errors.Join(ctx.Err(), fmt.Errorf("a tombstoned simulated nsqd lost its connection to %s", home.Name))
		}
	}
	return nil
}
