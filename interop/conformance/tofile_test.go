package conformance

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// toFileKills is the number of times that TestKilledToFileLosesNoMessage kills nsq_to_file. It
// exceeds the five attempts after which go-nsq drops a message by default.
var toFileKills = flag.Int("tofile-kills", 8, "number of times that nsq_to_file is killed under load")

// newToFile prepares an nsq_to_file in a temporary directory, as harness.NewToFileIn describes.
func newToFile(t testing.TB, which string, flags ...string) *harness.ToFile {
	t.Helper()
	return harness.NewToFileIn(t, t.TempDir(), which, flags...)
}

// startQuietNSQD starts an upstream nsqd that does not log its many HTTP requests.
func startQuietNSQD(t testing.TB, flags ...string) *harness.NSQD {
	t.Helper()
	s := harness.StartNSQDSubject(t, "stock", append(flags, "--log-level=warn")...)
	return &harness.NSQD{Process: s.Process, TCP: s.TCP, HTTP: s.HTTP}
}

// TestKilledToFileLosesNoMessage repeatedly kills nsq_to_file while several producers publish. At
// the end, each message must be finished and in a file.
func TestKilledToFileLosesNoMessage(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("TestToFileOutputMatchesUpstream covers upstream nsq_to_file")
	}
	for _, flags := range [][]string{
		{},
		{"--gzip"},
		{"--gzip", "WORK", "--rotate-size=20000"},
		{"--rotate-interval=100ms", "WORK", "--max-in-flight=2000"},
	} {
		t.Run(strings.Join(flags, " "), func(t *testing.T) {
			t.Parallel()
			d := startQuietNSQD(t)
			d.CreateTopic("t")
			d.CreateChannel("t", "ours")
			// nsqd redelivers the messages that were in flight at a kill when they time out.
			f := newToFile(t, "ours", append(flags, "--topic=t", "--nsqd-tcp-address="+d.TCP, "--sync-interval=50ms", "--consumer-opt=msg_timeout,1s")...)
			published := &harness.Acked{Bodies: make(map[string]bool)}
			ended := make(chan struct{})
			var producers sync.WaitGroup
			for i := range 3 {
				producers.Go(func() { publishBatches(t, d, fmt.Sprint(i), published, ended) })
			}
			for range *toFileKills {
				f.MustStart()
				time.Sleep(time.Duration(30+rand.IntN(300)) * time.Millisecond)
				if err := f.Alive(); err != nil {
					t.Error(err)
				}
				f.Kill()
			}
			close(ended)
			producers.Wait()
			f.MustStart()
			harness.AwaitDrained(t, d, "t", f.Channel)
			f.MustStop()
			f.WantRecords(published.Bodies)
			left, err := filepath.Glob(filepath.Join(f.Dir, "work", "*"))
			if err != nil || len(left) > 0 {
				t.Errorf("files left in --work-dir: %v, %v; want none", left, err)
			}
		})
	}
}

// publishBatches publishes distinct bodies until ended is closed. Some are long enough to make
// nsq_to_file write before it syncs.
func publishBatches(t testing.TB, d *harness.NSQD, name string, published *harness.Acked, ended <-chan struct{}) {
	long := strings.Repeat("x", 3000)
	for i := 0; ; i++ {
		select {
		case <-ended:
			return
		case <-time.After(5 * time.Millisecond):
		}
		var bodies []string
		for k := range 50 {
			body := fmt.Sprintf("%s/%d/%d", name, i, k)
			if k%10 == 0 {
				body += long
			}
			bodies = append(bodies, body)
		}
		a, err := harness.Request("POST", d.HTTP, "/mpub?topic=t", strings.Join(bodies, "\n"))
		if err != nil || a.Status != 200 {
			t.Errorf("mpub: %v, %v", a.Status, err)
			return
		}
		published.Add(bodies...)
	}
}

