package devcluster

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/cli/wrap"
	"nsqraft/internal/ctxtime"
	"nsqraft/internal/escape"
)

// A session is an interactive session with a running development cluster.
type session struct {
	cluster  *localcluster.Cluster
	out      io.Writer
	terminal io.Writer // the destination of out, which gives the width of the lines
	keys     bool      // input is single keys instead of lines
	secrets  string    // localcluster.Config.Secure

	choosing []*localcluster.Process // menu that the next key selects from; nil if no menu is open

	minTimeout time.Duration // see limit
}

// limit returns the time limit d, raised to Options.MinTimeout.
func (s *session) limit(d time.Duration) time.Duration { return max(d, s.minTimeout) }

// stopTimeout is the time limit for a graceful stop.
const stopTimeout = 20 * time.Second

// recoveryTimeout is the time limit for a restarted or reconnected process to recover.
const recoveryTimeout = 30 * time.Second

// printBanner prints the banner, the addresses and the first steps.
func (s *session) printBanner(took time.Duration, dir string, kept bool) {
	fmt.Fprintf(s.out, "%s\n\n", bannerText(dir, kept, s.secrets != ""))
	for _, moved := range s.cluster.Moved() {
		fmt.Fprintln(s.out, moved)
	}

	lookupds, nsqds := s.cluster.Lookupds(), s.cluster.NSQDs()
	fmt.Fprintf(s.out, "Ready in %.1f s: a write is committed and replicated to every member.\n", took.Seconds())
	if admin := s.cluster.Admin(); admin != nil {
		fmt.Fprintf(s.out, "  nsqadmin      http://%s\n", admin.HTTP)
		if s.secrets != "" {
			fmt.Fprintf(s.out, "  %-13s %s\n", "", s.login())
		}
	}
	for _, p := range lookupds {
		fmt.Fprintf(s.out, "  %-13s lookups at %s   TCP %s\n", "member "+p.Name, s.cluster.URL(p), p.TCP)
	}
	for _, p := range nsqds {
		fmt.Fprintf(s.out, "  %-13s publish at http://%s   TCP %s\n", p.Name, p.HTTP, p.TCP)
	}
	fmt.Fprintf(s.out, "  %-13s %s\n\n", "data, logs", dir)

	// List all members, so that nsqctl works whichever member is down.
	var all []string
	for _, p := range lookupds {
		all = append(all, strings.TrimPrefix(s.cluster.URL(p), "http://"))
	}
	fmt.Fprintf(s.out, "Try in another terminal:\n  export NSQ_LOOKUPD_HTTP_ADDRESSES=%s\n", strings.Join(all, ","))
	if s.secrets != "" {
		file := func(name string) string { return escape.ShellWord(filepath.Join(s.secrets, name)) }
		fmt.Fprintf(s.out, "  export NSQ_TLS_ROOT_CA_FILE=%s\n  export NSQ_TLS_CERT=%s\n  export NSQ_TLS_KEY=%s\n",
			file("ca.pem"), file(localcluster.OperatorName+".pem"), file(localcluster.OperatorName+".key"))
	}
	fmt.Fprintf(s.out, "  %s tail greetings\n", ownName())
	if len(nsqds) > 0 {
		fmt.Fprintf(s.out, "  curl -d hello 'http://%s/pub?topic=greetings'\n", nsqds[0].HTTP)
	}

	if s.keys {
		fmt.Fprintf(s.out, "\nKeys  k kill leader   p partition leader   w wipe an nsqd   s stop a process\n"+
			"      r restart       l logs               ? help           q quit\n\n")
	} else {
		fmt.Fprintf(s.out, "\nCommands on stdin: kill, partition, wipe, stop NAME, restart, logs, help, quit\n\n")
	}
}

// login returns the nsqadmin credentials of a secured cluster, for display.
func (s *session) login() string {
	password, err := os.ReadFile(filepath.Join(s.secrets, passwordFile))
	if err != nil {
		return fmt.Sprintf("cannot read the password: %v", err)
	}
	return fmt.Sprintf("log in as %s, password %s", localcluster.OperatorName, bytes.TrimSpace(password))
}

