package localcluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"nsqraft/internal/testing/nsqtest"
)

// parentDirEnv names the variable that passes a directory to the process that
// TestChildrenExitWithTheirParent starts.
const parentDirEnv = "LOCALCLUSTER_TEST_PARENT"

func TestMain(m *testing.M) {
	if dir := os.Getenv(parentDirEnv); dir != "" {
		runParent(dir)
	}
	goleak.VerifyTestMain(m)
}

// programs returns the directory of the binaries that the tests start.
func programs(t testing.TB) string { return nsqtest.Programs(t, "nsqlookupd", "nsqd") }

func waitContext(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), nsqtest.Timeout)
	t.Cleanup(cancel)
	return ctx
}

// start returns a ready cluster of three members and two nsqds, which is killed when the test ends.
func start(t *testing.T, change func(*Config)) *Cluster {
	t.Helper()
	cfg := Config{Dir: t.TempDir(), Lookupds: 3, NSQDs: 2, BinDir: programs(t), FreePorts: true, MinTimeout: nsqtest.Timeout}
	if change != nil {
		change(&cfg)
	}
	c := New(cfg)
	if err := c.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range c.Processes() {
				t.Logf("%s, %v:\n%s", p.Name, p.State(), p.LogEnd(20))
			}
		}
		c.Kill()
	})
	begun := time.Now()
	if err := c.Ready(waitContext(t)); err != nil {
		t.Fatal(err)
	}
	t.Logf("ready after %v", time.Since(begun).Round(time.Millisecond))
	return c
}

func eventually(t *testing.T, what string, check func() error) time.Duration {
	t.Helper()
	begun := time.Now()
	nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 5 * time.Millisecond}.NoError(t, func() error {
		if err := check(); err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		return nil
	})
	return time.Since(begun)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// leader waits for a leader that is not in not.
func leader(t *testing.T, c *Cluster, not ...*Process) *Process {
	t.Helper()
	var l *Process
	eventually(t, "a leader", func() (err error) {
		if l, err = c.Leader(waitContext(t)); err == nil && slices.Contains(not, l) {
			err = fmt.Errorf("%s is still the leader", l.Name)
		}
		return err
	})
	return l
}

// awaitCommit waits until the cluster commits a write through p, and returns the duration of that write.
// A slow machine can cause an election at any time, during which writes are refused.
func awaitCommit(t *testing.T, c *Cluster, p *Process) (took time.Duration) {
	t.Helper()
	eventually(t, "a write through "+p.Name, func() error {
		begun := time.Now()
		err := c.Write(waitContext(t), p)
		took = time.Since(begun)
		return err
	})
	return took
}

// awaitOK waits until p responds to a request that requires a leader, and returns the body.
func awaitOK(t *testing.T, c *Cluster, p *Process, method, target string) (body []byte) {
	t.Helper()
	eventually(t, method+" "+target, func() (err error) {
		body, err = c.ok(waitContext(t), p, method, target)
		return err
	})
	return body
}

func without(all []*Process, not *Process) []*Process {
	return slices.DeleteFunc(slices.Clone(all), func(p *Process) bool { return p == not })
}

func TestKillAndRestartTheLeader(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	old := leader(t, c)
	must(t, old.Kill())
	if old.State() != Down || old.PID() != 0 {
		t.Errorf("after Kill: state %v and PID %d, want down and 0", old.State(), old.PID())
	}
	if err := old.Kill(); !errors.Is(err, ErrDown) {
		t.Errorf("killed twice: %v, want ErrDown", err)
	}
	survivor := without(c.Lookupds(), old)[0]
	took := eventually(t, "a write", func() error { return c.Write(waitContext(t), survivor) })
	t.Logf("a write %v after the kill", took.Round(time.Millisecond))
	if l := leader(t, c, old); l == old {
		t.Errorf("%s is still the leader after Kill", l.Name)
	}
	must(t, old.Start())
	must(t, c.Ready(waitContext(t)))
	select {
	case e := <-c.Exits():
		t.Errorf("Exits reported a requested exit: %v", e)
	default:
	}
}

func TestIsolatedLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	old := leader(t, c)
	c.Isolate(old)
	if !c.Isolated(old) {
		t.Error("Isolated = false after Isolate, want true")
	}
	now := leader(t, c, old)
	if err := c.Write(waitContext(t), old); err == nil {
		t.Error("a partitioned member committed a write")
	}
	awaitCommit(t, c, now)
	if listed, err := c.Producers(waitContext(t), old, "/nodes"); err != nil || len(listed) != 2 {
		t.Errorf("the partitioned member lists %v, %v; want both nsqds", listed, err)
	}
	if err := c.ReadyMember(waitContext(t), old); err == nil {
		t.Error("the partitioned member served a consistent read")
	}
	c.Heal()
	eventually(t, "ready", func() error { return c.ready(waitContext(t)) })
}

