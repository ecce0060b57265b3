package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.uber.org/goleak"

	"nsqraft/internal/server/logline"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// File names use local time. In this fixed zone, a synctest bubble starts at 03:00.
func TestMain(m *testing.M) {
	time.Local = time.FixedZone("EAT", 3*60*60)
	goleak.VerifyTestMain(m)
}

// runWithLongTimeouts is run with timeouts that do not expire on a slow machine.
var runWithLongTimeouts = commandtest.With(run, commandtest.ClientTimeouts("--consumer-opt"), commandtest.HTTPTimeouts())

func TestCommandLine(t *testing.T) {
	dir := t.TempDir()
	notADir := write(t, "", dir, "file")
	ok := []string{"--topic=a", "--nsqd-tcp-address=127.0.0.1:1", "--output-dir=" + filepath.Join(dir, "made", "here")}
	tests := []struct {
		args []string
		code int
		want string // part of stdout or of the last line of stderr
	}{
		{[]string{"--version"}, 0, "nsq_to_file v"},
		{[]string{"--colour"}, 2, ""},
		{[]string{"--rotate-interval=often"}, 2, ""},
		{append(ok, "word"), 1, `unknown arguments: ["word"]`},
		{append(ok, "--log-level=loud"), 1, "loud"},
		{append(ok, "--channel="), 1, "--channel is required"},
		{append(ok, "--channel=a/b"), 1, `--channel: "a/b"`},
		{append(ok, "--http-client-connect-timeout=0"), 1, "--http-client-connect-timeout should be positive"},
		{append(ok, "--http-client-request-timeout=-1s"), 1, "--http-client-request-timeout should be positive"},
		{append(ok, "--gzip-level=10"), 1, "should be 1-9"},
		{append(ok, "--sync-interval=0"), 1, "--sync-interval"},
		{[]string{"--topic-pattern=a", "--topic-refresh=0"}, 1, "--topic-refresh"},
		{append(ok, "--max-in-flight=0"), 1, "--max-in-flight"},
		{append(ok, "--lookupd-http-address=127.0.0.1:2"), 1, "not both"},
		{[]string{"--topic=a"}, 1, "--nsqd-tcp-address or --lookupd-http-address required"},
		{[]string{"--nsqd-tcp-address=127.0.0.1:1"}, 1, "--topic or --topic-pattern required"},
		{[]string{"--nsqd-tcp-address=127.0.0.1:1", "--topic-pattern=a"}, 1, "--lookupd-http-address must be specified"},
		{append(ok[1:], "--topic=a/b"), 1, `--topic: "a/b"`},
		{append(ok, "--topic-pattern=("), 1, "--topic-pattern"},
		{append(ok, "--topic-pattern=^b"), 1, "matches none"},
		{append(ok, "--gzip", "--filename-format=<TOPIC>.log"), 1, "<REV>"},
		{append(ok, "--output-dir="+notADir), 1, "cannot write to --output-dir"},
		{append(ok, "--output-dir="+notADir+"/below"), 1, "cannot create --output-dir"},
		{append(ok, "--work-dir="+notADir), 1, "cannot write to --work-dir"},
		{append(ok, "--work-dir="+dir, "--filename-format=../a<REV>"), 1, "points outside --output-dir"},
		{append(ok, "--topic=..", "--topic=z", "--filename-format=<TOPIC>/a"), 1, `topic ".."`},
		{ok, 1, "cannot connect to any nsqd"},
	}
	for _, tt := range tests {
		var stdout, stderr bytes.Buffer
		code := run(t.Context(), slices.Clone(tt.args), nil, &stdout, &stderr)
		lines := strings.Split(strings.TrimSpace(stderr.String()), "\n")
		if output := stdout.String() + lines[len(lines)-1]; code != tt.code || !strings.Contains(output, tt.want) {
			t.Errorf("%q: exit code %d and output %q, want %d and %q", tt.args, code, output, tt.code, tt.want)
		}
		if tt.code == 1 && stdout.Len() > 0 {
			t.Errorf("%q: stdout %q, want none", tt.args, stdout.String())
		}
	}
	if _, err := os.Stat(filepath.Join(dir, "made", "here")); err != nil {
		t.Errorf("--output-dir was not created: %v", err)
	}
}

// An unwritable output directory is detected before connecting to any daemon.
func TestUnwritableOutputDirIsRejected(t *testing.T) {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o555); err != nil {
		t.Fatal(err)
	}
	if os.Getuid() == 0 {
		dir = "/proc" // not writable even for root
		if _, err := os.Stat(dir); err != nil {
			t.Skipf("running as root, and /proc is not available as an unwritable directory: %v", err)
		}
	}
	o := defaultOptions(t)
	o.outputDir = dir
	if err := o.prepareFolders(); err == nil || !strings.Contains(err.Error(), "cannot write to --output-dir") {
		t.Errorf("error %v, want \"cannot write to --output-dir\"", err)
	}
}

// A program is nsq_to_file running in the test process.
type program struct {
	t        *testing.T
	stop     context.CancelFunc
	exitCode chan int
	stderr   bytes.Buffer // read only after the program has exited
}

func start(t *testing.T, args ...string) *program {
	ctx, stop := context.WithCancel(t.Context())
	p := &program{t: t, stop: stop, exitCode: make(chan int, 1)}
	go func() { p.exitCode <- runWithLongTimeouts(ctx, args, nil, nil, &p.stderr) }()
	t.Cleanup(stop)
	return p
}

