package drill

import (
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"nsqraft/cmd/internal/wrap"
	"nsqraft/cmd/nsqdrill/drill/history"
	"nsqraft/cmd/nsqdrill/drill/workload"
)

// screenEvery is the interval between status lines on a terminal.
const (
	screenEvery = time.Second
	plainEvery  = 5 * time.Second // the interval when the output is not a terminal
)

// eraseLine clears the current row of a terminal, and moves the cursor to its start.
const eraseLine = "\r\x1b[K"

// A screen prints progress: the active fault, the leader and the workload's rates.
type screen struct {
	mu       sync.Mutex
	out      io.Writer // nil disables output
	terminal bool
	status   bool   // the last line is a status line to overwrite
	broken   string // description of the active fault, or ""
	rec      *history.Recorder
	load     load
	health   *health
}

func newScreen(out io.Writer, terminal bool, rec *history.Recorder, load load, h *health) *screen {
	return &screen{out: out, terminal: terminal, rec: rec, load: load, health: h}
}

// run writes progress until ctx ends.
func (s *screen) run(ctx context.Context) {
	if s.out == nil {
		return
	}
	every := screenEvery
	if !s.terminal {
		every = plainEvery
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			s.eraseStatus()
			return
		case <-tick.C:
			s.progress(s.health.leader(ctx))
		}
	}
}

func (s *screen) progress(leader string) {
	p := s.load.Progress()
	s.mu.Lock()
	text := s.broken
	s.mu.Unlock()
	if text != "" {
		text += "; "
	}
	switch {
	case s.health.stock: // upstream NSQ has no leader
	case leader == "":
		text += "no leader; "
	default:
		text += leader + " is the leader; "
	}
	text += fmt.Sprintf("%.0f lookups/s%s; %.0f registrations/s, p99 %s; %.0f messages/s; %d sessions",
		p.LookupsPerSecond, answered(p), p.RegistersPerSecond, p.RegisterP99.Round(100*time.Microsecond), p.MessagesPerSecond, p.Sessions)
	s.write(text, s.terminal)
}

// answered formats the percentage of recent lookups that succeeded, including lookups sent to
// stopped members. It returns "" if there were none.
func answered(p workload.Progress) string {
	failed := float64(p.LookupsFailed) / workload.ProgressSpan.Seconds()
	if p.LookupsPerSecond+failed == 0 {
		return ""
	}
	return fmt.Sprintf(", %.1f %% answered", 100*p.LookupsPerSecond/(p.LookupsPerSecond+failed))
}

// setActiveFault sets the description of the active fault.
func (s *screen) setActiveFault(broken string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.broken = broken
}

// write prints a timestamped line. If over is true, the next line overwrites it.
func (s *screen) write(text string, over bool) {
	if s.out == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	stamp, width := fmt.Sprintf("%7.1fs  ", s.rec.Now().Seconds()), wrap.Width(s.out)
	if over && width > 0 {
		text = firstClauses(text, width-len(stamp)) // only one row of the terminal can be overwritten
	}
	line := wrap.Line(stamp, text, width)
	if s.status {
		line = eraseLine + line
	}
	if !over {
		line += "\n"
	}
	s.status = over
	io.WriteString(s.out, line) // a failed progress write must not fail the run
}

// eraseStatus removes the status line, so that other output starts on an empty line.
func (s *screen) eraseStatus() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.status {
		io.WriteString(s.out, eraseLine)
		s.status = false
	}
}

// firstClauses shortens text to at most n bytes, if possible by omitting its last clauses.
func firstClauses(text string, n int) string {
	if len(text) <= n {
		return text
	}
	n = max(n, 0)
	if end := strings.LastIndexAny(text[:n+1], ";,"); end >= 0 {
		return text[:end]
	}
	return text[:n]
}

func (s *screen) say(format string, args ...any) { s.write(fmt.Sprintf(format, args...), false) }

func (s *screen) drill(d *Drill) { s.say("%s: %s", d.Name, d.Explain) }

func (s *screen) begins(f history.Fault) {
	s.setActiveFault(f.Kind + " " + f.Target)
	s.say("  %s %s %s", f.Kind, f.Target, f.Detail)
}

func (s *screen) succeeds(f history.Fault) {
	s.say("  %s replaced %s as leader", f.NewLeader, f.OldLeader)
}

func (s *screen) ends(f history.Fault) {
	s.setActiveFault("")
	s.say("  end of %s %s", f.Kind, f.Target)
}

func (s *screen) failed(d *Drill, err error) { s.say("  %s could not be completed: %v", d.Name, err) }
