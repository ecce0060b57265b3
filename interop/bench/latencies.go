package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"
)

// latencies measures publish-to-delivery latency at half of upstream's maximum rate.
func (b *bench) latencies() {
	half, err := b.upstreamPublishRate()
	if err != nil {
		b.fail("Publish-to-delivery latency", err)
		return
	}
	half /= 2
	for _, load := range []struct {
		name, what, identity string
		rate                 float64
	}{
		{"half of upstream's maximum", fmt.Sprintf("%.0f PUB/s (half of upstream's maximum)", half), `{}`, half},
		{"output buffering disabled", fmt.Sprintf("%.0f PUB/s, output buffering disabled", half), `{"output_buffer_size":-1}`, half},
	} {
		const what = "Publish-to-delivery latency, "
		b.duels(func(s side) ([]float64, error) {
			d, err := b.startWithTopic(s, 1, unsynced, inMemory)
			if err != nil {
				return nil, err
			}
			defer d.end()
			took, err := latency(d.tcp, load.identity, load.rate, b.window)
			return took.medianAndTail(), err
		}, duel{
			name: what + load.name, what: what + "p50, " + load.what, goal: notWorse, smaller: true, show: milliseconds,
		}, duel{
			what: what + "p99, " + load.what, goal: notWorse, smaller: true, show: milliseconds,
		})
	}
}

// upstreamPublishRate returns the single PUBs per second that upstream accepts from four publishers.
func (b *bench) upstreamPublishRate() (float64, error) {
	defer b.scope()()
	d, err := b.startWithTopic(b.sides()[1], 1, unsynced, inMemory)
	if err != nil {
		return 0, err
	}
	n, took, err := publish(d.tcp, 4, withBody("PUB t", make([]byte, messageSize)), b.window)
	return perSecond(n, took), err
}

// latency publishes single messages from four publishers at a total of rate per second, and
// returns each message's latency to the consumer.
func latency(addr, identity string, rate float64, during time.Duration) (samples, error) {
	const clients = 4
	consumer, err := dialV2(addr, identity)
	if err != nil {
		return nil, err
	}
	if err := consumer.subscribe("t", "c0", readyCount); err != nil {
		return nil, err
	}
	begun := time.Now()
	var took samples
	var consuming sync.WaitGroup
	consuming.Go(func() {
		consumer.consume(func(body []byte) bool { // ends with the connection
			took = append(took, time.Since(begun)-time.Duration(binary.BigEndian.Uint64(body)))
			return true
		})
	})
	producers, err := dialAllV2(addr, clients)
	if err != nil {
		return nil, err
	}
	defer closeAllV2(producers)
	// Each publisher follows its own schedule and catches up if it is late.
	gap := time.Duration(float64(time.Second) * clients / rate)
	err = each(clients, clients, func(i int) error {
		command := withBody("PUB t", make([]byte, messageSize))
		stamp := command[len(command)-messageSize:]
		for at := begun.Add(gap * time.Duration(i) / clients); at.Before(begun.Add(during)); at = at.Add(gap) {
			time.Sleep(time.Until(at))
			binary.BigEndian.PutUint64(stamp, uint64(time.Since(begun)))
			if err := producers[i].do(command); err != nil {
				return err
			}
		}
		return nil
	})
	time.Sleep(300 * time.Millisecond) // upstream may buffer the last message for 250 ms
	consumer.conn.Close()
	consuming.Wait()
	if len(took) == 0 && err == nil {
		err = errors.New("no message was delivered")
	}
	return took, err
}