// ownName returns a command that runs this executable from the working directory.
func ownName() string {
	self, err := os.Executable()
	if err != nil {
		return "nsqctl"
	}
	if found, err := exec.LookPath(filepath.Base(self)); err == nil && found == self {
		return filepath.Base(self)
	}
	if here, err := os.Getwd(); err == nil {
		if name, err := filepath.Rel(here, self); err == nil && !strings.HasPrefix(name, "..") {
			return "." + string(filepath.Separator) + name
		}
	}
	return self
}

func (s *session) help() { fmt.Fprintf(s.out, "%s\n\n", Commands) }

// report prints a line with a timestamp.
func (s *session) report(format string, args ...any) {
	stamp := time.Now().Format("  15:04:05.000 ")
	fmt.Fprintln(s.out, wrap.Line(stamp, fmt.Sprintf(format, args...), wrap.Width(s.terminal)))
}

// run executes commands from said until the user quits or ctx is cancelled.
func (s *session) run(ctx context.Context, said <-chan string) {
	for ctx.Err() == nil {
		select {
		case line := <-said:
			if s.execute(ctx, line) {
				return
			}
		case e := <-s.cluster.Exits():
			s.report("%s exited unexpectedly: %s; r restarts it. Last log lines:", e.Process.Name, e.How)
			fmt.Fprintln(s.out, indent(e.LogEnd))
		case <-ctx.Done():
		}
	}
}

// verbs are the command names. Each can be abbreviated to its first letter; the first match
// wins.
var verbs = []string{"kill", "partition", "heal", "wipe", "stop", "restart", "logs", "help", "quit"}

// execute executes one key or line and reports whether it was the quit command.
func (s *session) execute(ctx context.Context, line string) (quit bool) {
	words := strings.Fields(line)
	if s.choosing != nil {
		s.chosen(ctx, words)
		return false
	}
	if len(words) == 0 {
		return false
	}

	word := strings.ToLower(words[0])
	if word == "?" {
		word = "help"
	}
	i := slices.IndexFunc(verbs, func(v string) bool { return v == word || v[:1] == word })
	if i < 0 {
		s.report("unknown command %q; ? lists the commands", words[0])
		return false
	}

	var p *localcluster.Process
	if len(words) > 1 {
		p = s.cluster.Process(words[1])
		if p == nil {
			s.report("unknown process %q; the processes are %s", words[1], names(s.cluster.Processes()))
			return false
		}
	}

	switch verbs[i] {
	case "kill":
		s.kill(ctx, p)
	case "partition":
		s.partition(ctx, p)
	case "heal":
		s.heal(ctx)
	case "wipe":
		s.wipe(ctx, p)
	case "stop":
		switch {
		case p != nil:
			s.stop(ctx, p)
		case s.keys:
			s.choose()
		default:
			// A script cannot answer a menu.
			s.report("stop requires a process name: %s", names(s.cluster.Processes()))
		}
	case "restart":
		s.restart(ctx, p)
	case "logs":
		s.logs(p)
	case "help":
		s.help()
	case "quit":
		return true
	}
	return false
}

// choose asks which process to stop.
func (s *session) choose() {
	s.choosing = slices.DeleteFunc(slices.Clone(s.cluster.Processes()), func(p *localcluster.Process) bool {
		return p.State() == localcluster.Down
	})
	var menu []string
	for i, p := range s.choosing {
		menu = append(menu, fmt.Sprintf("%d %s", i+1, p.Name))
	}
	s.report("stop which process? Any other key cancels.")
	fmt.Fprintln(s.out, indent(strings.Join(menu, "   ")))
}

func (s *session) chosen(ctx context.Context, words []string) {
	from := s.choosing
	s.choosing = nil
	if len(words) == 1 {
		for i, p := range from {
			if words[0] == strconv.Itoa(i+1) {
				s.stop(ctx, p)
				return
			}
		}
	}
	s.report("cancelled; nothing was stopped")
}