// A leader that can send to the other members but receives nothing is replaced.
func TestOneWayCutReplacesTheLeader(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	old := leader(t, c)
	cut := make(map[Link]Shape)
	for _, other := range without(c.Lookupds(), old) {
		cut[Link{other.Name, old.Name}] = Shape{Cut: true}
	}
	c.Shape(cut)
	now := leader(t, c, old)
	awaitCommit(t, c, now)
	c.Heal()
	eventually(t, "ready", func() error { return c.ready(waitContext(t)) })
}

func TestDelaySlowsWrites(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	l := leader(t, c)
	const delay = 30 * time.Millisecond
	late := make(map[Link]Shape)
	for _, f := range without(c.Lookupds(), l) {
		late[Link{l.Name, f.Name}], late[Link{f.Name, l.Name}] = Shape{Delay: delay}, Shape{Delay: delay}
	}
	c.Shape(late)
	// A commit requires a round trip to a follower.
	if took := awaitCommit(t, c, l); took < 2*delay {
		t.Errorf("a write took %v, want at least twice the delay of %v", took, delay)
	}
}

func TestPausedLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	c := start(t, nil)
	old := leader(t, c)
	must(t, old.Pause())
	if old.State() != Paused {
		t.Errorf("state %v, want paused", old.State())
	}
	leader(t, c, old)
	must(t, old.Resume())
	eventually(t, "ready", func() error { return c.ready(waitContext(t)) })
	must(t, old.Pause())
	must(t, old.Stop(waitContext(t)))
}

func TestReopenKeepsAddressesAndData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	in := func(c *Config) { c.Dir = dir }
	c := start(t, in)
	before := *c.Process("n2")
	awaitOK(t, c, c.Process("n1"), "POST", "/topic/create?topic=kept")
	must(t, c.Close())
	for _, p := range c.Processes() {
		if p.State() != Down {
			t.Errorf("%s is %v after Close", p.Name, p.State())
		}
	}
	must(t, c.Close())

	c = start(t, in)
	after := c.Process("n2")
	if after.TCP != before.TCP || after.HTTP != before.HTTP || after.Raft != before.Raft {
		t.Errorf("n2 moved from %s, %s, %s to %s, %s, %s", before.TCP, before.HTTP, before.Raft, after.TCP, after.HTTP, after.Raft)
	}
	body := awaitOK(t, c, after, "GET", "/topics?consistent=true")
	if string(body) != `{"topics":["kept"]}` {
		t.Errorf("topics %s, want only kept", body)
	}
	must(t, c.Close())

	err := New(Config{Dir: dir, Lookupds: 1, BinDir: programs(t), FreePorts: true}).Open()
	if err == nil || !strings.Contains(err.Error(), "belongs to a cluster of 3 members, not 1") {
		t.Errorf("Open with another number of members = %v, want an error about the cluster's size", err)
	}
	var l net.Listener
	eventually(t, "its port is free", func() (err error) { // a child that another test forks may briefly hold the socket
		l, err = net.Listen("tcp", before.Raft)
		return err
	})
	defer l.Close()
	err = New(Config{Dir: dir, Lookupds: 3, NSQDs: 2, BinDir: programs(t), FreePorts: true}).Open()
	if err == nil || !strings.Contains(err.Error(), "the existing cluster data requires it as the Raft address of n2") {
		t.Errorf("Open with a Raft port in use = %v, want an error about the address of n2", err)
	}
}

func TestProcessMovesIfItsPortIsInUse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	blocked, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer blocked.Close()
	// Record the port as nsqd1's previous one, so that the test does not need the standard ports.
	must(t, writeLayout(dir, []*Process{{Name: "nsqd1", TCP: blocked.Addr().String()}}))
	c := start(t, func(cfg *Config) { cfg.Dir = dir; cfg.Lookupds = 1; cfg.NSQDs = 1 })
	at := c.Process("nsqd1").TCP
	if want := fmt.Sprintf("%s is in use: nsqd1 listens for TCP on %s instead", blocked.Addr(), at); !slices.Equal(c.Moved(), []string{want}) {
		t.Errorf("moved: %q, want %q", c.Moved(), want)
	}
}

