package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rogpeppe/go-internal/testscript"
	"go.uber.org/goleak"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/internal/version"
	"nsqraft/nsqd"
)

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m,
		goleak.IgnoreAnyFunction("net/http.(*persistConn).readLoop"),
		goleak.IgnoreAnyFunction("net/http.(*persistConn).writeLoop"))
}

// realClockScripts measure the disk, or subscribe with go-nsq, which requires real sockets. The other
// scripts run in simulated time.
var realClockScripts = []string{"doctor_fsync", "messages", "subscribe"}

// A scriptT lets testscript run each script in its own simulation.
type scriptT struct{ *testing.T }

func (t scriptT) Run(name string, script func(testscript.T)) {
	t.T.Run(name, func(t *testing.T) {
		t.Parallel()
		if slices.Contains(realClockScripts, name) {
			script(scriptT{t})
			return
		}
		nsqtest.Simulate(t, func(t *testing.T) { script(scriptT{t}) })
	})
}

// Parallel does nothing. Run has called the test's method, which is not allowed within a simulation.
func (scriptT) Parallel() {}

func (scriptT) Verbose() bool { return testing.Verbose() }

// TestScripts runs the scripts in testdata. In addition to testscript's commands, they can use:
//
//	cluster N            start a cluster of N nsqlookupds; $L1, $L2 ... are their HTTP addresses
//	waiting NAME         start an nsqlookupd NAME that waits to join, at $NAME_RAFT
//	lookupd NAME...      start nsqlookupds without a cluster; $NAME is their HTTP address
//	nsqd NAME...         start nsqds that register with all of these, and wait until they have;
//	                     $NAME is their HTTP address
//	primary NAME         like nsqd, with --copies=2 and no automatic failover
//	http METHOD URL      send a request, and print the response
//	stub NAME DIR        start a fake nsqlookupd that responds to GET /x with the script's file
//	                     DIR/x, or with 404; $NAME is its address
//	solo NAME [LOOKUPD [TOKEN]]  start an nsqd that is configured only with LOOKUPD, or with none
//	down NAME...         stop daemons
//	publish NAME TOPIC N publish N messages at an nsqd
//	listed TOPIC CHANNEL wait until every nsqlookupd lists CHANNEL and an nsqd for TOPIC
//	requeue NAME TOPIC CHANNEL N
//	                     receive N messages at an nsqd, and requeue them
//	bigfile NAME BYTES   write a file of that many x
//	messageid NAME TOPIC CHANNEL TEXT
//	                     set $ID to the first message at an nsqd that contains TEXT
//	nsqctl& ARGS         run nsqctl in the background, until "end"
//	end                  wait until it exits, and print its output
//	watched NAME TOPIC   wait until TOPIC has a channel with a consumer there
//	nsqctl ARGS [<FILE]  run nsqctl; values that vary between runs are normalized
//	nsqctl? ARGS         the same, whatever its exit code
//	code N               the exit code of the last nsqctl
//	until WORD ARGS      run nsqctl until its stdout matches WORD
//	settles FILE ARGS    run nsqctl until its stdout equals the file
//
// UPDATE=1 writes the output into the scripts.
func TestScripts(t *testing.T) {
	t.Parallel()
	testscript.RunT(scriptT{t}, testscript.Params{
		Dir:                 "testdata",
		UpdateScripts:       os.Getenv("UPDATE") != "",
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			env.Values[worldKey{}] = &world{t: env.T().(scriptT).T, stops: make(map[string]func()), names: make(map[string]string),
				nsqds: make(map[string]*nsqdtest.NSQD)}
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"cluster":   withWorld((*world).cluster),
			"waiting":   withWorld((*world).waiting),
			"lookupd":   withWorld((*world).lookupd),
			"stub":      withWorld((*world).stub),
			"nsqd":      withWorld((*world).nsqd),
			"primary":   withWorld((*world).primary),
			"http":      withWorld(httpRequest),
			"solo":      withWorld((*world).solo),
			"down":      withWorld((*world).down),
			"publish":   withWorld((*world).publish),
			"listed":    withWorld((*world).listed),
			"requeue":   withWorld((*world).requeue),
			"bigfile":   withWorld(bigFile),
			"messageid": withWorld(messageID),
			"code":      withWorld((*world).code),
			"until":     withWorld((*world).until),
			"settles":   withWorld((*world).settles),
			"nsqctl":    runNsqctl,
			"nsqctl?":   withWorld((*world).try),
			"nsqctl&":   withWorld((*world).begin),
			"end":       withWorld((*world).end),
			"watched":   withWorld((*world).watched),
		},
	})
}