// wantExit stops the program and checks its exit code.
func (p *program) wantExit(code int) {
	p.t.Helper()
	p.stop()
	if got := <-p.exitCode; got != code {
		p.t.Errorf("exit code %d, want %d:\n%s", got, code, &p.stderr)
	}
}

// awaitFiles waits until the files have the wanted contents, given as for wantFiles.
func awaitFiles(t *testing.T, dir string, want map[string]string) {
	t.Helper()
	eventually(t, func() error {
		for name, content := range want {
			b, err := os.ReadFile(filepath.Join(dir, name))
			if got := strings.ReplaceAll(string(b), "\n", ","); err != nil || got != content {
				return fmt.Errorf("%s: %q, %v, want %q", name, got, err, content)
			}
		}
		return nil
	})
}

// This test runs the whole program against a real nsqd.
func TestRecordsTopics(t *testing.T) {
	d := nsqdtest.Start(t)
	d.Publish("a", "a1", "a2")
	d.Publish("b", "b1")
	dir := t.TempDir()
	p := start(t, "--nsqd-tcp-address="+d.TCP, "--topic=a", "--topic=b", "--topic=none", "--topic-pattern=^.$",
		"--output-dir="+dir, "--host-identifier=h", "--datetime-format=x", "--sync-interval=20ms", "--skip-empty-files")
	awaitFiles(t, dir, map[string]string{"a.h.x.log": "a1,a2,", "b.h.x.log": "b1,"})
	d.Publish("a", "a3") // may arrive after the stop and stay in nsqd
	p.wantExit(0)
	if _, err := os.Stat(filepath.Join(dir, "none.h.x.log")); err == nil {
		t.Error("a topic that does not match was recorded")
	}
}

// New topics are discovered at --topic-refresh, although another nsqlookupd is down.
func TestDiscoversNewTopics(t *testing.T) {
	l, down := lookupdtest.Start(t), lookupdtest.Start(t)
	down.Close()
	d := nsqdtest.Start(t, l.TCP)
	d.Publish("logs.1", "a")
	dir := t.TempDir()
	p := start(t, "--lookupd-http-address="+down.HTTP, "--lookupd-http-address="+l.HTTP, "--topic-pattern=logs|^[.]", "--topic-refresh=20ms",
		"--output-dir="+dir, "--filename-format=<TOPIC>/<DATETIME>", "--datetime-format=x", "--sync-interval=20ms", "--skip-empty-files")
	awaitFiles(t, dir, map[string]string{"logs.1/x": "a,"})
	d.Publish("..", "would escape the output directory")
	d.Publish("other", "does not match the pattern")
	d.Publish("logs.2", "b")
	awaitFiles(t, dir, map[string]string{"logs.1/x": "a,", "logs.2/x": "b,"})
	p.wantExit(0)
	wantFiles(t, dir, map[string]string{"logs.1/x": "a,", "logs.2/x": "b,"})
	if log := p.stderr.String(); strings.Count(log, "cannot start archiving a topic") != 1 {
		t.Errorf("want exactly one \"cannot start archiving a topic\" in the log:\n%s", log)
	}
}

func TestTopicsAreListedOnlyAtTheStartAndAtEachRefresh(t *testing.T) {
	var requests atomic.Int64
	lookupd := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		requests.Add(1)
		w.Header().Set("Connection", "close") // the read of an idle connection would stop the fake clock
		w.Header().Set("X-Nsq-Index", "7")    // offers blocking queries
		w.Header().Set("X-Nsq-Content-Type", "nsq; version=1.0")
		fmt.Fprint(w, `{"topics":[]}`)
	}))
	defer lookupd.Close()

	synctest.Test(t, func(t *testing.T) {
		o := defaultOptions(t)
		o.source.Lookupds = []string{lookupd.Listener.Addr().String()}
		ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
		defer cancel()
		if err := newArchive(o, hclog.NewNullLogger()).run(ctx, nil); err != nil || requests.Load() != 3 {
			t.Errorf("%d requests in 150 s (%v), want 3", requests.Load(), err)
		}
	})
}

var eventually = nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 5 * time.Millisecond}.NoError

func TestClientLogConvertsLevels(t *testing.T) {
	var out bytes.Buffer
	log, err := logline.New(logline.Options{Output: &out})
	if err != nil {
		t.Fatal(err)
	}
	c := &clientLog{log}
	for _, line := range []string{"INF    1 [a/b] (x) connecting\n", "WRN    1 y\n", "ERR  z\n", "ERROR: topic a: no\n", "DBG  hidden\n", "plain text\n"} {
		c.Write([]byte(line))
	}
	var got []string
	for line := range strings.Lines(out.String()) {
		got = append(got, strings.SplitN(strings.TrimSpace(line), " ", 3)[2])
	}
	want := []string{"INFO: 1 [a/b] (x) connecting", "WARNING: 1 y", "ERROR: z", "ERROR: topic a: no", "INFO: plain text"}
	if !slices.Equal(got, want) {
		t.Errorf("logged %q, want %q", got, want)
	}
}

func TestWarnsIfTopicsShareAFile(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for _, flags := range []string{
		"--topic=a --topic=b --filename-format=all.log",
		"--topic=a --topic=b --rotate-size=1 --filename-format=all<REV>.log",
		"--topic-pattern=. --filename-format=all",
	} {
		var out bytes.Buffer
		args := append(strings.Fields(flags), "--lookupd-http-address=127.0.0.1:1", "--output-dir="+t.TempDir())
		if code := run(ctx, args, nil, &out, &out); code != 0 || !strings.Contains(out.String(), "WARNING: --filename-format") {
			t.Errorf("%s: exit code %d, want 0 and a warning:\n%s", flags, code, &out)
		}
	}
}