func TestStandardPortsAreDistinct(t *testing.T) {
	seen := make(map[string]string)
	for _, role := range []Role{Lookupd, NSQD, Admin} {
		for n := 1; n <= most; n++ {
			if role == Admin && n > 1 {
				break
			}
			a := usual(role, n)
			for _, addr := range []string{a.TCP, a.HTTP, a.Raft} {
				who := fmt.Sprint(role, n)
				if other := seen[addr]; addr != "" && other != "" {
					t.Errorf("%s is assigned to both %s and %s", addr, other, who)
				}
				seen[addr] = who
			}
		}
	}
	if a := usual(Lookupd, 1); a != (addresses{"127.0.0.1:4160", "127.0.0.1:4161", "127.0.0.1:4162"}) {
		t.Errorf("the first nsqlookupd has %v, want ports 4160 to 4162", a)
	}
}

func TestUnexpectedExitIsReported(t *testing.T) {
	t.Parallel()
	c := start(t, func(cfg *Config) { cfg.Lookupds, cfg.NSQDs = 1, 1 })
	d := c.Process("nsqd1")
	child, err := os.FindProcess(d.PID())
	must(t, err)
	must(t, child.Kill())
	select {
	case e := <-c.Exits():
		if e.Process != d || e.At.IsZero() || e.How != "signal: killed" || !strings.Contains(e.LogEnd, "TCP: listening on") {
			t.Errorf("exit %+v, want nsqd1 killed, with a time and the end of its log", e)
		}
	case <-time.After(nsqtest.Timeout):
		t.Fatal("timed out waiting for the exit")
	}
	if err := c.Ready(waitContext(t)); err == nil || !strings.HasPrefix(err.Error(), "nsqd1 exited") {
		t.Errorf("Ready = %v, want \"nsqd1 exited\"", err)
	}
}

func TestOpenRejectsInvalidConfig(t *testing.T) {
	binaries := programs(t)
	empty := t.TempDir()
	for _, tt := range []struct {
		cfg  Config
		want string
	}{
		{Config{Lookupds: 1}, "the cluster requires a data directory"},
		{Config{Dir: empty, Lookupds: 0}, "the number of nsqlookupds must be 1 to 9, not 0"},
		{Config{Dir: empty, Lookupds: 1, NSQDs: 10}, "the number of nsqds must be 0 to 9, not 10"},
		{Config{Dir: empty, Lookupds: 1, BinDir: empty}, "executable nsqlookupd not found in " + empty},
		{Config{Dir: filepath.Join(binaries, "nsqd"), Lookupds: 1, BinDir: binaries}, "not a directory"},
		{Config{Dir: empty, Lookupds: 1, BinDir: binaries, FreePorts: true, Programs: map[string]Program{"n1": {Path: "/no/such/program"}}}, "start n1: fork/exec /no/such/program"},
	} {
		err := New(tt.cfg).Open()
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v, want %q", tt.cfg, err, tt.want)
		}
	}
}

func TestFindFallsBackToPATH(t *testing.T) {
	binaries := programs(t)
	t.Setenv("PATH", t.TempDir())
	_, err := Find("nsqlookupd", "")
	if err == nil || !strings.HasSuffix(err.Error(), " or in PATH") {
		t.Errorf("Find = %v, want an error that ends with \" or in PATH\"", err)
	}
	t.Setenv("PATH", binaries)
	if path, err := Find("nsqlookupd", ""); err != nil || path != filepath.Join(binaries, "nsqlookupd") {
		t.Errorf("Find = %q, %v; want nsqlookupd in %s", path, err, binaries)
	}
}

// Extra flags apply to all processes of a program or to one process.
func TestExtraFlags(t *testing.T) {
	t.Parallel()
	c := start(t, func(cfg *Config) {
		cfg.Lookupds, cfg.NSQDs = 1, 2
		cfg.Programs = map[string]Program{
			"nsqd":  {Args: []string{"--topology-region=everywhere"}},
			"nsqd2": {Args: []string{"--topology-region=here"}},
		}
	})
	body, err := c.ok(waitContext(t), c.Process("n1"), "GET", "/nodes")
	must(t, err)
	for _, region := range []string{"everywhere", "here"} {
		if !strings.Contains(string(body), strconv.Quote(region)) {
			t.Errorf("no nsqd is in %s: %s", region, body)
		}
	}
}

// Standalone nsqlookupds, like upstream's, share no state.
func TestUnreplicatedLookupdsShareNoTopics(t *testing.T) {
	t.Parallel()
	c := start(t, func(cfg *Config) { cfg.Unreplicated = true })
	awaitOK(t, c, c.Process("n1"), "POST", "/topic/create?topic=alone")
	body, err := c.ok(waitContext(t), c.Process("n2"), "GET", "/topics")
	must(t, err)
	if string(body) != `{"topics":[]}` {
		t.Errorf("n2 has %s, want no topics", body)
	}
}

