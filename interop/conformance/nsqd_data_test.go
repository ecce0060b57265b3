package conformance

import (
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"nsqraft/interop/internal/harness"
)

// TestNSQDDataDirectoryIsCompatibleWithUpstream moves a data directory from one implementation to
// the other and back. It checks topics, channels, pauses, and every message that was in memory, on
// disk or in flight at SIGTERM.
func TestNSQDDataDirectoryIsCompatibleWithUpstream(t *testing.T) {
	t.Parallel()
	nsqraft := harness.NSQDUnderTest()
	for _, tt := range []struct {
		first, then string
		flags       []string
	}{
		{"stock", nsqraft, nil},
		{nsqraft, "stock", nil},
		{"stock", nsqraft, []string{harness.Unsynced}},
		{nsqraft, "stock", []string{harness.Unsynced}},
		{"stock", nsqraft, []string{"--mem-queue-size=10", "--max-bytes-per-file=2000"}},
		{nsqraft, "stock", []string{"--mem-queue-size=10", "--max-bytes-per-file=2000"}},
		{"stock", nsqraft, []string{harness.Unsynced, "--mem-queue-size=10", "--max-bytes-per-file=2000"}},
		{nsqraft, "stock", []string{harness.Unsynced, "--mem-queue-size=10", "--max-bytes-per-file=2000"}},
		{nsqraft, "stock", []string{harness.Unsynced, "--mem-queue-size=0"}}, // one segment each
		{"stock", nsqraft, []string{harness.Unsynced, "--mem-queue-size=0", "--max-bytes-per-file=1000"}},
		{nsqraft, "stock", []string{harness.Unsynced, "--mem-queue-size=0", "--max-bytes-per-file=1000"}},
	} {
		t.Run(fmt.Sprintf("%s to %s %s", tt.first, tt.then, strings.Join(tt.flags, " ")), func(t *testing.T) {
			t.Parallel()
			const n = 100
			data := t.TempDir()
			want := make(map[string]int)
			a := harness.StartNSQDIn(t, tt.first, data, tt.flags...)
			for _, target := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=c", "/channel/create?topic=t&channel=d", "/topic/create?topic=paused",
				"/channel/create?topic=paused&channel=c", "/topic/pause?topic=paused", "/channel/pause?topic=t&channel=d", "/topic/create?topic=bare"} {
				harness.MustSend(t, "POST", a.HTTP, target, "")
			}
			for i := range n {
				body := fmt.Sprintf("message %d %s", i, strings.Repeat("x", i))
				want[body] = 1
				for _, topic := range []string{"t", "paused", "bare"} {
					harness.MustSend(t, "POST", a.HTTP, "/pub?topic="+topic, body)
				}
			}
			// Put some messages in flight, defer one and finish one.
			send("s", 1, harness.MagicV2+"SUB t c\n")(a)
			send("s", 9, "RDY 9\n")(a)
			came := slices.Sorted(maps.Keys(a.IDs)) // from memory or from disk
			finished, deferred := came[0], came[1]
			send("s", 1, "REQ <"+deferred+"> 60000\nFIN <"+finished+">\n"+harness.Barrier)(a)
			when(allStats, `"message_count":100,"paused":true`)(a)
			a.HangUp("s")
			a.MustStop()
			a.IgnoreSyncing = !slices.Contains(tt.flags, harness.Unsynced)
			before := metadata(a)

			b := harness.StartNSQDIn(t, tt.then, data, tt.flags...)
			b.IgnoreSyncing = a.IgnoreSyncing
			if after := metadata(b); before != after {
				t.Errorf("metadata of %s: %s, of %s: %s", tt.first, before, tt.then, after)
			}
			half := harness.Consume(t, b.TCP, "t", "c", n/2, 5*time.Second)
			b.MustStop()

			back := harness.StartNSQDIn(t, tt.first, data, tt.flags...)
			rest := harness.Consume(t, back.TCP, "t", "c", n-1-len(half), 5*time.Second)
			for body := range half {
				rest[body]++
			}
			delete(rest, finished) // upstream may still have the finished message on disk
			delete(rest, deferred)
			wantC := maps.Clone(want)
			delete(wantC, finished)
			delete(wantC, deferred) // see TestNSQDDeviations
			harness.CompareCounts(t, "t/c", wantC, rest)
			harness.MustSend(t, "POST", back.HTTP, "/channel/unpause?topic=t&channel=d", "")
			harness.MustSend(t, "POST", back.HTTP, "/topic/unpause?topic=paused", "")
			harness.CompareCounts(t, "t/d", want, harness.Consume(t, back.TCP, "t", "d", n, 5*time.Second))
			harness.CompareCounts(t, "paused/c", want, harness.Consume(t, back.TCP, "paused", "c", n, 5*time.Second))
			harness.CompareCounts(t, "bare/new", want, harness.Consume(t, back.TCP, "bare", "new", n, 5*time.Second))
			if tt.first != "stock" && tt.then != "stock" {
				harness.NoBadFiles(t, data) // upstream creates such files from its own data
			}
		})
	}
}

