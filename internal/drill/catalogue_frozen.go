package drill

import (
	"context"
	"slices"
	"time"

	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

const (
	// listedLastWithin is how soon every member must list a frozen nsqraft nsqd last.
	listedLastWithin = 10 * time.Second
	// frozenAtMost is the timeout for that. It only ends the wait.
	frozenAtMost = 15 * time.Second
)

// frozenNSQD pauses the first nsqd of a topic, and measures how soon each member lists it last.
// go-nsq connects in the listed order, and waits a minute for a frozen nsqd.
func frozenNSQD(inj *injector) {
	topic := inj.load.NewTopic()
	nsqds := names(inj.env.NSQDs())
	first, address := inj.createOnEach(nsqds, topic)
	x := inj.begin(env.Fault{Kind: env.Pause}, first)
	frozen, cancel := context.WithTimeout(inj.ctx, frozenAtMost)
	defer cancel()
	for _, member := range inj.nodes() {
		if frozen.Err() != nil {
			break
		}
		probe := history.Probe{Name: "frozen nsqd listed last", Order: true, Bound: listedLastWithin, Begin: inj.effectiveFrom(x)}
		prober{inj, x, member}.measure(frozen, probe, topic, func(listed []string) bool {
			return len(listed) == len(nsqds) && listed[len(listed)-1] == address
		})
	}
	inj.endAll(x)
	for _, nsqd := range nsqds {
		inj.do(func(ctx context.Context) error { return inj.load.DeleteTopic(ctx, nsqd, topic) })
	}
}

// createOnEach creates topic on one nsqd at a time, which reveals their broadcast addresses. It
// returns the name and the address of the nsqd that lookups list first.
func (inj *injector) createOnEach(nsqds []string, topic string) (first, address string) {
	limited, cancel := context.WithTimeout(inj.ctx, recoveryTimeout)
	defer cancel()
	byAddress := make(map[string]string)
	for _, nsqd := range nsqds {
		inj.do(func(ctx context.Context) error { return inj.load.CreateTopic(ctx, nsqd, topic) })
		inj.do(func(context.Context) error {
			return inj.load.AwaitProducers(limited, inj.nodes()[0], topic, func(listed []string) bool {
				i := slices.IndexFunc(listed, func(a string) bool { return byAddress[a] == "" })
				if i >= 0 {
					byAddress[listed[i]] = nsqd
					address = listed[0]
				}
				return i >= 0
			})
		})
	}
	return byAddress[address], address
}