// runParent runs a cluster, prints the PIDs of its processes, and waits to be killed.
func runParent(dir string) {
	c := New(Config{Dir: dir, Lookupds: 3, NSQDs: 1, BinDir: os.Getenv(nsqtest.BuiltPrograms), FreePorts: true})
	if err := c.Open(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	c.Process("n2").Pause()
	for _, p := range c.Processes() {
		fmt.Println(p.PID())
	}
	fmt.Println("all")
	select {}
}

func TestChildrenExitWithTheirParent(t *testing.T) {
	t.Parallel()
	if runtime.GOOS != "linux" {
		t.Skip("only Linux kills children when their parent exits")
	}
	parent := exec.Command(os.Args[0])
	parent.Env = append(os.Environ(), parentDirEnv+"="+t.TempDir(), nsqtest.BuiltPrograms+"="+programs(t))
	out, err := parent.StdoutPipe()
	must(t, err)
	must(t, parent.Start())
	var pids []int
	lines := bufio.NewScanner(out)
	for lines.Scan() && lines.Text() != "all" {
		pid, err := strconv.Atoi(lines.Text())
		if err != nil {
			t.Fatal(lines.Text())
		}
		pids = append(pids, pid)
	}
	if len(pids) != 4 {
		t.Fatalf("children %v, want 4", pids)
	}
	runs := func(pid int) bool {
		// A zombie process has no command line.
		line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		return strings.Contains(string(line), programs(t))
	}
	for _, pid := range pids {
		if !runs(pid) {
			t.Errorf("child %d is not running", pid)
		}
	}
	must(t, parent.Process.Kill())
	parent.Wait()
	for _, pid := range pids {
		eventually(t, "the exit of a child", func() error {
			if runs(pid) {
				return fmt.Errorf("%d is still running", pid)
			}
			return nil
		})
	}
}

// Client proxies count traffic, and can partition or delay the clients of one member.
func TestClientProxies(t *testing.T) {
	t.Parallel()
	c := start(t, func(cfg *Config) { cfg.ClientProxies = true })
	p := c.Lookupds()[0]
	awaitCommit(t, c, p)
	there, back := Link{Clients, p.Name}, Link{p.Name, Clients}
	before := c.Traffic(there)
	if before.Passed == 0 || before.Stopped > 0 || before.Late > 0 {
		t.Errorf("traffic is %+v, want some that passed", before)
	}
	c.Shape(map[Link]Shape{there: {Cut: true}, back: {Cut: true}})
	before = c.Traffic(there) // the nsqds' pings have passed until now
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	written := make(chan error, 1)
	go func() { written <- c.Write(ctx, p) }()
	eventually(t, "the write has reached the proxy", func() error {
		if c.Traffic(there).Stopped == before.Stopped {
			return errors.New("the proxy has stopped no traffic")
		}
		return nil
	})
	time.AfterFunc(200*time.Millisecond, cancel)
	if err := <-written; !errors.Is(err, context.Canceled) {
		t.Errorf("write through a cut proxy = %v, want it to wait until it is canceled", err)
	}
	if now := c.Traffic(there); now.Passed != before.Passed || now.Stopped == before.Stopped {
		t.Errorf("traffic changed from %+v to %+v, want only Stopped to increase", before, now)
	}
	awaitCommit(t, c, c.Lookupds()[1])

	const delay = 30 * time.Millisecond
	c.Shape(map[Link]Shape{there: {Delay: delay}, back: {Delay: delay}})
	if took := awaitCommit(t, c, p); took < 2*delay {
		t.Errorf("a write took %v, want at least twice the delay of %v", took, delay)
	}
	c.Heal()
	eventually(t, "ready", func() error { return c.ready(waitContext(t)) })
	must(t, p.Kill())
	if _, err := c.Ask(waitContext(t), p, "GET", "/ping"); err == nil || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("request to a killed member = %v, want a refused connection", err)
	}
}

// An unreplicated cluster may run upstream's nsqds, also on separate hosts.
func TestUpstreamGetsNoNsqraftFlags(t *testing.T) {
	for _, unreplicated := range []bool{false, true} {
		c := New(Config{Unreplicated: unreplicated, Hosts: map[string]Host{"nsqd1": {Addr: "10.0.0.4"}}})
		args := c.args(&Process{Name: "nsqd1", Role: NSQD}, addresses{TCP: "10.0.0.4:4150", HTTP: "10.0.0.4:4151"})
		if hasFlag := slices.Contains(args, "--allow-config-from-cidr=10.0.0.4/24"); hasFlag == unreplicated {
			t.Errorf("unreplicated %v: arguments %v, want --allow-config-from-cidr only in a replicated cluster", unreplicated, args)
		}
	}
}