// A world holds the daemons of one script.
type world struct {
	t          testing.TB
	lookupds   []*lookupdtest.Lookupd
	nsqds      map[string]*nsqdtest.NSQD
	stops      map[string]func()
	names      map[string]string // from an address to its name in normalized output
	exit       int
	background *background
}

// A background is an nsqctl that runs while the script continues.
type background struct {
	stdout, stderr bytes.Buffer
	code           int
	ended          chan struct{}
}

type worldKey struct{}

func withWorld(f func(*world, *testscript.TestScript, []string)) func(*testscript.TestScript, bool, []string) {
	return func(ts *testscript.TestScript, neg bool, args []string) {
		if neg {
			ts.Fatalf("this command cannot be negated")
		}
		f(ts.Value(worldKey{}).(*world), ts, args)
	}
}

func (w *world) cluster(ts *testscript.TestScript, args []string) {
	n, err := strconv.Atoi(args[0])
	ts.Check(err)
	for i, m := range lookupdtest.StartCluster(w.t, n) {
		name := fmt.Sprintf("L%d", i+1)
		w.addMember(ts, name, m)
	}
}

func (w *world) waiting(ts *testscript.TestScript, args []string) {
	w.addMember(ts, args[0], lookupdtest.StartWaiting(w.t, args[0]))
}

func (w *world) addMember(ts *testscript.TestScript, name string, m *lookupdtest.Member) {
	w.addLookupd(ts, name, m.Lookupd)
	ts.Setenv(name+"_RAFT", m.Raft)
	w.names[m.Raft] = name + "_RAFT"
}

func (w *world) lookupd(ts *testscript.TestScript, args []string) {
	for _, name := range args {
		w.addLookupd(ts, name, lookupdtest.Start(w.t))
	}
}

// addLookupd adds an nsqlookupd. nsqctl uses the first one by default.
func (w *world) addLookupd(ts *testscript.TestScript, name string, l *lookupdtest.Lookupd) {
	if len(w.lookupds) == 0 {
		ts.Setenv("NSQ_LOOKUPD_HTTP_ADDRESSES", l.HTTP)
	}
	w.lookupds = append(w.lookupds, l)
	w.add(ts, name, l.HTTP, l.TCP, l.Close)
}

func (w *world) add(ts *testscript.TestScript, name, http, tcp string, stop func()) {
	ts.Setenv(name, http)
	ts.Setenv(name+"_TCP", tcp)
	w.names[tcp] = name + "_TCP"
	w.names[http] = name
	w.stops[name] = stop
}

func (w *world) stub(ts *testscript.TestScript, args []string) {
	dir := ts.MkAbs(args[1])
	server := nsqtest.Serve(w.t, http.HandlerFunc(func(rw http.ResponseWriter, r *http.Request) {
		body, err := os.ReadFile(filepath.Join(dir, filepath.FromSlash(path.Clean("/"+r.URL.Path))))
		if err != nil || r.Method != http.MethodGet {
			http.Error(rw, `{"message":"NOT_FOUND"}`, http.StatusNotFound)
			return
		}
		rw.Header().Set("X-NSQ-Content-Type", "nsq; version=1.0")
		rw.Write(body)
	}))
	address := server.Listener.Addr().String()
	ts.Setenv("NSQ_LOOKUPD_HTTP_ADDRESSES", address)
	w.add(ts, args[0], address, address, server.Close)
}