// TestNSQDRefusesDataOfALaterVersion checks that nsqd exits without changing the data, and that its
// error does not advise deleting anything.
func TestNSQDRefusesDataOfALaterVersion(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	data := harness.Unpack(t, "nsqd-stopped")
	if err := os.WriteFile(filepath.Join(data, "nsqd.dat"), []byte(`{"format":2,"topics":{"orders":{}},"version":"2.0.0"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	before := contents(t, data)
	out, code := harness.RunToExit(t, harness.NSQRaftBin("nsqd"), "--data-path="+data, "--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0")
	if code != 1 || !strings.Contains(string(out), "nsqd.dat was written by a later version") || regexp.MustCompile("remove|delete|move|empty").Match(out) {
		t.Errorf("nsqd exited with %d, want 1 and an error that names a later version:\n%s", code, out)
	}
	if diff := cmp.Diff(before, contents(t, data)); diff != "" {
		t.Errorf("the data has changed: before (-), after (+)\n%s", diff)
	}
}

// contents returns the contents of each file in dir, by name.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	files := make(map[string]string)
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(dir, e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		files[e.Name()] = string(b)
	}
	return files
}

// TestNSQDFileNamesMatchUpstream compares the names of the files in the data directories after a
// stop.
func TestNSQDFileNamesMatchUpstream(t *testing.T) {
	t.Parallel()
	names := make(map[string][]string)
	for _, which := range []string{"stock", harness.NSQDUnderTest()} {
		s := harness.StartNSQDSubject(t, which, harness.Unsynced, "--mem-queue-size=0")
		for _, target := range []string{"/pub?topic=t", "/pub?topic=t.t", "/pub?topic=e%23ephemeral"} {
			harness.MustSend(t, "POST", s.HTTP, target, "x")
		}
		harness.MustSend(t, "POST", s.HTTP, "/channel/create?topic=t&channel=c", "")
		harness.MustSend(t, "POST", s.HTTP, "/channel/create?topic=t&channel=e%23ephemeral", "")
		harness.MustSend(t, "POST", s.HTTP, "/topic/create?topic=gone", "")
		harness.MustSend(t, "POST", s.HTTP, "/pub?topic=gone", "x")
		harness.MustSend(t, "POST", s.HTTP, "/topic/delete?topic=gone", "")
		when(allStats, `"deferred_count":0,"depth":1`)(s)
		s.MustStop()
		entries, err := os.ReadDir(s.Data)
		if err != nil {
			t.Fatal(err)
		}
		for _, e := range entries {
			names[which] = append(names[which], e.Name())
		}
	}
	want := names["stock"]
	if harness.NSQDUnderTest() != "stock" { // the ID of the data directory, which upstream ignores
		want = append([]string{"copies.id"}, want...)
	}
	if diff := cmp.Diff(want, names[harness.NSQDUnderTest()]); diff != "" {
		t.Errorf("files of upstream (-) and nsqraft (+):\n%s", diff)
	}
}

// statsdKey matches the compared parts of a statsd line: its key and its type.
var statsdKey = regexp.MustCompile(`^([^:]+):-?\d+\|(\w+)$`)

// TestNSQDStatsdKeysMatchUpstream compares the keys that both implementations send to statsd.
func TestNSQDStatsdKeysMatchUpstream(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name  string
		flags []string
	}{
		{"default", nil},
		{"custom prefix, no ephemeral queues, no memory statistics", []string{"--statsd-prefix=mine.%s.here", "--statsd-exclude-ephemeral", "--statsd-mem-stats=false", "--e2e-processing-latency-percentile=0.99,0.5"}},
		{"no prefix, small packets", []string{"--statsd-prefix=", "--statsd-udp-packet-size=100"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			upstream, nsqraft := statsdKeys(t, "stock", tt.flags...), statsdKeys(t, harness.NSQDUnderTest(), tt.flags...)
			want, got := upstream(), nsqraft()
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("keys of upstream (-) and nsqraft (+):\n%s", diff)
			}
			if len(want) < 10 {
				t.Errorf("upstream sent the keys %q, want at least 10", want)
			}
		})
	}
}

// statsdKeys starts an nsqd. The returned function waits for the keys that the nsqd sends in its
// first 4.5 s, and returns them with their types.
func statsdKeys(t *testing.T, which string, flags ...string) func() []string {
	t.Helper()
	l, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	s := harness.StartNSQDSubject(t, which, append(slices.Clone(flags), "--statsd-address="+l.LocalAddr().String(), "--statsd-interval=2s")...)
	for _, target := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=c", "/channel/create?topic=t&channel=e%23ephemeral", "/topic/create?topic=e%23ephemeral", "/channel/create?topic=e%23ephemeral&channel=c", "/topic/create?topic=a.b", "/channel/create?topic=a.b&channel=c", "/pub?topic=t"} {
		harness.MustSend(t, "POST", s.HTTP, target, "x")
	}
	keys := make(map[string]bool)
	l.SetReadDeadline(time.Now().Add(4500 * time.Millisecond))
	return func() []string {
		packet := make([]byte, 64<<10)
		for {
			n, _, err := l.ReadFrom(packet)
			if err != nil {
				return slices.Sorted(maps.Keys(keys))
			}
			for line := range strings.Lines(string(packet[:n])) {
				match := statsdKey.FindStringSubmatch(strings.TrimSuffix(line, "\n"))
				if match == nil {
					t.Errorf("%s sent the malformed line %q", which, line)
					continue
				}
				keys[s.PlainText(match[1])+" "+match[2]] = true
			}
		}
	}
}
