package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"
)

// latencies measures publish-to-delivery latency at half of upstream's maximum rate and at a
// low rate.
func (b *bench) latencies() error {
	stock := b.sides()[1]
	d, err := b.startWithTopic(stock, 1, inMemory)
	if err != nil {
		return err
	}
	n, took, err := publish(d.tcp, 4, withBody("PUB t", make([]byte, messageSize)), b.window)
	d.end()
	if err != nil {
		return err
	}
	half := perSecond(n, took) / 2
	for _, load := range []struct {
		name, identity string
		rate           float64
	}{
		{fmt.Sprintf("%.0f PUB/s (half of upstream's maximum)", half), `{}`, half},
		{fmt.Sprintf("%.0f PUB/s, output buffering disabled", half), `{"output_buffer_size":-1}`, half},
		{"100 PUB/s", `{}`, 100},
	} {
		var p99 [2]rates
		err := b.duel(duel{
			what: "Publish-to-delivery latency, p50, " + load.name, goal: notWorse, smaller: true, show: milliseconds,
			measure: func(s side) (float64, error) {
				d, err := b.startWithTopic(s, 1, inMemory)
				if err != nil {
					return 0, err
				}
				defer d.end()
				took, err := latency(d.tcp, load.identity, load.rate, b.window)
				i := 0
				if s == stock {
					i = 1
				}
				p99[i] = append(p99[i], took.quantile(.99).Seconds())
				return took.quantile(.5).Seconds(), err
			},
		})
		if err != nil {
			return err
		}
		ratio := p99[0].over(p99[1])
		b.report.add(row{
			Group: "nsqd", What: "Publish-to-delivery latency, p99, " + load.name, Ours: milliseconds(p99[0]), Peer: "upstream " + milliseconds(p99[1]),
			Ratio: ratio.ratioText(), Worse: worse(ratio.median(), true), Goal: fmt.Sprintf("≤ %g", notWorse), Verdict: verdict(ratio.median() <= notWorse),
		})
	}
	return nil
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
