package localcluster

import (
	"net"
	"time"

	"nsqraft/internal/ctxtime"
)

const (
	chunkSize   = 16 << 10 // bytes, between members
	clientChunk = 4 << 10  // bytes; smaller because there may be thousands of clients
	maxChunks   = 16       // chunks in transit; beyond that the sender blocks, as on a full TCP window
)

// A pipe is one direction of a proxied connection. read queues chunks from src, and write
// delivers each when it is due and the link is open.
type pipe struct {
	src    net.Conn
	net    *network
	link   transfer        // without a size
	stop   <-chan struct{} // cancels all waits when closed
	size   int             // maximum chunk size, in bytes
	chunks chan chunk
	over   chan struct{} // closed when reading from src has ended
}

type chunk struct {
	bytes []byte
	late  bool
	due   time.Time
}

func newPipe(src net.Conn, n *network, l transfer, size int, stop <-chan struct{}) *pipe {
	return &pipe{src: src, net: n, link: l, size: size, stop: stop, chunks: make(chan chunk, maxChunks), over: make(chan struct{})}
}

func (p *pipe) push(b []byte) {
	late := p.net.latency(p.link.Link, len(b))
	select {
	case p.chunks <- chunk{b, late > 0, time.Now().Add(late)}:
	case <-p.stop:
	}
}

// read queues data from src until EOF or an error.
func (p *pipe) read() {
	defer close(p.chunks)
	defer close(p.over)
	buf := make([]byte, p.size)
	for {
		n, err := p.src.Read(buf)
		if n > 0 {
			p.push(append([]byte(nil), buf[:n]...))
		}
		if err != nil {
			return
		}
	}
}

// drain discards the remaining chunks until read returns.
func (p *pipe) drain() {
	for range p.chunks {
	}
}

// write copies the queued chunks to dst. It returns when src has ended and that event has
// crossed the link after the data, when a write fails, or when stop is closed.
func (p *pipe) write(dst net.Conn) {
	for c := range p.chunks {
		data := p.link
		data.size = len(c.bytes)
		if !wait(time.Until(c.due), p.stop) || !p.net.await(p.stop, data) {
			return
		}
		p.net.passed(p.link.Link, data.size, c.late)
		if _, err := dst.Write(c.bytes); err != nil {
			return
		}
	}
	// EOF is delayed and held back like data.
	if wait(p.net.latency(p.link.Link, 0), p.stop) {
		p.net.await(p.stop, p.link)
	}
}

// wait sleeps for d. It returns false if stop is closed first.
func wait(d time.Duration, stop <-chan struct{}) bool {
	return d <= 0 || ctxtime.SleepOrStop(stop, d)
}