// TestToFileOutputMatchesUpstream gives both implementations the same flags, messages and signals.
// Their files must have the same names and contents.
func TestToFileOutputMatchesUpstream(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("the test compares nsqraft with upstream")
	}
	for _, tt := range []struct {
		flags []string
		hup   bool // send SIGHUP, which crashes upstream if it has a --work-dir
	}{
		{flags: nil, hup: true},
		{flags: []string{"--gzip"}, hup: true},
		{flags: []string{"--gzip", "--gzip-level=9", "--rotate-size=30"}, hup: true},
		{flags: []string{"--rotate-size=30"}, hup: true},
		{flags: []string{"--rotate-interval=3s", "--skip-empty-files"}},
		{flags: []string{"WORK", "--skip-empty-files"}},
		{flags: []string{"WORK", "--rotate-size=30"}},
		{flags: []string{"WORK", "--gzip", "--rotate-size=50"}},
		{flags: []string{"--filename-format=<TOPIC>/<DATETIME>/<HOST><REV>.txt", "--datetime-format=%Y/%%/%Q", "--host-identifier=a-<SHORT_HOST>-<HOSTNAME>"}, hup: true},
		{flags: []string{"--filename-format=<TOPIC><REV><REV>.x", "--gzip", "--skip-empty-files"}, hup: true},
		{flags: []string{"--topic=u", "--topic-pattern=^t$"}},
		{flags: []string{"--max-in-flight=1"}},
	} {
		t.Run(strings.Join(tt.flags, " "), func(t *testing.T) {
			t.Parallel()
			d := startQuietNSQD(t)
			d.CreateTopic("t")
			var tools []*harness.ToFile
			for _, which := range []string{"ours", "stock"} {
				d.CreateChannel("t", which)
				flags := append([]string{"--topic=t", "--nsqd-tcp-address=" + d.TCP, "--sync-interval=50ms", "--datetime-format=%Y"}, tt.flags...)
				tools = append(tools, newToFile(t, which, flags...))
			}
			seq := 0
			publish := func() {
				for range 7 {
					seq++
					d.Publish("t", fmt.Sprintf("message %d", seq))
				}
			}
			recorded := func() {
				t.Helper()
				publish()
				harness.AwaitDrained(t, d, "t", "ours", "stock")
			}
			publish() // before they start
			for _, f := range tools {
				f.MustStart()
			}
			recorded()
			if tt.hup {
				for _, f := range tools {
					f.MustSignal(syscall.SIGHUP)
				}
				time.Sleep(300 * time.Millisecond) // covers several syncs, which create empty files
				recorded()
			}
			if slices.Contains(tt.flags, "--rotate-interval=3s") {
				time.Sleep(3500 * time.Millisecond)
				recorded()
			}
			for _, f := range tools {
				f.MustStop()
				f.MustStart() // the restart shows how existing files are handled
			}
			recorded()
			for _, f := range tools {
				f.MustStop()
			}
			if nsqraft, upstream := tools[0].Files(), tools[1].Files(); !maps.Equal(nsqraft, upstream) {
				t.Errorf("nsqraft:\n%s\nupstream:\n%s", showFiles(nsqraft), showFiles(upstream))
			}
		})
	}
}

func showFiles(files map[string]string) string {
	var b strings.Builder
	for _, name := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(&b, "  %s: %q\n", name, files[name])
	}
	return b.String()
}

// TestToFileRotatesOnSIGHUPWithAWorkDir sends a message after a SIGHUP, which crashes upstream if
// it has a --work-dir.
func TestToFileRotatesOnSIGHUPWithAWorkDir(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsq_to_file crashes")
	}
	t.Parallel()
	d := startQuietNSQD(t)
	f := newToFile(t, "ours", "--topic=t", "--nsqd-tcp-address="+d.TCP, "--sync-interval=50ms", "--datetime-format=%Y", "--host-identifier=h", "--skip-empty-files", "WORK")
	f.MustStart()
	want := make(map[string]string)
	for i := range 3 {
		body := fmt.Sprintf("message %d", i)
		d.Publish("t", body)
		harness.Eventually(t, 30*time.Second, body, func() error {
			if f.Records()[body] == 0 {
				return errors.New("the message is not in a file")
			}
			return nil
		})
		f.MustSignal(syscall.SIGHUP)
		name := fmt.Sprintf("out/t.h-%06d.%d.log", i, time.Now().Year())
		want[name] = body + "\n"
		harness.Eventually(t, 30*time.Second, name, func() error {
			if _, ok := f.Files()[name]; !ok {
				return errors.New("the file was not moved to --output-dir")
			}
			return nil
		})
	}
	f.MustStop()
	if got := f.Files(); !maps.Equal(got, want) {
		t.Errorf("files:\n%s\nwant\n%s", showFiles(got), showFiles(want))
	}
}

