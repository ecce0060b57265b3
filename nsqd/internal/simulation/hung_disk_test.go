//go:build invariants

package simulation

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/testing/seeded"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// hangDisks stalls the host's disk, or sometimes the storage that all hosts share.
func (w *world) hangDisks(h *host, rng *rand.Rand) bool {
	if rng.IntN(4) > 0 {
		return diskFault(simdisk.Hanging)(w, h, rng)
	}

	seed := rng.Uint64()
	var faults sync.WaitGroup
	for _, h := range w.hosts {
		faults.Go(func() { diskFault(simdisk.Hanging)(w, h, seeded.Pinned(seed, 0)) }) // equally long
	}
	faults.Wait()
	return true
}

// probe returns the status and body of a response, or 0 and the error.
func (w *world) probe(address, path string) (int, string) {
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return w.clients.Dial(ctx, address) }
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := client.Get("http://" + address + path)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		return 0, err.Error()
	}
	return response.StatusCode, string(body)
}

// checkOffered checks that the host responds, and whether load balancers and the registry offer it to publishers.
func (w *world) checkOffered(h *host, want bool) error {
	for _, path := range []string{"/ping", "/livez", "/stats"} {
		if status, body := w.probe(h.httpAddress(), path); status != http.StatusOK {
			return fmt.Errorf("availability: %s of %v returns %d %s", path, h, status, body)
		}
	}
	status, reason := w.probe(h.httpAddress(), "/readyz?publish=true")
	_, producers := w.probe(lookupds[0], "/lookup?access=w&topic="+ordersA.topic)
	if listed := strings.Contains(producers, `"`+h.ip.String()+`"`); listed != want || (status == http.StatusOK) != want {
		return fmt.Errorf("availability: %v reports %q, and its listing for publishers is %v; want %v", h, reason, listed, want)
	}
	return nil
}

// measurePauses publishes to each host, and retries after errors. end returns the longest time without an
// acknowledgement, in the order of the hosts.
func (w *world) measurePauses(rng *rand.Rand) (end func() []time.Duration) {
	publishing, stop := context.WithCancel(w.running)
	pauses := make([]time.Duration, len(w.hosts))
	var publishers sync.WaitGroup
	for i, h := range w.hosts {
		rng, p := fork(rng), h.serving()
		publishers.Go(func() {
			for last := time.Now(); ctxtime.Sleep(publishing, upTo(rng, 200*time.Millisecond)); {
				conn, err := w.connect(p)
				if err == nil {
					_, err = w.publishTo(conn, ordersA.topic, 1, 0, func() int { return 100 })
					conn.Close()
				}
				pauses[i] = max(pauses[i], time.Since(last))
				if err == nil {
					last = time.Now()
				}
			}
		})
	}
	time.Sleep(time.Second + upTo(rng, time.Second))
	return func() []time.Duration {
		stop()
		publishers.Wait()
		return pauses
	}
}

func (w *world) setAllDisks(c simdisk.Condition) {
	for _, h := range w.hosts {
		h.currentDisk().SetCondition(c)
	}
}

// replicaIDs returns the ID of each host's replica.
func (w *world) replicaIDs() (ids []string) {
	for _, h := range w.hosts {
		ids = append(ids, h.serving().server.Replication.Status().KeeperID)
	}
	return ids
}

func (w *world) hasFailedOver() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.occurrences[string(failover)] > 0
}

func TestPublishersAndPrimariesLeaveAHungDisk(t *testing.T) {
	runScript(t, func(w *world, rng *rand.Rand) error {
		replica := pick(rng, w.replicaIDs()...)
		victim := slices.IndexFunc(w.hosts, func(h *host) bool { return h.serving().server.Replication.ID() == replica })
		h, end := w.hosts[victim], w.measurePauses(rng)

		defer w.begin(h.faultOf(simdisk.Hanging), "the disk of %v hangs", h)()
		h.currentDisk().SetCondition(simdisk.Hanging)
		time.Sleep(3 * time.Second)
		errs := []error{w.checkOffered(h, false)}
		time.Sleep(10 * time.Second)
		if !w.hasFailedOver() {
			errs = append(errs, errors.New("availability: no failover is complete after 13 s"))
		}
		for _, other := range w.hosts {
			errs = append(errs, w.checkOffered(other, other != h))
		}

		h.currentDisk().SetCondition(simdisk.Working)
		for i, pause := range end() {
			if i != victim && pause > 5*time.Second {
				errs = append(errs, fmt.Errorf("availability: publishes to %v paused for %v", w.hosts[i], pause))
			}
		}
		return errors.Join(errs...)
	})
}

func TestSlowDisksStayReady(t *testing.T) {
	runScript(t, func(w *world, rng *rand.Rand) error {
		defer w.measurePauses(rng)()
		w.setAllDisks(simdisk.Slow)
		defer w.setAllDisks(simdisk.Working)
		for range 40 {
			time.Sleep(time.Second / 2)
			if err := w.checkOffered(pick(rng, w.hosts...), true); err != nil {
				return err
			}
		}
		return nil
	})
}

func TestStallOfAllDisksEndsWithoutAFailover(t *testing.T) {
	for _, stall := range []time.Duration{3 * time.Second, 8 * time.Second, 25 * time.Second} {
		runScript(t, func(w *world, rng *rand.Rand) error {
			replicas, end := w.replicaIDs(), w.measurePauses(rng)
			for _, h := range w.hosts {
				defer w.begin(h.faultOf(simdisk.Hanging), "the disk of %v hangs for %v", h, stall)()
			}
			w.setAllDisks(simdisk.Hanging)
			time.Sleep(stall)
			w.setAllDisks(simdisk.Working)
			time.Sleep(5 * time.Second)

			switch pause := slices.Max(end()); {
			case pause > stall+2*time.Second:
				return fmt.Errorf("availability: a stall of %v paused publishes for %v", stall, pause)
			case w.hasFailedOver():
				return fmt.Errorf("availability: a stall of %v caused a failover", stall)
			case w.SyncEvery == 1 && stall < 10*time.Second && !slices.Equal(replicas, w.replicaIDs()):
				return fmt.Errorf("availability: a stall of %v moved a copy", stall)
			}
			return w.checkOffered(pick(rng, w.hosts...), true)
		})
	}
}

func TestBriefStallOfAllDisksMovesNoCopyOfAnIdlePrimary(t *testing.T) {
	runScript(t, func(w *world, rng *rand.Rand) error {
		time.Sleep(10*time.Second + upTo(rng, 5*time.Second))
		replicas := w.replicaIDs()
		for _, h := range w.hosts {
			defer w.begin(h.faultOf(simdisk.Hanging), "the disk of %v hangs", h)()
		}
		w.setAllDisks(simdisk.Hanging)
		time.Sleep(6 * time.Second)
		w.setAllDisks(simdisk.Working)
		time.Sleep(5 * time.Second)
		if w.hasFailedOver() || !slices.Equal(replicas, w.replicaIDs()) {
			return errors.New("availability: the stall caused a failover, or moved a copy")
		}
		return nil
	})
}
