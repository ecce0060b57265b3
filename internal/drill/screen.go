package drill

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/cli/wrap"
	"nsqraft/internal/drill/history"
)

// screenEvery is the interval between status lines on a terminal.
const (
	screenEvery = time.Second
	plainEvery  = 5 * time.Second // the interval when the output is not a terminal
)

// eraseLine clears the current row of a terminal, and moves the cursor to its start.
const eraseLine = "\r\x1b[K"

// A screen prints progress: the drill, its active fault, the leader and the workload's rates. On a
// terminal, only warnings and errors remain, because the result has a line for each drill.
type screen struct {
	mu       sync.Mutex
	out      io.Writer // nil disables output
	terminal bool
	status   bool   // the last line is a status line to overwrite
	activity string // the prefix of status lines: the drill and its active fault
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
			s.progress(s.health.ask(ctx))
		}
	}
}

// progress prints a status line. answers is a result of health.ask.
func (s *screen) progress(answers map[string]*clusterinfo.Cluster) {
	leader, _ := leaderIn(answers)
	responded := slices.ContainsFunc(slices.Collect(maps.Values(answers)), func(c *clusterinfo.Cluster) bool { return c != nil })
	p := s.load.Progress()
	s.mu.Lock()
	text := s.activity
	s.mu.Unlock()
	switch {
	case s.health.stock: // upstream NSQ has no leader
	case !responded:
		text += "no response; "
	case leader == "":
		text += "no leader; "
	default:
		text += leader + " is the leader; "
	}
	text += fmt.Sprintf("%s lookups/s; %s registrations/s, p99 %s; %s messages/s; %s",
		format.Integer(int(p.LookupsPerSecond)), format.Integer(int(p.RegistersPerSecond)), p.RegisterP99.Round(100*time.Microsecond),
		format.Integer(int(p.MessagesPerSecond)), format.Count(p.Sessions, "session"))
	s.write(text, s.terminal)
}

// write prints a timestamped line. If over is true, the next line overwrites it.
func (s *screen) write(text string, over bool) {
	if s.out == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()

	stamp := fmt.Sprintf("%7.1fs  ", s.rec.Now().Seconds())
	width := wrap.Width(s.out)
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

// step prints a line that a terminal overwrites, and sets the prefix of the following status lines.
func (s *screen) step(activity, text string) {
	s.mu.Lock()
	s.activity = activity
	s.mu.Unlock()
	s.write(text, s.terminal)
}

func (s *screen) drill(d *Drill) { s.step(d.Name+": ", d.Name+": "+d.Explain) }

func (s *screen) begins(f history.Fault) {
	s.step(fmt.Sprintf("%s: %s %s; ", f.Drill, f.Kind, f.Target), fmt.Sprintf("  %s %s %s", f.Kind, f.Target, f.Detail))
}

func (s *screen) succeeds(f history.Fault) {
	s.write(fmt.Sprintf("  %s replaced %s as leader", f.NewLeader, f.OldLeader), s.terminal)
}

func (s *screen) ends(f history.Fault) { s.step(f.Drill+": ", "  end of "+f.Kind+" "+f.Target) }

func (s *screen) failed(d *Drill, err error) { s.say("  %s could not be completed: %v", d.Name, err) }
