package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"time"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
	"nsqraft/nsqd/internal/idset"
)

// This file has the hooks for package legacy. A relayed link leads to an nsqd without an ID. To
// the Primary, that nsqd looks like a holder whose copy is empty and that the record never names.

// Legacy supports nsqds and files of version 0.4.0 and earlier. Only Relay may block or call the
// Primary.
type Legacy interface {
	// Recalled reports whether the primary knows the outcome of any failover in format 1. Delivery,
	// links and the record wait for that. previous is the HTTP address of its replica in that
	// format, or "".
	Recalled() (previous string, done bool)
	// Relay drives a relayed link with Translate, until it ends.
	Relay(ctx context.Context, l *Link, conn *Conn) error
	// Converting reports whether a copy of the primary is about to be adopted.
	Converting(primary string) bool
}

// A Stream receives the requests of a relayed link. Its methods do not retain their arguments.
type Stream interface {
	// Begin precedes all changes, and lists the existing queues.
	Begin(queues []string)
	Put(Batch) error
	// Finish may list messages that were never put.
	Finish(queue string, keys []idset.Range) error
	Requeue(queue string, key uint64, attempts uint16, until int64)
	Create(queue string)
	Delete(queue string)
	// Complete reports that all unfinished messages were put. It may be repeated.
	Complete()
	// Leave reports that the primary exits. With handOver, the replica is to deliver its messages.
	Leave(handOver bool)
	// Flush returns once the replica has acknowledged everything. It is also the heartbeat.
	Flush() error
}

// relayedID stands for the ID of the holder on a relayed link.
const relayedID = "RELAYED"

// errUpgraded ends a relayed link that is no longer needed.
var errUpgraded = errors.New("an upgraded nsqd is available")

// Holder returns the HTTP address of the other nsqd.
func (l *Link) Holder() string { return l.node.HTTP }

// Assign reports whether the registry names the holder of a relayed link as the replica in format
// 1. problem is nil if it does.
func (l *Link) Assign(problem error) {
	p := l.p
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case l.assigned, l.phase == ended:
	case problem != nil:
		p.explain("all messages are replicated to " + l.node.TCP +
			", but failover is not possible until the registry records that replica: " + problem.Error())
	default:
		l.assigned = true
		p.placement.linkProblem = ""
		p.advanceSwitchover()
	}
}

// Translate drives a relayed link, whose holder understands only the protocol of version 0.4.0. s speaks
// that protocol. Translate takes each request that the Primary has queued, passes its content to s, and waits
// until s has flushed it. It then gives the link the response that a current holder would have sent, so the
// Primary needs no special case. The hello is answered with the summary of an empty copy, which makes the
// Primary send all its messages.
//
// Translate returns nil when the link ends, or the first error of s or of decoding a request.
func (l *Link) Translate(s Stream) error {
	for {
		for command := l.Next(); command != nil; command = l.Next() {
			// A request starts with its kind and its number. A response starts with that number and its flags.
			request := command[commandHeader:]
			kind, number := requestKind(request[0]), binary.BigEndian.Uint64(request[1:])
			response := append(binary.BigEndian.AppendUint64(nil, number), 0)

			var err error
			if kind == requestHello {
				response = appendWithHeader(response, summary{Holder: relayedID})
				s.Begin(l.p.OpenQueues())
			} else {
				err = translate(s, kind, request[requestHeader:])
			}
			if err == nil {
				err = s.Flush()
			}
			if err != nil {
				return err
			}

			l.Receive(response)
		}

		// Records that are not urgent wait briefly, so that several share one request.
		select {
		case <-l.urgent:
		case <-l.lazy:
			select {
			case <-l.urgent:
			case <-time.After(linger):
			}
		case <-l.done:
			return nil
		}
	}
}

// translate passes the records of one request to s, and then the meaning of the request itself. It omits
// recordUnfinished, because the protocol of version 0.4.0 cannot verify a copy.
func translate(s Stream, kind requestKind, payload []byte) error {
	records, err := decodeRecords(payload)
	if err != nil {
		return err
	}
	for _, r := range records {
		switch queue := r.queues[0]; {
		case r.kind == recordPut:
			err = s.Put(Batch{Queues: r.queues, Frames: r.frames, Until: r.until})
		case r.kind == recordFinish:
			err = s.Finish(queue, r.keys)
		case r.kind == recordRequeue:
			s.Requeue(queue, r.keys[0].First, r.attempts, r.until)
		case r.kind == recordQueue && r.flags&flagDeleted != 0:
			s.Delete(queue)
		case r.kind == recordQueue: // the old protocol has no pauses, so the other flags are ignored
			s.Create(queue)
		}
		if err != nil {
			return err
		}
	}

	switch kind {
	case requestSync: // it follows the last message of the backlog
		s.Complete()
	case requestLeave, requestHandOff:
		s.Leave(kind == requestHandOff)
	}
	return nil
}

// describeRelay corrects the status if the link is relayed. p.mu is held.
func (l *Link) describeRelay(s *cluster.OwnCopies) {
	if !l.relayed {
		return
	}
	s.KeeperID, s.Problem = "", ""
	s.Complete = l == l.p.inSync()
	if s.Complete {
		s.State = cluster.ReplicationInSync
	} else if l.phase == synced {
		s.Problem = l.p.placement.linkProblem
	}
}

// OpenQueues returns the sorted names of the existing queues.
func (p *Primary) OpenQueues() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.open))
}

func (p *Primary) recalled() bool {
	if p.o.Legacy == nil {
		return true
	}
	_, done := p.o.Legacy.Recalled()
	return done
}

// olderCopy returns the index of the candidate that precedes the usual order because of a copy in
// format 1, or -1. That is the previous replica, or else an upgraded nsqd that is busy converting,
// if the alternative is a relayed link. mu is held.
func (p *Primary) olderCopy(candidates []replicaset.Node) int {
	if p.o.Legacy == nil {
		return -1
	}
	wasBusy := func(n replicaset.Node) bool { return isBusy(p.placement.failures[n.TCP].err) }
	previous, _ := p.o.Legacy.Recalled()
	i := slices.IndexFunc(candidates, func(n replicaset.Node) bool {
		return previous != "" && n.HTTP == previous && (p.placement.failures[n.TCP].err == nil || wasBusy(n))
	})
	switch {
	case i >= 0 && candidates[i].ID != "":
		return i
	case slices.ContainsFunc(candidates, p.upgraded), !slices.ContainsFunc(candidates, func(n replicaset.Node) bool { return n.ID == "" }):
		return -1
	case slices.ContainsFunc(candidates, wasBusy):
		return slices.IndexFunc(candidates, wasBusy)
	}
	return i
}

// upgraded reports whether n can be recorded as a replica, and has not failed recently. Each vain
// attempt to leave a relayed link costs a resend. mu is held.
func (p *Primary) upgraded(n replicaset.Node) bool {
	return n.ID != "" && !p.registry.unsupported && p.o.Now().Sub(p.placement.failures[n.TCP].at) > time.Minute
}

// leaveRelay ends a relayed link if the next link would lead to an upgraded nsqd.
func (p *Primary) leaveRelay(self replicaset.Node, nodes []replicaset.Node) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.main
	if l == nil || !l.relayed || l.handOver != nil {
		return
	}
	maps.DeleteFunc(p.placement.failures, func(_ string, f failure) bool { return p.o.Now().Sub(f.at) > time.Minute })
	if best, _ := p.candidates(self, nodes, false); len(best) > 0 && p.upgraded(best[0].Node) {
		l.end(errUpgraded)
	}
}
