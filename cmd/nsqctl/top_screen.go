package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/escape"
)

// A screen is the Bubble Tea model of top's terminal UI. Update and View are called
// sequentially, so slow work belongs in the commands that Update returns.
type screen struct {
	p    *program
	ctx  context.Context
	next func(*clusterinfo.View) (*clusterinfo.View, bool) // waits for a newer View; false on shutdown

	opts      topOptions
	view      *clusterinfo.View
	rates     rates
	rows      []topRow // all rows of the current list
	shown     []topRow // rows after filtering and sorting
	asking    bool     // a request for clients is running, or the next is not yet due
	frozen    bool
	filter    string // substring that a row's names must contain
	filtering bool   // the user is typing the filter
	top       int    // index in shown of the first visible row
	width     int
	height    int
}

// Bubble Tea messages.
type (
	viewed  struct{ view *clusterinfo.View }
	listed  struct{ rows []topRow } // client rows, which a View does not contain
	isOver  struct{}
	refresh struct{}
)

// clientsEvery is the polling interval for the clients list while it is shown.
const clientsEvery = 2 * time.Second

// screen runs the terminal UI until the user quits.
func (p *program) screen(ctx context.Context, poller *clusterinfo.Poller, o *topOptions) error {
	s := newScreen(ctx, p, o, poller.View())
	s.next = func(old *clusterinfo.View) (*clusterinfo.View, bool) {
		for {
			changed := poller.Changed() // call before View, so that no change is missed
			if v := poller.View(); v != old {
				return v, true
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return nil, false
			}
		}
	}
	_, err := tea.NewProgram(s, tea.WithContext(ctx), tea.WithInput(p.console.stdin), tea.WithOutput(p.console.stdout)).Run()
	if errors.Is(err, tea.ErrInterrupted) || ctx.Err() != nil {
		return nil
	}
	return err
}

func newScreen(ctx context.Context, p *program, o *topOptions, v *clusterinfo.View) *screen {
	s := &screen{p: p, ctx: ctx, opts: *o, view: v, width: 80, height: 24}
	s.observe(v)
	return s
}

// Init implements tea.Model.
func (s *screen) Init() tea.Cmd { return tea.Batch(s.await(s.view), s.fetchClients()) }

// await returns a command that waits for a View newer than v.
func (s *screen) await(v *clusterinfo.View) tea.Cmd {
	return func() tea.Msg {
		if newer, ok := s.next(v); ok {
			return viewed{newer}
		}
		return isOver{}
	}
}

// fetchClients returns a command that fetches the clients, or nil if they are not shown or not
// yet due.
func (s *screen) fetchClients() tea.Cmd {
	if !s.clients() || s.asking {
		return nil
	}
	s.asking = true
	v := s.view
	return func() tea.Msg { return listed{topClients(s.ctx, s.p, v, nil)} }
}

func (s *screen) list() listing { return listings[s.opts.listing] }
func (s *screen) clients() bool { return s.list().name == "clients" }

// Update implements tea.Model.
func (s *screen) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		s.width, s.height = msg.Width, msg.Height
		s.scroll(0)
	case viewed:
		if s.frozen {
			s.rates.observe(msg.view) // keep the rates current while paused
		} else {
			s.observe(msg.view)
		}
		return s, s.await(msg.view)
	case listed:
		if s.clients() && !s.frozen {
			s.rows = msg.rows
			s.arrange()
		}
		return s, tea.Tick(clientsEvery, func(time.Time) tea.Msg { return refresh{} })
	case refresh:
		s.asking = false
		return s, s.fetchClients()
	case isOver:
		return s, tea.Quit
	case tea.KeyPressMsg:
		if s.filtering {
			s.handleFilterKey(msg)
			return s, nil
		}
		return s, s.handleKey(msg.String())
	}
	return s, nil
}

// observe updates the rates and rows from v.
func (s *screen) observe(v *clusterinfo.View) {
	s.view = v
	s.rates.observe(v)
	if !s.clients() {
		s.rows = s.list().rows(s.ctx, s.p, v, &s.rates)
	}
	s.arrange()
}

func (s *screen) arrange() {
	s.shown = arrange(s.rows, s.list().columns[s.opts.sort], s.opts.reverse, func(r *topRow) bool {
		return s.opts.keep(r) && strings.Contains(strings.ToLower(r.names()), strings.ToLower(s.filter))
	})
	s.scroll(0)
}

