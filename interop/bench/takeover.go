package main

import (
	"fmt"
	"net/http"
	"strings"
	"time"
)

// The backlog of a takeover has 40 MB, in each of two channels.
const (
	takeoverMessages = 40_000
	takeoverBody     = 1000
	takeoverChannels = 2
)

// takeoverGrowth compares a failover and a hand-over of many topics with those of one topic.
func (b *bench) takeoverGrowth() {
	const many = 1000
	sides := [2]side{b.sides()[0], {name: "with 1 topic", bin: b.nsqdBinary, overhead: true}}
	for _, r := range []struct {
		what  string
		goal  float64
		leave func(*daemon) error
	}{
		{"Failover, including its delay of 5 s,", 3, func(d *daemon) error {
			d.Kill()
			return nil
		}},
		{"Hand-over", 0, (*daemon).handOver},
	} {
		what := fmt.Sprintf("%s of 40 MB in %s topics, --sync-every=1", r.what, count(many))
		o, ok := b.try(trial{figures: []figure{duration(what)}, ours: sides[0], peers: sides[1:], rounds: usualRounds, measure: func(s side) ([]float64, error) {
			topics := many
			if s == sides[1] {
				topics = 1
			}
			took, err := b.takeOver(s, topics, r.leave)
			return []float64{took.Seconds()}, err
		}})
		if !ok {
			continue
		}
		result := duel{
			what: what, sides: sides, smaller: true, show: milliseconds, goal: r.goal,
			note: "two channels per topic; until the replica has queued all messages, which it replicates to a third nsqd",
		}.row([2]rates{o.ours[0], o.peers[0][0]})
		result.Group = "growth"
		b.report.add(result)
	}
}

// handOver starts a hand-over, and does not wait for it.
func (d *daemon) handOver() error {
	req, err := http.NewRequest(http.MethodPut, "http://"+d.http+"/config/drain", strings.NewReader("hand-over"))
	if err != nil {
		return err
	}
	return wantOK(readAnswer(client.Do(req)))
}

// takeOver starts three nsqds and fills one. It returns the time from the call of leave for that nsqd until
// its replica has queued the backlog.
func (b *bench) takeOver(s side, topics int, leave func(*daemon) error) (time.Duration, error) {
	defer b.scope()()
	registry, err := b.startCluster(s)
	if err != nil {
		return 0, err
	}
	data, err := b.dataWithTopics(topics, takeoverChannels)
	if err != nil {
		return 0, err
	}
	var nsqds []*daemon
	// The primary comes last, and fills faster without fsyncs.
	for _, n := range []struct{ data, sync string }{{"", "1"}, {"", "1"}, {data, "2500"}} {
		d, err := b.startNSQD(s, n.data, append(registry.lookupdFlags(), "--copies=2", "--copies-required=2", "--takeover-after=5s", "--sync-every="+n.sync)...)
		if err != nil {
			return 0, err
		}
		defer d.end()
		nsqds = append(nsqds, d)
	}
	primary, survivors := nsqds[2], nsqds[:2]
	if err := awaitCopy(survivors, primary, 0, true); err != nil {
		return 0, err
	}
	if err := fillInterleaved(primary.tcp, topics); err != nil {
		return 0, err
	}
	if err := awaitCopy(survivors, primary, takeoverMessages*takeoverChannels, true); err != nil {
		return 0, err
	}
	begun := time.Now()
	if err := leave(primary); err != nil {
		return 0, err
	}
	err = awaitCopy(survivors, primary, 0, false)
	return time.Since(begun), err
}

// fillInterleaved publishes the backlog to the topics of dataWithTopics in turn, so that each part of the
// copy has messages of all of them.
func fillInterleaved(addr string, topics int) error {
	const producers, batch = 16, 4
	clients, err := dialAllV2(addr, producers)
	if err != nil {
		return err
	}
	defer closeAllV2(clients)
	return each(producers, producers, func(i int) error {
		for k := i; k < takeoverMessages/batch; k += producers {
			if err := clients[i].do(mpubOf(fmt.Sprint("topic-", k%topics), batch, takeoverBody)); err != nil {
				return err
			}
		}
		return nil
	})
}

// awaitCopy waits until the holders store that many messages of the primary, and with inSync until one of
// them has a complete copy.
func awaitCopy(holders []*daemon, primary *daemon, messages int, inSync bool) error {
	return eventually(fmt.Sprintf("the copy has %d messages", messages), func() error {
		stored, complete := 0, false
		for _, d := range holders {
			var status struct {
				Kept []struct {
					Owner    string
					Messages int
					Complete bool
				}
			}
			if err := getJSON(d.http, "/copies", &status); err != nil {
				return err
			}
			for _, k := range status.Kept {
				if k.Owner == primary.http {
					stored, complete = stored+k.Messages, complete || k.Complete
				}
			}
		}
		if stored != messages || (inSync && !complete) {
			return fmt.Errorf("it has %d; complete: %v", stored, complete)
		}
		return nil
	})
}
