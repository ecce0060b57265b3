package history

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
)

// losesMemory contains the fault kinds that make an nsqd lose the messages in its memory.
var losesMemory = map[string]bool{"kill": true, "power_cut": true, "wipe": true}

// inTransit is how long an acknowledged message may be missing from an nsqd's statistics while
// it moves from the topic's queue to the channels' queues.
const inTransit = 250 * time.Millisecond

// unreportedBacklogWindow applies if an nsqd did not report its backlog before it was killed. Messages
// acknowledged within this time before the kill may be lost. Older messages have reached a
// consumer or are queued, and the number of queued messages is unknown.
const unreportedBacklogWindow = time.Second

// A reportedPlace is the part of a reported backlog that one cause can destroy.
type reportedPlace struct {
	held *Held
	from string
}

// losses attributes missing deliveries to the faults that may have destroyed their messages.
type losses struct {
	attributed map[reportedPlace]int
	tolerated  map[string]map[string]int // by cause, and then by nsqd and fault
	undecided  map[string]int            // by the place whose backlog was not reported
}

func newLosses() *losses {
	return &losses{attributed: make(map[reportedPlace]int), tolerated: make(map[string]map[string]int), undecided: make(map[string]int)}
}

// excuses reports whether a fault can explain that the message published by op never reached c,
// and counts the loss. The publish must have started before the nsqd was killed.
//
// Losses are limited to the backlog that the nsqd reported, plus messages acknowledged shortly
// before that report or after it. Without a report, messages acknowledged shortly before the
// kill may be lost, and any other loss is counted as undecidable.
func (l *losses) excuses(e *evidence, op *Op, c channelAt) bool {
	undecided := ""
	for i := range e.run.Faults {
		f := &e.run.Faults[i]
		held, told := f.held(c)
		if held == nil && told {
			continue // the nsqd did not have the channel
		}
		var report Held
		if held != nil {
			report = *held
		}

		for _, x := range e.exposures(f, op, report) {
			name := fmt.Sprintf("%s in fault %d", op.Node, f.ID)
			place := reportedPlace{held, x.from}
			switch {
			case held != nil && op.Return < held.At-inTransit:
				if l.attributed[place] == x.limit {
					continue
				}
				l.attributed[place]++
			case held == nil && op.Return < f.Begin-unreportedBacklogWindow:
				undecided = "in the memory of " + name
				if e.run.Header.Durability[op.Node].Written {
					undecided = "on the disk of " + name
				}
				continue
			}
			if l.tolerated[x.from] == nil {
				l.tolerated[x.from] = make(map[string]int)
			}
			l.tolerated[x.from][name]++
			return true
		}
	}

	if undecided != "" {
		l.undecided[undecided]++
	}
	return undecided != ""
}

// report adds the tolerated losses to f, and makes f inconclusive if any loss is undecidable.
func (l *losses) report(f *finding) {
	for _, place := range slices.Sorted(maps.Keys(l.undecided)) {
		f.markInconclusive("%s may have been %s, which did not report its backlog before the fault",
			numbered(l.undecided[place], "missing delivery"), place)
	}

	for _, from := range slices.Sorted(maps.Keys(l.tolerated)) {
		var shares []string
		total := 0
		for name, n := range l.tolerated[from] {
			shares = append(shares, fmt.Sprintf("%d on %s", n, name))
			total += n
		}
		slices.Sort(shares)
		f.Stated += total
		f.Losses = append(f.Losses, Loss{From: from, Deliveries: total})
		f.Observed += fmt.Sprintf("; %d tolerated %s from %s (%s)", total, format.Verb(total, "loss", "losses"), from, strings.Join(shares, ", "))
	}
}

// held returns the backlog that f's target reported for c, or nil. told is false if the nsqd
// reported nothing for any channel.
func (f *Fault) held(c channelAt) (held *Held, told bool) {
	for i := range f.Held {
		h := &f.Held[i]
		if h.Node != c.node {
			continue
		}
		told = true
		if h.Topic == c.topic && h.Channel == c.channel {
			return h, true
		}
	}
	return nil, told
}