func (w *world) nsqd(ts *testscript.TestScript, args []string) {
	w.nsqdsOf(ts, w.lookupdAddresses(), args, "")
	w.registered()
}

func (w *world) lookupdAddresses() (tcp []string) {
	for _, l := range w.lookupds {
		tcp = append(tcp, l.TCP)
	}
	return tcp
}

func (w *world) primary(ts *testscript.TestScript, args []string) {
	n := nsqdtest.StartWith(w.t, func(o *nsqd.Options) { o.LookupdTCPAddresses, o.Copies, o.TakeoverAfter = w.lookupdAddresses(), 2, 0 })
	w.nsqds[args[0]] = n
	w.add(ts, args[0], n.HTTP, n.TCP, n.Close)
	w.registered()
}

func httpRequest(w *world, ts *testscript.TestScript, args []string) {
	req, err := http.NewRequest(args[0], args[1], nil)
	ts.Check(err)
	resp, err := nsqtest.HTTPClient(w.t).Do(req)
	ts.Check(err)
	defer resp.Body.Close()
	if _, err := io.Copy(ts.Stdout(), resp.Body); err != nil || resp.StatusCode != http.StatusOK {
		ts.Fatalf("%s returned %s, %v; want 200", args, resp.Status, err)
	}
}

func (w *world) solo(ts *testscript.TestScript, args []string) {
	if len(args) == 1 {
		w.nsqdsOf(ts, nil, args, "")
		return
	}
	token := strings.Join(args[2:], "")
	w.nsqdsOf(ts, []string{ts.Getenv(args[1] + "_TCP")}, args[:1], token)
	w.registered()
}

// nsqdsOf starts nsqds that register with the nsqlookupds at tcp.
func (w *world) nsqdsOf(ts *testscript.TestScript, tcp, args []string, token string) {
	var started []*nsqdtest.NSQD
	for range args {
		started = append(started, nsqdtest.StartWith(w.t, func(o *nsqd.Options) { o.LookupdTCPAddresses, o.LookupdToken = tcp, token }))
	}
	// Outputs are sorted by address.
	slices.SortFunc(started, func(a, b *nsqdtest.NSQD) int { return strings.Compare(a.HTTP, b.HTTP) })
	for i, name := range args {
		n := started[i]
		w.nsqds[name] = n
		w.add(ts, name, n.HTTP, n.TCP, n.Close)
	}
}

// registered waits until each nsqlookupd lists all nsqds.
func (w *world) registered() {
	for _, l := range w.lookupds {
		w.await("all nsqds are listed", func() bool { return w.producersOf(l.HTTP) >= len(w.nsqds) })
	}
}

func (w *world) listed(ts *testscript.TestScript, args []string) {
	for _, l := range w.lookupds {
		w.await("the channel and an nsqd are listed", func() bool {
			resp, err := nsqtest.HTTPClient(w.t).Get("http://" + l.HTTP + "/lookup?topic=" + args[0])
			ts.Check(err)
			defer resp.Body.Close()
			var answer struct {
				Channels  []string
				Producers []struct{}
			}
			ts.Check(json.NewDecoder(resp.Body).Decode(&answer))
			return len(answer.Producers) > 0 && slices.Contains(answer.Channels, args[1])
		})
	}
}

func (w *world) producersOf(lookupd string) int {
	resp, err := nsqtest.HTTPClient(w.t).Get("http://" + lookupd + "/nodes")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	var answer struct{ Producers []any }
	if json.NewDecoder(resp.Body).Decode(&answer) != nil {
		return 0
	}
	return len(answer.Producers)
}

func (w *world) down(ts *testscript.TestScript, args []string) {
	for _, name := range args {
		if w.stops[name] == nil {
			ts.Fatalf("there is no %s", name)
		}
		w.stops[name]()
	}
}

