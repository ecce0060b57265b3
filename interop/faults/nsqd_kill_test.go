package faults

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// kills is the number of times that TestKilledNSQDLosesNoAcknowledgedMessage kills nsqd.
var kills = flag.Int("nsqd-kills", 3, "number of times that nsqd is killed under load")

// TestKilledNSQDLosesNoAcknowledgedMessage repeatedly kills an nsqd that keeps all messages on
// disk, while eight producers publish and one channel is consumed.
func TestKilledNSQDLosesNoAcknowledgedMessage(t *testing.T) {
	t.Parallel()
	if harness.NSQDUnderTest() == "stock" {
		t.Skip("upstream nsqd loses the messages in memory")
	}
	for _, flags := range [][]string{{harness.Unsynced, "--mem-queue-size=0"}, {"--sync-every=1"}, {"--sync-every=1", "--mem-queue-size=0", "--max-bytes-per-file=100000"}} {
		t.Run(fmt.Sprint(flags), func(t *testing.T) {
			t.Parallel()
			s := harness.StartNSQDSubject(t, "ours", flags...)
			for _, target := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=read", "/channel/create?topic=t&channel=kept"} {
				harness.MustSend(t, "POST", s.HTTP, target, "")
			}
			awaitNamed(t, s, "kept")
			published := &harness.Acked{Bodies: make(map[string]bool)}
			read := &harness.Acked{Bodies: make(map[string]bool)}
			for round := range *kills {
				var clients sync.WaitGroup
				for i := range 8 {
					clients.Go(func() { publishUntilKilled(s.TCP, fmt.Sprintf("%d/%d", round, i), i >= 4, published) })
				}
				clients.Go(func() { readUntilKilled(s.TCP, "read", read) })
				time.Sleep(time.Duration(50+rand.IntN(300)) * time.Millisecond)
				s.Kill()
				clients.Wait()
				s.MustStart()
				harness.AwaitPing(t, s.Process, s.HTTP)
			}
			t.Logf("%d messages acknowledged, of which %d were consumed before the last restart", len(published.Bodies), len(read.Bodies))
			if len(published.Bodies) == 0 {
				t.Fatal("nothing was published")
			}
			for body := range harness.Consume(t, s.TCP, "t", "read", 1<<30, 2*time.Second) {
				read.Bodies[body] = true
			}
			kept := &harness.Acked{Bodies: make(map[string]bool)}
			for body := range harness.Consume(t, s.TCP, "t", "kept", 1<<30, 2*time.Second) {
				kept.Bodies[body] = true
			}
			for _, channel := range []struct {
				name string
				got  *harness.Acked
			}{{"read", read}, {"kept", kept}} {
				lost := 0
				for body := range published.Bodies {
					if !channel.got.Bodies[body] {
						lost++
						if lost <= 5 {
							t.Errorf("channel %s has lost %q", channel.name, body)
						}
					}
				}
				if lost > 5 {
					t.Errorf("channel %s has lost %d of %d", channel.name, lost, len(published.Bodies))
				}
			}
			harness.NoBadFiles(t, s.Data)
		})
	}
}

// awaitNamed waits until nsqd.dat lists the channel. nsqd writes that file after it responds to the
// creation.
func awaitNamed(t *testing.T, s *harness.Subject, channel string) {
	t.Helper()
	harness.Eventually(t, 10*time.Second, "nsqd.dat lists "+channel, func() error {
		b, err := os.ReadFile(filepath.Join(s.Data, "nsqd.dat"))
		if err == nil && !strings.Contains(string(b), fmt.Sprintf(`"name":%q`, channel)) {
			err = fmt.Errorf("the file contains %s", b)
		}
		return err
	})
}

