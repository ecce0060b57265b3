package workload

import (
	"context"
	"sync"
	"time"
)

const (
	maxUniqueProducers = 500 // maximum concurrent unique producers
	maxLingering       = 60  // maximum unique producers that stay connected; the oldest is evicted
	maxVanished        = 10
	maxLifetime        = 4 * time.Second // maximum time until a departing unique producer leaves
)

// startUniqueProducers starts unique producers at a constant rate.
func (w *Workload) startUniqueProducers() {
	number := 0
	every(w.load, time.Second/time.Duration(w.opts.Unique), func() {
		if w.guests.Load() >= maxUniqueProducers {
			return
		}
		w.guests.Add(1)
		i := number
		number++
		w.loading.Add(1)
		arrived := sync.OnceFunc(w.loading.Done) // the final reads must see its registration
		if !w.goRun(func() {
			defer w.guests.Add(-1)
			defer arrived()
			w.runUniqueProducer(i, arrived)
		}) {
			arrived()
		}
	})
}

// runUniqueProducer runs one unique producer. It connects, registers one topic and calls arrived. It then
// randomly unregisters, disconnects, goes silent or stays connected.
func (w *Workload) runUniqueProducer(i int, arrived func()) {
	rng := w.rng(kindUnique, i)
	n := w.nodes[rng.IntN(len(w.nodes))]
	client := w.rec.Client()
	s := w.connect(w.run, client, n, w.names.producer("u", i), stockTimeout)
	if s == nil {
		return
	}
	defer s.close()

	topic, channel := w.names.unique(rng), ""
	if rng.IntN(4) == 0 {
		channel = "c"
	}
	if !s.register(topic, channel) {
		return
	}
	if rng.IntN(2) == 0 {
		w.lookup(w.run, client, n, topic, false) // check read-your-writes on the same member
	}
	arrived()

	going := time.Now().Add(time.Duration(rng.Int64N(int64(maxLifetime))))
	switch dice := rng.IntN(100); {
	case dice < 25:
		if s.keepAlive(w.load, going) && w.load.Err() == nil && s.unregister(topic, "") {
			s.keepAlive(w.load, time.Now().Add(time.Second))
		}
	case dice < 65:
		s.keepAlive(w.load, going)
	case dice < 67 && w.vanished.Add(1) <= maxVanished:
		if s.keepAlive(w.load, going) && w.load.Err() == nil {
			s.vanish()
			<-w.run.Done()
			return
		}
	default:
		w.linger(s)
		return
	}

	// A producer that is connected when the load stops stays for the final reads.
	if w.load.Err() != nil {
		s.keepAlive(w.run, time.Time{})
	}
}

// linger keeps s alive until a newer producer evicts it or Run ends.
func (w *Workload) linger(s *session) {
	ctx, leave := context.WithCancel(w.run)
	defer leave()
	w.lodgers.add(leave)
	s.keepAlive(ctx, time.Time{})
}

// lingeringProducers holds the unique producers that stay connected, oldest first.
type lingeringProducers struct {
	mu    sync.Mutex
	leave []context.CancelFunc
}

func (l *lingeringProducers) add(leave context.CancelFunc) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.leave = append(l.leave, leave)
	if len(l.leave) > maxLingering {
		l.leave[0]()
		l.leave = l.leave[1:]
	}
}