// handleKey handles a key outside filter input.
func (s *screen) handleKey(key string) tea.Cmd {
	columns := len(s.list().columns)
	switch key {
	case "q", "ctrl+c", "esc":
		return tea.Quit
	case "tab":
		return s.show((s.opts.listing + 1) % len(listings))
	case "1", "2", "3", "4":
		return s.show(int(key[0] - '1'))
	case "s", "right":
		s.opts.sort = (s.opts.sort + 1) % columns
	case "S", "left":
		s.opts.sort = (s.opts.sort + columns - 1) % columns
	case "r":
		s.opts.reverse = !s.opts.reverse
	case "/":
		s.filtering = true
	case "space":
		s.frozen = !s.frozen
	case "down", "j":
		s.scroll(1)
	case "up", "k":
		s.scroll(-1)
	case "pgdown":
		s.scroll(s.visibleRows())
	case "pgup":
		s.scroll(-s.visibleRows())
	case "home", "g":
		s.scroll(-len(s.shown))
	case "end", "G":
		s.scroll(len(s.shown))
	}
	s.arrange()
	return nil
}

// show switches to another list.
func (s *screen) show(listing int) tea.Cmd {
	if listing == s.opts.listing {
		return nil
	}
	s.opts.listing = listing
	s.rows = nil
	s.top = 0
	s.opts.sort = defaultSort(s.list().columns)
	s.observe(s.view)
	return s.fetchClients()
}

// handleFilterKey handles a key during filter input.
func (s *screen) handleFilterKey(key tea.KeyPressMsg) {
	switch key.String() {
	case "enter":
		s.filtering = false
	case "esc", "ctrl+c":
		s.filtering, s.filter = false, ""
	case "backspace":
		if runes := []rune(s.filter); len(runes) > 0 {
			s.filter = string(runes[:len(runes)-1])
		}
	default:
		s.filter += key.Text
	}
	s.arrange()
}

// visibleRows returns the number of rows that fit on the screen, excluding the title, tabs, header
// and footer.
func (s *screen) visibleRows() int { return max(1, s.height-4) }

func (s *screen) scroll(by int) {
	s.top = max(0, min(s.top+by, len(s.shown)-s.visibleRows()))
}

// View implements tea.Model.
func (s *screen) View() tea.View {
	var b bytes.Buffer
	t := &render.Writer{Out: &b, Coloured: s.p.console.coloured(), Width: s.width}
	list := s.list()

	state := ""
	if s.frozen {
		state = " (paused)"
	}
	t.Line(render.Heading, "nsqctl top %s%s  %s", s.view.At.Format("15:04:05"), state, s.p.health.summary(s.view))
	t.Line(render.Plain, "%s", s.tabs())

	columns := list.sortedBy(s.opts.sort)
	arrow := "v"
	if s.opts.reverse {
		arrow = "^"
	}
	columns[s.opts.sort].Name += arrow
	render.Table(t, columns, s.shown[s.top:min(len(s.shown), s.top+s.visibleRows())])

	foot := "q quit  tab list  s sort  r reverse  / filter  space pause"
	switch {
	case s.filtering:
		foot = "filter: " + s.filter + "_   (enter to apply, esc to clear)"
	case s.filter != "":
		foot = "filter: " + s.filter + "   " + foot
	}

	lines := strings.Split(strings.TrimSuffix(b.String(), "\n"), "\n")
	for len(lines) < s.height-1 {
		lines = append(lines, "")
	}
	lines = append(lines, t.Paint(render.Faint, escape.Unprintable(foot)))
	for i, line := range lines {
		lines[i] = ansi.Truncate(line, s.width, "")
	}

	v := tea.NewView(strings.Join(lines, "\n"))
	v.AltScreen = true
	return v
}

// tabs returns the tab bar, with the row count of the current list.
func (s *screen) tabs() string {
	var names []string
	for i, l := range listings {
		name := fmt.Sprintf("%d %s", i+1, l.name)
		if i == s.opts.listing {
			name = fmt.Sprintf("[%s: %s]", name, format.Integer(int64(len(s.shown))))
		}
		names = append(names, name)
	}
	return strings.Join(names, "  ")
}