// leader returns the current leader, waiting for an election if a quorum is available. If
// there is no leader, it prints the reason and returns nil.
func (s *session) leader(ctx context.Context) *localcluster.Process {
	leader, err := s.cluster.Leader(ctx)
	deadline := time.Now().Add(s.limit(failoverTimeout))
	for err != nil && ctx.Err() == nil && len(s.survivors(nil)) >= s.quorum() && time.Now().Before(deadline) {
		ctxtime.Sleep(ctx, pollInterval)
		leader, err = s.cluster.Leader(ctx)
	}
	if err != nil && ctx.Err() == nil {
		s.report("%v: %s of %d members are running and connected, and the quorum is %d; r restarts stopped processes",
			err, s.reachable(), len(s.cluster.Lookupds()), s.quorum())
	}
	return leader
}

func (s *session) quorum() int { return len(s.cluster.Lookupds())/2 + 1 }

// survivors returns the members other than but that are running and not partitioned.
func (s *session) survivors(but *localcluster.Process) []*localcluster.Process {
	return slices.DeleteFunc(s.cluster.Lookupds(), func(p *localcluster.Process) bool {
		return p == but || p.State() != localcluster.Running || s.cluster.Isolated(p)
	})
}

func (s *session) reachable() string { return strconv.Itoa(len(s.survivors(nil))) }

func (s *session) kill(ctx context.Context, p *localcluster.Process) {
	var leader *localcluster.Process
	if p == nil {
		leader = s.leader(ctx)
		if leader == nil {
			return
		}
		p = leader
	}
	s.terminate(ctx, p, leader, "killed", p.Kill)
}

func (s *session) stop(ctx context.Context, p *localcluster.Process) {
	s.terminate(ctx, p, nil, "stopped", func() error {
		ctx, cancel := context.WithTimeout(ctx, s.limit(stopTimeout))
		defer cancel()
		return p.Stop(ctx)
	})
}

// terminate terminates p by calling end, and prints the effect on the other processes. See injectFault for
// leader and done.
func (s *session) terminate(ctx context.Context, p, leader *localcluster.Process, done string, end func() error) {
	switch p.Role {
	case localcluster.Lookupd:
		s.injectFault(ctx, p, leader, done, end)
	case localcluster.NSQD:
		begun := time.Now()
		if err := end(); err != nil {
			s.report("%v", err)
			return
		}

		// Ignore members that are down or partitioned.
		members := s.survivors(nil)
		took, err := s.pollUntil(ctx, begun, func() error {
			for _, n := range members {
				listed, err := s.cluster.Producers(ctx, n, "/nodes")
				if err != nil {
					return err
				}
				if listed[p.TCP] {
					return fmt.Errorf("%s still lists it", n.Name)
				}
			}
			return nil
		})
		if err != nil {
			s.report("%s %s -> %v", done, p.Name, err)
			return
		}
		s.report("%s %s -> no longer listed by %s (%s)", done, p.Name, names(members), milliseconds(took))
	default:
		if err := end(); err != nil {
			s.report("%v", err)
			return
		}
		s.report("%s %s", done, p.Name)
	}
}

// partition isolates p, or the leader if p is nil, from the other members. If a member is
// already partitioned, it heals the partition instead.
func (s *session) partition(ctx context.Context, p *localcluster.Process) {
	if s.partitioned() != nil {
		s.heal(ctx)
		return
	}

	var leader *localcluster.Process
	if p == nil {
		leader = s.leader(ctx)
		if leader == nil {
			return
		}
		p = leader
	}
	if p.Role != localcluster.Lookupd {
		s.report("cannot partition %s: only nsqlookupd members can be partitioned", p.Name)
		return
	}

	if !s.injectFault(ctx, p, leader, "partitioned", func() error { s.cluster.Isolate(p); return nil }) {
		return
	}

	a, err := s.cluster.Ask(ctx, p, "GET", "/nodes")
	if err != nil {
		s.report("%s is partitioned from the other members and does not answer lookups: %v", p.Name, err)
	} else {
		s.report("%s still answers lookups with status %d, marked %s ms stale; p heals the partition",
			p.Name, a.Status, a.Header.Get("X-Nsq-Stale-Ms"))
	}
}

