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

// toFileKills is how often TestToFileKilled kills nsq_to_file. It is more than the
// five times after which go-nsq drops a message unless told otherwise.
var toFileKills = flag.Int("tofile-kills", 8, "how often nsq_to_file is killed under load")

// newToFile prepares an nsq_to_file that consumes a channel called like itself. "WORK"
// among the flags is a --work-dir of its own.
func newToFile(t testing.TB, which string, flags ...string) *harness.ToFile {
	t.Helper()
	return harness.NewToFileIn(t, t.TempDir(), which, flags...)
}

// startQuietNSQD starts a stock nsqd that does not log the many times it is asked.
func startQuietNSQD(t testing.TB, flags ...string) *harness.NSQD {
	t.Helper()
	s := harness.StartNSQDSubject(t, "stock", append(flags, "--log-level=warn")...)
	return &harness.NSQD{Process: s.Process, TCP: s.TCP, HTTP: s.HTTP}
}

// TestToFileKilled kills nsq_to_file again and again while it records what several
// producers publish. In the end each message has been finished, and is in a file.
func TestToFileKilled(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("stock's is compared in TestToFileAsStock")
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
			// nsqd sends again what was in flight at a kill when it has timed out.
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
				t.Errorf("left over in --work-dir: %v %v", left, err)
			}
		})
	}
}

// publishBatches publishes different bodies until ended is closed, some of them long
// enough that a file is written before it is synced.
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

// TestToFileAsStock gives both the same flags, messages and signals. Their files have
// the same names and contents.
func TestToFileAsStock(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("compares ours with stock's")
	}
	for _, tt := range []struct {
		flags []string
		hup   bool // stock dies of one with a --work-dir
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
				time.Sleep(300 * time.Millisecond) // several syncs, at which empty files are made
				recorded()
			}
			if slices.Contains(tt.flags, "--rotate-interval=3s") {
				time.Sleep(3500 * time.Millisecond)
				recorded()
			}
			for _, f := range tools {
				f.MustStop()
				f.MustStart() // once more, to see what becomes of files that are there
			}
			recorded()
			for _, f := range tools {
				f.MustStop()
			}
			if ours, stock := tools[0].Files(), tools[1].Files(); !maps.Equal(ours, stock) {
				t.Errorf("ours:\n%s\nstock:\n%s", showFiles(ours), showFiles(stock))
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

// TestToFileHangup is where stock dies: a SIGHUP with a --work-dir, then a message.
func TestToFileHangup(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock dies of it")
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
				return errors.New("not recorded")
			}
			return nil
		})
		f.MustSignal(syscall.SIGHUP)
		name := fmt.Sprintf("out/t.h-%06d.%d.log", i, time.Now().Year())
		want[name] = body + "\n"
		harness.Eventually(t, 30*time.Second, name, func() error {
			if _, ok := f.Files()[name]; !ok {
				return errors.New("not moved")
			}
			return nil
		})
	}
	f.MustStop()
	if got := f.Files(); !maps.Equal(got, want) {
		t.Errorf("files:\n%s\nwant\n%s", showFiles(got), showFiles(want))
	}
}

// TestToFileManyAttempts gives nsq_to_file a message that was sent many times before,
// which go-nsq drops unless it is told not to.
func TestToFileManyAttempts(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock loses it")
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
	c.Close() // what it was sent last comes again after nsqd's msg-timeout
	f := newToFile(t, "ours", "--topic=t", "--nsqd-tcp-address="+d.TCP, "--sync-interval=50ms")
	f.MustStart()
	harness.AwaitDrained(t, d, "t", "ours")
	f.MustStop()
	f.WantRecords(map[string]bool{"unlucky": true})
}

// TestToFileShortTimeout has an nsqd send again what waits for a sync, which is no
// reason to write it again.
func TestToFileShortTimeout(t *testing.T) {
	if *harness.Against != "ours" {
		t.Skip("stock writes it again and again")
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
			t.Errorf("%q is written %d times", body, n)
		}
	}
	if got := len(f.Records()); got != 2 {
		t.Errorf("%d different messages are written, want 2", got)
	}
}

// TestToFileDiscovers adds topics and an nsqd while nsqlookupds are down. With ours
// nobody waits for the next question.
func TestToFileDiscovers(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("one nsqlookupd that is down keeps stock from new topics")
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
			"--topic-pattern=^logs", "--sync-interval=10ms", "--topic-refresh="+interval, "--consumer-opt=lookupd_poll_interval,"+interval,
			"--consumer-opt=output_buffer_timeout,25ms", // the least that nsqd waits for more messages
			"--datetime-format=x", "--host-identifier=h", "--skip-empty-files")
		f := newToFile(t, "ours", flags...)
		f.MustStart()
		time.Sleep(500 * time.Millisecond) // it has seen that there is nothing
		recorded := func(d *harness.NSQD, topic, body string) {
			t.Helper()
			d.Publish("other", body)
			published := time.Now()
			d.Publish(topic, body)
			harness.Eventually(t, 20*time.Second, topic+" is recorded", func() error {
				if text := f.Files()["out/"+topic+".h.x.log"]; !strings.Contains(text, body+"\n") {
					return fmt.Errorf("its file holds %q", text)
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
				t.Errorf("%s is not asked for", name)
			}
		}
	})
}