func (w *world) publish(ts *testscript.TestScript, args []string) {
	n, err := strconv.Atoi(args[2])
	ts.Check(err)
	for i := range n {
		w.nsqds[args[0]].Publish(args[1], fmt.Sprintf("message %d", i+1))
	}
}

func (w *world) code(ts *testscript.TestScript, args []string) {
	if want := args[0]; strconv.Itoa(w.exit) != want {
		ts.Fatalf("exit code %d, want %s", w.exit, want)
	}
}

func (w *world) until(ts *testscript.TestScript, args []string) {
	want := regexp.MustCompile("(?m)" + args[0])
	w.repeat(ts, args[1:], want.MatchString)
}

func (w *world) settles(ts *testscript.TestScript, args []string) {
	want := ts.ReadFile(args[0])
	w.repeat(ts, args[1:], func(stdout string) bool { return stdout == want })
}

// repeat runs nsqctl until right accepts its normalized stdout.
func (w *world) repeat(ts *testscript.TestScript, args []string, right func(string) bool) {
	// The pauses grow, because each run costs CPU time.
	deadline := time.Now().Add(nsqtest.Timeout)
	for pause := 50 * time.Millisecond; ; pause = min(2*pause, time.Second) {
		var stdout, stderr bytes.Buffer
		w.run(ts, args, &stdout, &stderr)
		is := w.steady(ts, stdout.String())
		if right(is) {
			return
		}
		if time.Now().After(deadline) {
			ts.Fatalf("timed out; the last output was:\n%s%s", is, stderr.String())
		}
		time.Sleep(pause)
	}
}

func (w *world) begin(ts *testscript.TestScript, args []string) {
	b := &background{ended: make(chan struct{})}
	w.background = b
	ctx, cancel := context.WithCancel(context.Background())
	env, args := w.env(ts), w.inside(ts, args)
	ts.Defer(func() {
		cancel()
		<-b.ended
	})
	go func() {
		defer close(b.ended)
		b.code = runInTest(ctx, w.t, args, strings.NewReader(""), &b.stdout, &b.stderr, env)
	}()
}

func (w *world) end(ts *testscript.TestScript, _ []string) {
	select {
	case <-w.background.ended:
	case <-time.After(nsqtest.Timeout):
		ts.Fatalf("the background nsqctl did not exit")
	}
	w.exit = w.background.code
	// nsqd notices the closed connection later than nsqctl does.
	for name := range w.nsqds {
		w.await("no ephemeral channel has a consumer", func() bool { return w.watchers(name, "") == 0 })
	}
	fmt.Fprint(ts.Stdout(), w.steady(ts, w.background.stdout.String()))
	fmt.Fprint(ts.Stderr(), w.steady(ts, w.background.stderr.String()))
}

func (w *world) watched(_ *testscript.TestScript, args []string) {
	w.await("an ephemeral channel has a consumer", func() bool { return w.watchers(args[0], args[1]) > 0 })
}

// watchers returns the number of ephemeral channels with a consumer, in topic or, if it is empty, in
// all topics.
func (w *world) watchers(node, topic string) (watchers int) {
	client := newTestClient(w.t)
	stats, err := client.Stats(w.t.Context(), w.nsqds[node].HTTP, clusterinfo.StatsFilter{Topic: topic})
	if err != nil {
		w.t.Fatal(err)
	}
	for _, t := range stats.Topics {
		for _, c := range t.Channels {
			if wire.Ephemeral(c.Name) && c.ClientCount > 0 {
				watchers++
			}
		}
	}
	return watchers
}

// await waits until holds returns true.
func (w *world) await(what string, holds func() bool) {
	nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 5 * time.Millisecond}.Until(w.t, what, holds)
}

func (w *world) try(ts *testscript.TestScript, args []string) {
	var stdout, stderr bytes.Buffer
	w.run(ts, args, &stdout, &stderr)
	fmt.Fprint(ts.Stdout(), w.steady(ts, stdout.String()))
	fmt.Fprint(ts.Stderr(), w.steady(ts, stderr.String()))
}