// TestToFileWritesAMessageWithManyAttempts delivers a message that has exceeded go-nsq's default
// attempt limit, at which go-nsq would drop it.
func TestToFileWritesAMessageWithManyAttempts(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsq_to_file loses the message")
	}
	t.Parallel()
	d := startQuietNSQD(t, "--msg-timeout=1s")
	d.CreateTopic("t")
	d.CreateChannel("t", "ours")
	d.Publish("t", "unlucky")
	c, err := harness.DialV2(d.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Do("SUB t ours\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(c, "RDY 1\n"); err != nil {
		t.Fatal(err)
	}
	for range 10 {
		f, err := c.Next(10 * time.Second)
		if err != nil {
			t.Fatal(err)
		}
		_, _, id, _, err := f.Message()
		if err != nil {
			t.Fatalf("frame of kind %d: %q", f.Kind, f.Data)
		}
		if _, err := io.WriteString(c, "REQ "+id+" 0\n"); err != nil {
			t.Fatal(err)
		}
	}
	c.Close() // the last delivery is repeated after --msg-timeout
	f := newToFile(t, "ours", "--topic=t", "--nsqd-tcp-address="+d.TCP, "--sync-interval=50ms")
	f.MustStart()
	harness.AwaitDrained(t, d, "t", "ours")
	f.MustStop()
	f.WantRecords(map[string]bool{"unlucky": true})
}

// TestToFileDoesNotRewriteMessagesThatTimeOutBeforeASync uses a message timeout that is shorter
// than the sync interval.
func TestToFileDoesNotRewriteMessagesThatTimeOutBeforeASync(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("upstream nsq_to_file writes each redelivery")
	}
	t.Parallel()
	d := startQuietNSQD(t, "--msg-timeout=3s")
	f := newToFile(t, "ours", "--topic=t", "--nsqd-tcp-address="+d.TCP, "--sync-interval=1m", "--skip-empty-files")
	f.MustStart()
	for i := range 2 {
		body := fmt.Sprintf("message %d", i)
		d.Publish("t", body)
		harness.AwaitDrained(t, d, "t", "ours")
	}
	f.MustStop()
	for body, n := range f.Records() {
		if n != 1 {
			t.Errorf("%q was written %d times, want once", body, n)
		}
	}
	if got := len(f.Records()); got != 2 {
		t.Errorf("%d distinct messages were written, want 2", got)
	}
}

// TestToFileDiscoversTopicsAndNSQDs adds topics and an nsqd while some nsqlookupds are down. With a
// cluster, the discovery of an nsqd must not wait for the next poll.
func TestToFileDiscoversTopicsAndNSQDs(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("upstream nsq_to_file finds no new topics while an nsqlookupd is down")
	}
	eachLookupd(t, func(t *testing.T, l lookupds) {
		interval := "100ms"
		if len(l.processes) > 1 {
			interval = "5m"
			l.processes[0].Kill()
			l.tcp = l.tcp[1:]
		}
		d := harness.StartNSQD(t, l.tcp...)
		flags := append(harness.RepeatFlag("--lookupd-http-address", append(l.http, harness.FreeAddr(t))),
			"--topic-pattern=^logs", "--sync-interval=10ms", "--topic-refresh=100ms", "--consumer-opt=lookupd_poll_interval,"+interval,
			"--consumer-opt=output_buffer_timeout,25ms", // nsqd's minimum
			"--datetime-format=x", "--host-identifier=h", "--skip-empty-files")
		f := newToFile(t, "ours", flags...)
		f.MustStart()
		time.Sleep(500 * time.Millisecond) // lets the first query return no topics
		recorded := func(d *harness.NSQD, topic, body string) {
			t.Helper()
			d.Publish("other", body)
			published := time.Now()
			d.Publish(topic, body)
			harness.Eventually(t, 20*time.Second, topic+" is recorded", func() error {
				if text := f.Files()["out/"+topic+".h.x.log"]; !strings.Contains(text, body+"\n") {
					return fmt.Errorf("the file contains %q", text)
				}
				return nil
			})
			t.Logf("%s of %s recorded after %v", topic, d.Name, time.Since(published).Round(time.Millisecond))
		}
		recorded(d, "logs.a", "one")
		recorded(d, "logs.b", "two")
		other := harness.StartNSQD(t, l.tcp...)
		recorded(other, "logs.a", "three")
		f.MustStop()
		for name := range f.Files() {
			if strings.Contains(name, "other") {
				t.Errorf("the file %s exists, although its topic does not match --topic-pattern", name)
			}
		}
	})
}