// partitioned returns the partitioned member, or nil.
func (s *session) partitioned() *localcluster.Process {
	for _, p := range s.cluster.Lookupds() {
		if s.cluster.Isolated(p) {
			return p
		}
	}
	return nil
}

func (s *session) heal(ctx context.Context) {
	p := s.partitioned()
	if p == nil {
		s.report("no member is partitioned")
		return
	}
	begun := time.Now()
	s.cluster.Heal()
	if p.State() != localcluster.Running {
		s.report("healed the partition, but %s is down; r restarts it", p.Name)
		return
	}
	s.awaitRecovery(ctx, begun, "healed", p)
}

// restart starts p if it is down. If p is nil, it starts all stopped processes.
func (s *session) restart(ctx context.Context, p *localcluster.Process) {
	down := slices.DeleteFunc(slices.Clone(s.cluster.Processes()), func(q *localcluster.Process) bool {
		return q.State() != localcluster.Down || (p != nil && q != p)
	})
	if len(down) == 0 {
		s.report("no stopped process to restart")
		return
	}
	begun := time.Now()
	var started []*localcluster.Process
	for _, q := range down {
		if err := q.Start(); err != nil {
			s.report("%v", err)
			continue
		}
		started = append(started, q)
	}
	for _, q := range started {
		s.awaitRecovery(ctx, begun, "started", q)
	}
}

// awaitRecovery waits until p has recovered, and prints the time since begun.
func (s *session) awaitRecovery(ctx context.Context, begun time.Time, done string, p *localcluster.Process) {
	var what string
	took, err := s.pollUntil(ctx, begun, func() error {
		switch p.Role {
		case localcluster.Lookupd:
			what = "caught up with the other members"
			return s.cluster.ReadyMember(ctx, p)
		case localcluster.NSQD:
			members := s.survivors(nil)
			what = "listed by " + names(members)
			for _, n := range members {
				listed, err := s.cluster.Producers(ctx, n, "/nodes")
				if err != nil {
					return err
				}
				if !listed[p.TCP] {
					return fmt.Errorf("%s does not list it", n.Name)
				}
			}
			return nil
		default:
			what = "responds to /ping"
			_, err := s.cluster.Ask(ctx, p, "GET", "/ping")
			return err
		}
	})

	if err != nil {
		s.report("%s %s -> %v", done, p.Name, err)
		return
	}
	s.report("%s %s -> %s (%s)", done, p.Name, what, milliseconds(took))
}

// pollUntil polls check until it returns nil, and returns the time since begun. It returns check's
// error after recoveryTimeout or when ctx is cancelled.
func (s *session) pollUntil(ctx context.Context, begun time.Time, check func() error) (time.Duration, error) {
	for {
		err := check()
		if err == nil {
			return time.Since(begun), nil
		}
		if ctx.Err() != nil || time.Since(begun) > s.limit(recoveryTimeout) {
			return 0, err
		}
		time.Sleep(pollInterval)
	}
}

// logs prints the last log lines of p, or of all processes if p is nil.
func (s *session) logs(p *localcluster.Process) {
	of, lines := s.cluster.Processes(), 4
	if p != nil {
		of, lines = []*localcluster.Process{p}, 40
	}
	for _, q := range of {
		fmt.Fprintf(s.out, "  %s: %s\n%s\n", q.Name, q.Log, indent(q.LogEnd(lines)))
	}
}

// indent indents log lines and escapes their control characters.
func indent(text string) string {
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		lines[i] = "    " + escape.Unprintable(strings.ReplaceAll(line, "\t", "    "))
	}
	return strings.Join(lines, "\n")
}

// names lists the names of processes, as in "n1, n2 and n3".
func names(processes []*localcluster.Process) string {
	var all []string
	for _, p := range processes {
		all = append(all, p.Name)
	}
	return format.FullList(all)
}

// milliseconds formats d in one fixed unit, so that the times of a session are easy to compare.
func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) + " ms" }