// TestNSQDKilledDuringADrainLosesNoMessage kills a draining nsqd, as a supervisor does that does
// not wait for slow consumers. All unfinished messages must survive, including those that were in
// memory.
func TestNSQDKilledDuringADrainLosesNoMessage(t *testing.T) {
	t.Parallel()
	if harness.NSQDUnderTest() == "stock" {
		t.Skip("upstream nsqd cannot drain")
	}
	const n, ready, finished = 100, 5, 20
	s := harness.StartNSQDSubject(t, "ours", harness.Unsynced, "--sigterm-mode=drain")
	for _, target := range []string{"/topic/create?topic=t", "/channel/create?topic=t&channel=slow", "/channel/create?topic=t&channel=idle"} {
		harness.MustSend(t, "POST", s.HTTP, target, "")
	}
	awaitNamed(t, s, "idle")
	want := make(map[string]int)
	for i := range n {
		body := fmt.Sprintf("message %d", i)
		want[body] = 1
		harness.MustSend(t, "POST", s.HTTP, "/pub?topic=t", body)
	}
	c, err := harness.DialV2(s.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if err := c.Do("SUB t slow\n"); err != nil {
		t.Fatal(err)
	}
	if _, err := fmt.Fprintf(c, "RDY %d\n", ready); err != nil {
		t.Fatal(err)
	}
	done := make(map[string]bool)
	for len(done) < finished {
		f, err := c.Next(10 * time.Second)
		if err != nil {
			t.Fatal(err)
		}
		_, _, id, body, err := f.Message()
		if f.Kind != harness.FrameMessage || err != nil {
			t.Fatalf("got frame %d %q, %v", f.Kind, f.Data, err)
		}
		if len(done) == 0 {
			s.MustSignal(syscall.SIGTERM)
			harness.Eventually(t, 10*time.Second, "a drain has begun", func() error {
				a, err := harness.Request("GET", s.HTTP, "/stats?format=json&include_clients=false&channel=idle", "")
				if err == nil && !strings.Contains(string(a.Body), `"backend_depth":100`) {
					err = fmt.Errorf("stats are %s", a.Body)
				}
				return err
			})
		}
		done[body] = true
		if _, err := fmt.Fprint(c, "FIN "+id+"\n"); err != nil {
			t.Fatal(err)
		}
	}
	s.Kill()
	s.MustStart()
	harness.AwaitPing(t, s.Process, s.HTTP)
	harness.CompareCounts(t, "idle", want, harness.Consume(t, s.TCP, "t", "idle", n, 5*time.Second))
	left := harness.Consume(t, s.TCP, "t", "slow", n, 2*time.Second)
	for body := range want {
		if left[body] == 0 && !done[body] {
			t.Errorf("channel slow has lost %q", body)
		}
	}
	harness.NoBadFiles(t, s.Data)
}

// publishUntilKilled publishes distinct bodies, singly or in batches, until the connection fails.
func publishUntilKilled(addr, name string, batches bool, published *harness.Acked) {
	c, err := harness.DialV2(addr)
	if err != nil {
		return // nsqd was killed before the connection
	}
	defer c.Close()
	for i := 0; ; i++ {
		bodies := []string{fmt.Sprintf("%s/%d", name, i)}
		command := harness.Pub("t", bodies[0])
		if batches {
			for k := range 9 {
				bodies = append(bodies, fmt.Sprintf("%s/%d-%d", name, i, k))
			}
			command = harness.MPub("t", bodies...)
		}
		if c.Do(command) != nil {
			return
		}
		published.Add(bodies...)
	}
}

// readUntilKilled finishes messages until the connection breaks.
func readUntilKilled(addr, channel string, read *harness.Acked) {
	c, err := harness.DialV2(addr)
	if err != nil {
		return
	}
	defer c.Close()
	if c.Do("SUB t "+channel+"\n") != nil {
		return
	}
	if _, err := fmt.Fprint(c, "RDY 100\n"); err != nil {
		return
	}
	for {
		f, err := c.Next(10 * time.Second)
		if err != nil {
			return
		}
		if _, _, id, body, err := f.Message(); f.Kind == harness.FrameMessage && err == nil {
			read.Add(body)
			fmt.Fprint(c, "FIN "+id+"\n") // an error also fails the next read
		}
	}
}
