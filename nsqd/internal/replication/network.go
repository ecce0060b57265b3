package replication

import (
	"context"
	"errors"
	"sync"
	"time"
)

const (
	// linger is how long finishes, requeues and queue changes are delayed, so that they are batched.
	linger = 5 * time.Millisecond
	// tickInterval is the interval between calls of Link.Tick.
	tickInterval = 250 * time.Millisecond

	// maxResponse bounds a summary or a fetched batch, in bytes.
	maxResponse = 1 << 30
)

// A tcpNetwork runs links over protocol V2.
type tcpNetwork struct {
	ctx   context.Context // ends all links
	peers Peers
	links sync.WaitGroup
}

// Connect implements Network.
func (n *tcpNetwork) Connect(l *Link) {
	n.links.Go(func() {
		conn, err := n.peers.Dial(n.ctx, l.Address())
		if err != nil {
			l.Fail(err)
			return
		}
		conn.receiving = l.Progress
		var all sync.WaitGroup
		all.Go(func() { l.Fail(writeRequests(l, conn)) })
		all.Go(func() { l.Fail(readResponses(l, conn)) })
		all.Go(func() { work(l) })
		n.watch(l, conn)
		conn.Close()
		all.Wait()
	})
}

// watch returns when the link has ended.
func (n *tcpNetwork) watch(l *Link, conn *Conn) {
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := conn.Check(); err != nil {
				l.Fail(err)
			}
			l.Tick()
		case <-n.ctx.Done():
			l.p.mu.Lock()
			l.p.left = true
			l.end(n.ctx.Err())
			l.p.mu.Unlock()
		case <-l.done:
			return
		}
	}
}

// writeRequests writes the link's requests to conn until the link ends or a write fails.
func writeRequests(l *Link, conn *Conn) error {
	lingering := time.NewTimer(linger)
	defer lingering.Stop()
	for {
		for data := l.Next(); data != nil; data = l.Next() {
			if _, err := conn.Write(data); err != nil {
				// A replica closes the connection after an error frame. That frame is the better explanation,
				// so readResponses gets a moment to end the link with it.
				select {
				case <-l.done:
				case <-time.After(tickInterval):
				}
				return err
			}
		}

		// l.urgent signals a request, such as a publish, that is written at once. l.lazy signals records, such as
		// finishes, that wait for linger or for the next urgent request, so that one request carries several of them.
		select {
		case <-l.urgent:
			continue
		case <-l.lazy:
			lingering.Reset(linger)
		case <-l.done:
			return nil
		}
		select { // this wait is short, so it need not watch l.done
		case <-l.urgent:
		case <-lingering.C:
		}
	}
}

func readResponses(l *Link, conn *Conn) error {
	for {
		response, err := conn.Response(maxResponse)
		if errors.Is(err, errUnknownCommand) {
			return TooOld(l.node.HTTP)
		} else if err != nil {
			return err
		}
		l.Receive(response)
	}
}

func work(l *Link) {
	defer l.Release()
	for {
		for l.Work() {
		}
		select {
		case <-l.workable:
		case <-l.done:
			return
		}
	}
}
