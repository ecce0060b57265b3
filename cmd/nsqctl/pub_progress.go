package main

import (
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"nsqraft/internal/admin/format"
)

const (
	// redrawInterval is the time between two updates of the progress line.
	redrawInterval = 250 * time.Millisecond

	// eraseLine moves a terminal's cursor to the start of the line, and erases the line.
	eraseLine = "\r\x1b[K"
)

// A pubProgress shows the number of published messages in the last line of stderr.
type pubProgress struct {
	console *console
	sent    atomic.Int64
	stopped chan struct{}
	updater sync.WaitGroup

	mu    sync.Mutex // serializes writes to stderr
	drawn bool
}

// startProgress returns a pubProgress, which the caller must stop. Unless visible is set, it only
// passes on notes.
func startProgress(con *console, visible bool) *pubProgress {
	p := &pubProgress{console: con, stopped: make(chan struct{})}
	if visible {
		p.updater.Go(p.update)
	}
	return p
}

// update redraws the line until stop is called.
func (p *pubProgress) update() {
	start := time.Now()
	ticker := time.NewTicker(redrawInterval)
	defer ticker.Stop()
	for {
		select {
		case <-p.stopped:
			return
		case <-ticker.C:
			p.draw(time.Since(start))
		}
	}
}

func (p *pubProgress) draw(elapsed time.Duration) {
	sent := p.sent.Load()
	rate := int64(float64(sent) / elapsed.Seconds())

	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(p.console.stderr, "%spublishing: %s, %s per second", eraseLine, format.Count(sent, "message"), format.Integer(rate))
	p.drawn = true
}

// note is console.note for use until stop. The note replaces the progress line.
func (p *pubProgress) note(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.eraseLocked()
	p.console.note(format, args...)
}

// stop ends the updates and erases the line.
func (p *pubProgress) stop() {
	close(p.stopped)
	p.updater.Wait()

	p.mu.Lock()
	defer p.mu.Unlock()
	p.eraseLocked()
}

func (p *pubProgress) eraseLocked() {
	if p.drawn {
		io.WriteString(p.console.stderr, eraseLine)
		p.drawn = false
	}
}
