package drill

import (
	"context"
	"slices"
	"time"

	"nsqraft/cmd/nsqdrill/drill/env"
	"nsqraft/cmd/nsqdrill/drill/history"
)

const (
	// listedLastWithin is how soon every member must list a frozen nsqraft nsqd last.
	listedLastWithin = 10 * time.Second
	// frozenAtMost is the timeout for that. It only ends the wait.
	frozenAtMost = 15 * time.Second
)

// frozenNSQD pauses the first nsqd of a topic, and measures how soon each member lists it last.
// go-nsq connects in the listed order, and waits a minute for a frozen nsqd.
func frozenNSQD(b *injector) {
	topic, nsqds := b.load.NewTopic(), names(b.env.NSQDs())
	first, address := b.createOnEach(nsqds, topic)
	x := b.begin(env.Fault{Kind: env.Pause}, first)
	frozen, cancel := context.WithTimeout(b.ctx, frozenAtMost)
	defer cancel()
	for _, member := range b.nodes() {
		if frozen.Err() != nil {
			break
		}
		probe := history.Probe{Name: "frozen nsqd listed last", Order: true, Bound: listedLastWithin, Begin: x.record.Begin}
		prober{b, x, member}.measure(frozen, probe, topic, func(listed []string) bool {
			return len(listed) == len(nsqds) && listed[len(listed)-1] == address
		})
	}
	b.endAll(x)
	for _, nsqd := range nsqds {
		b.do(func(ctx context.Context) error { return b.load.DeleteTopic(ctx, nsqd, topic) })
	}
}

// createOnEach creates topic on one nsqd at a time, which reveals their broadcast addresses. It
// returns the name and the address of the nsqd that lookups list first.
func (b *injector) createOnEach(nsqds []string, topic string) (first, address string) {
	limited, cancel := context.WithTimeout(b.ctx, recoveryTimeout)
	defer cancel()
	byAddress := make(map[string]string)
	for _, nsqd := range nsqds {
		b.do(func(ctx context.Context) error { return b.load.CreateTopic(ctx, nsqd, topic) })
		b.do(func(context.Context) error {
			return b.load.AwaitProducers(limited, b.nodes()[0], topic, func(listed []string) bool {
				i := slices.IndexFunc(listed, func(a string) bool { return byAddress[a] == "" })
				if i >= 0 {
					byAddress[listed[i]], address = nsqd, listed[0]
				}
				return i >= 0
			})
		})
	}
	return byAddress[address], address
}
