package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
)

// queued compares the memory (RSS) per message of nsqraft and upstream nsqd with a million messages
// queued, for one channel and for five.
func (b *bench) queued() {
	const messages = 1_000_000
	for _, channels := range []int{1, 5} {
		b.duel(duel{
			what: fmt.Sprintf("Memory (RSS) per message of 200 B with a million queued, %s", counted(channels, "channel")), goal: notWorse, smaller: true, peerOnce: true,
			show: byteCount,
			measure: func(s side) (float64, error) {
				bytes, err := b.waiting(s, messages, channels)
				return bytes / messages, err
			},
		})
	}
}

// waiting returns the growth of resident memory, in bytes, from queuing the given number of
// messages in each channel.
func (b *bench) waiting(s side, messages, channels int) (float64, error) {
	d, err := b.startWithTopic(s, channels, unsynced, inMemory)
	if err != nil {
		return 0, err
	}
	defer d.end()
	before, err := usageOf(d.Process)
	if err != nil {
		return 0, err
	}
	if err := fillTopic(d.tcp, "t", messages); err != nil {
		return 0, err
	}
	if err := d.settled("t", messages); err != nil {
		return 0, err
	}
	after, err := usageOf(d.Process)
	return float64(after.since(before).resident), err
}

// collecting measures the longest garbage collection pause while publishing with a million
// messages queued.
func (b *bench) collecting() {
	const messages = 1_000_000
	b.duel(duel{
		what: "Longest garbage collection pause with a million queued, while publishing", goal: notWorse, smaller: true, peerOnce: true, show: milliseconds,
		measure: func(s side) (float64, error) {
			d, err := b.startWithTopic(s, 1, unsynced, inMemory)
			if err != nil {
				return 0, err
			}
			defer d.end()
			if err := fillTopic(d.tcp, "t", messages); err != nil {
				return 0, err
			}
			if _, _, err := publish(d.tcp, 4, withBody("PUB t", make([]byte, messageSize)), b.window); err != nil {
				return 0, err
			}
			a, err := get(d.http, "/stats?format=json&include_clients=false")
			if err := wantOK(a, err); err != nil {
				return 0, err
			}
			var stats struct {
				Memory struct {
					Pause float64 `json:"gc_pause_usec_100"`
				} `json:"memory"`
			}
			err = json.Unmarshal(a.body, &stats)
			return stats.Memory.Pause / 1e6, err
		},
	})
}

// idling measures the memory and CPU of 1,000 idle topics with 3 channels each.
func (b *bench) idling() {
	const topics, channels = 1000, 3
	what := fmt.Sprintf("%d idle topics × %d channels: ", topics, channels)
	b.duels(func(s side) ([]float64, error) {
		data, err := b.dataWithTopics(topics, channels)
		if err != nil {
			return nil, err
		}
		d, err := b.startNSQD(s, data, unsynced)
		if err != nil {
			return nil, err
		}
		defer d.end()
		time.Sleep(time.Second)
		before, err := usageOf(d.Process)
		if err != nil {
			return nil, err
		}
		during := 4 * b.window
		time.Sleep(during)
		after, err := usageOf(d.Process)
		return []float64{float64(after.resident), after.since(before).cpu.Seconds() / during.Seconds()}, err
	}, duel{
		what: what + "memory (RSS)", goal: notWorse, smaller: true, peerOnce: true, show: size,
	}, duel{
		what: what + "CPU, as a share of one core", goal: notWorse, smaller: true, show: percent,
	})
}

// idleMetadata returns an nsqd.dat.
func idleMetadata(topics, channels int) []byte {
	var b bytes.Buffer
	b.WriteString(`{"topics":[`)
	for i := range topics {
		if i > 0 {
			b.WriteByte(',')
		}
		fmt.Fprintf(&b, `{"name":"topic-%d","paused":false,"channels":[`, i)
		for k := range channels {
			if k > 0 {
				b.WriteByte(',')
			}
			fmt.Fprintf(&b, `{"name":"channel-%d","paused":false}`, k)
		}
		b.WriteString(`]}`)
	}
	b.WriteString(`],"version":"1.3.0"}`)
	return b.Bytes()
}