func runNsqctl(ts *testscript.TestScript, neg bool, args []string) {
	w := ts.Value(worldKey{}).(*world)
	w.try(ts, args)
	if (w.exit != 0) != neg {
		ts.Fatalf("exit code %d, want failure = %t", w.exit, neg)
	}
}

func (w *world) run(ts *testscript.TestScript, args []string, stdout, stderr *bytes.Buffer) {
	stdin := ""
	if n := len(args); n > 1 && args[n-2] == "<" {
		stdin, args = ts.ReadFile(args[n-1]), args[:n-2]
	}
	w.exit = runInTest(context.Background(), w.t, w.inside(ts, args), strings.NewReader(stdin), stdout, stderr, w.env(ts))
}

// env returns a snapshot of the script's environment.
func (w *world) env(ts *testscript.TestScript) func(string) (string, bool) {
	values := make(map[string]string)
	for _, name := range []string{"NSQ_LOOKUPD_HTTP_ADDRESSES", "NO_COLOR", "NSQD_SYNC_EVERY"} {
		values[name] = ts.Getenv(name)
	}
	return func(name string) (string, bool) { return values[name], values[name] != "" }
}

// inside resolves arguments that start with ./ against the script's directory, which is not the
// working directory of the test.
func (w *world) inside(ts *testscript.TestScript, args []string) []string {
	out := []string{} // cobra replaces nil by the test's own arguments
	for _, arg := range args {
		if name, ok := strings.CutPrefix(arg, "./"); ok {
			arg = ts.MkAbs(name)
		}
		out = append(out, arg)
	}
	return out
}

// unsteady lists the output that varies between runs, and its replacement.
var unsteady = []struct {
	re      *regexp.Regexp
	instead string
}{
	// The scripts must not depend on the speed of the disk. A problem's details are indented.
	{regexp.MustCompile(`(?m)^(?:note|degraded): The disk of member n\d is slow.*\n(?:  .*\n)*`), ""},
	{regexp.MustCompile(`\n\n\z`), "\n"},
	{regexp.MustCompile(`slow disk`), "up"},
	{regexp.MustCompile(regexp.QuoteMeta(version.Version)), "VERSION"},
	{regexp.MustCompile(`\b[0-9a-f]{8,32}\b`), "HASH"},
	{regexp.MustCompile(`\bat index \d+`), "at index N"},
	{regexp.MustCompile(`\(term \d+(, [0-9dhms]+)?\)`), "(term N)"},
	{regexp.MustCompile(`\bterm \d+`), "term N"},
	{regexp.MustCompile(`\b\d\d:\d\d:\d\d(\.\d+)?\b`), "CLOCK"},
	{regexp.MustCompile(`\b\d+(\.\d+)?(ms|s|m|h|d)(\d+[smh])?\b`), "TIME"},
	{regexp.MustCompile(`\b\d+(\.\d+)?[KMGT]iB\b`), "SIZE"},
	{regexp.MustCompile(`(\S)  +`), "$1  "}, // replacements change the column widths
	{regexp.MustCompile(`(?m)^(n\d  \w+(?: \*)?  (?:up|down|behind|not ready))  .*$`), "$1  ..."},
	{regexp.MustCompile(`(?m)  (?:-|SIZE)  (?:-|TIME)  VERSION$`), "  FREE  UPTIME  VERSION"},
}

// steady normalizes s, so that it is the same in every run.
func (w *world) steady(ts *testscript.TestScript, s string) string {
	s = strings.ReplaceAll(s, ts.MkAbs(".")+"/", "")
	if len(w.names) == 0 {
		return s
	}
	for address, name := range w.names {
		s = strings.ReplaceAll(s, address, name)
	}
	host, _ := os.Hostname()
	s = regexp.MustCompile(`\b`+regexp.QuoteMeta(host)+`\b`).ReplaceAllString(s, "HOST")
	for _, u := range unsteady {
		s = u.re.ReplaceAllString(s, u.instead)
	}
	return s
}
