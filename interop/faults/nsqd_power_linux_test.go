package faults

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/internal/harness"
)

var forcedShutdowns = flag.Int("forced-shutdowns", 8, "number of power failures on each file system, half of them with pipelining publishers")

var fileSystems = map[string]func(testing.TB) *harness.Volume{"ext4": harness.NewExt4, "xfs": harness.NewXFS}

// checkedBody returns a body that its first word determines.
func checkedBody(round, publisher, serial, size int) string {
	word := fmt.Sprintf("%d-%d-%d-%d ", round, publisher, serial, size)
	return strings.Repeat(word, 1+size/len(word))
}

func isIntact(body string) bool {
	var round, publisher, serial, size int
	_, err := fmt.Sscanf(body, "%d-%d-%d-%d ", &round, &publisher, &serial, &size)
	return err == nil && size <= len(body) && body == checkedBody(round, publisher, serial, size)
}

// A powerPublisher publishes to one topic until the power fails.
type powerPublisher struct {
	topic         string
	round, number int
	window        int  // the most commands that wait for a response; 1: no pipelining
	barriers      bool // some commands are a harness.Barrier, whose error must arrive in its place

	conn    *harness.V2Client
	pending []string // the body of each unanswered command; empty for a barrier
	acked   []string
	bytes   int   // of the acknowledged bodies
	err     error // a response that does not belong to its command
}

// run publishes at most 1 MB. It calls reached after the given bytes are acknowledged.
func (p *powerPublisher) run(addr string, bytes int, reached func()) {
	defer reached()
	var err error
	if p.conn, err = harness.DialV2(addr); err != nil {
		return
	}
	defer p.conn.Close()
	if p.barriers && p.conn.Do("SUB idle#ephemeral idle#ephemeral\n") != nil {
		return
	}

	for serial, sent := 0, 0; sent < 1e6; serial++ {
		command, body := p.command(serial)
		if _, err := io.WriteString(p.conn, command); err != nil {
			break
		}
		p.pending, sent = append(p.pending, body), sent+len(body)
		if len(p.pending) == p.window && !p.readResponse() {
			return
		}
		if p.bytes > bytes {
			reached()
		}
	}

	reached()
	for len(p.pending) > 0 {
		if !p.readResponse() {
			return
		}
	}
}

// command returns an encoded command, and the body that it publishes.
func (p *powerPublisher) command(serial int) (command, body string) {
	if p.barriers && rand.IntN(20) == 0 {
		return harness.Barrier, ""
	}
	size := []int{20, 1000, 1000, 9000}[rand.IntN(4)]
	if rand.IntN(400) == 0 {
		size = 300_000 // needs a block of its own in the message log
	}
	body = checkedBody(p.round, p.number, serial, size)
	if serial%5 == 4 {
		return harness.WithBody("DPUB "+p.topic+" 1", body), body
	}
	return harness.Pub(p.topic, body), body
}

// readResponse matches the next response to the oldest pending command. It reports whether more may follow.
func (p *powerPublisher) readResponse() bool {
	f, err := p.conn.Next(10 * time.Second)
	if err != nil {
		return false
	}
	body := p.pending[0]
	p.pending = p.pending[1:]

	code, _, _ := strings.Cut(string(f.Data), " ")
	switch {
	case body == "" && code == "E_FIN_FAILED":
		return true
	case body != "" && code == "OK":
		p.acked, p.bytes = append(p.acked, body), p.bytes+len(body)
		return true
	case body == "" || !f.Fatal():
		p.err = fmt.Errorf("%s: the command with the body %.20q received %q", p.topic, body, f.Data)
	}
	return false
}

// startShipped starts an nsqd in data with the flags and policies of a profile, in place of the site's flags. With
// the production profile, it has an in-sync replica.
func (s *site) startShipped(profile shipped.Profile, data string, flags ...string) *broker {
	settings, err := shipped.Read(profile)
	s.must(err)
	s.flags = settings.NSQD.Portable()
	for _, p := range settings.Policies {
		s.registry.MustNSQCtl("policy set --yes " + strings.Join(p.Args, " "))
	}

	b := s.prepare(flags...)
	b.data = data
	b.launch()
	if profile == shipped.Production {
		s.awaitReplica(b, s.add())
		s.registry.AwaitPolicies(b.NSQD)
	}
	b.start()
	return b
}

// frequentSyncs puts periodic syncs and changes of segments into a short load.
var frequentSyncs = []string{"--sync-timeout=100ms", "--max-bytes-per-file=200000"}

// The long stage has the other combinations.
func TestForcedShutdownsLoseAndTearNothing(t *testing.T) {
	t.Parallel()
	for name, newVolume := range fileSystems {
		t.Run("packaged/"+name, func(t *testing.T) { checkForcedShutdowns(t, shipped.Packaged, newVolume, frequentSyncs...) })
	}
	t.Run("production/ext4", func(t *testing.T) { checkForcedShutdowns(t, shipped.Production, harness.NewExt4) })
}

func checkForcedShutdowns(t *testing.T, profile shipped.Profile, newVolume func(testing.TB) *harness.Volume, flags ...string) {
	s, v := newSite(t), newVolume(t)
	d := s.startShipped(profile, v.Dir, flags...).NSQD
	topics := []string{"t0", "t1", "t2", "t3"}
	for _, topic := range topics {
		d.CreateTopic(topic)
		for _, channel := range channels {
			d.CreateChannel(topic, channel)
		}
	}

	for round := range *forcedShutdowns {
		acked := cutPowerUnderLoad(t, v, d, topics, round)
		if profile == shipped.Production {
			s.settle()
		}
		for i, topic := range topics {
			for _, channel := range channels {
				wantWholeBacklog(t, topic, channel, acked[i], d)
			}
		}
		harness.NoBadFiles(t, v.Dir)
	}

	d.MustStop() // a damaged segment is renamed only when it is released
	harness.NoBadFiles(t, v.Dir)
	if d.Logs("is damaged from byte", 0)() == nil {
		t.Error("nsqd has reported a damaged segment after a power failure")
	}
}

// cutPowerUnderLoad restarts d after a power failure, and returns the acknowledged bodies of each topic.
// In every second round, the publishers pipeline.
func cutPowerUnderLoad(t *testing.T, v *harness.Volume, d *harness.NSQD, topics []string, round int) [][]string {
	due, bytes := make(chan struct{}), rand.IntN(700_000)
	reached := sync.OnceFunc(func() { close(due) })
	var running sync.WaitGroup
	var publishers []*powerPublisher
	for i, topic := range topics {
		p := &powerPublisher{topic: topic, round: round, number: i, window: 1}
		if round%2 == 1 {
			p.window, p.barriers = 8<<i, i%2 == 0
		}
		publishers = append(publishers, p)
		running.Go(func() { p.run(d.TCP, bytes, reached) })
	}

	<-due
	d.Halt()
	err := v.CutPower()
	d.Kill()
	running.Wait()
	if err := errors.Join(err, v.RestorePower()); err != nil {
		t.Fatal(err)
	}

	var acked [][]string
	for _, p := range publishers {
		if p.err != nil {
			t.Errorf("round %d: %v", round, p.err)
		}
		acked = append(acked, p.acked)
	}
	if len(slices.Concat(acked...)) == 0 {
		t.Fatalf("round %d: no publish was acknowledged", round)
	}
	d.MustStart()
	harness.AwaitPing(t, d.Process, d.HTTP)
	return acked
}

// wantWholeBacklog consumes a channel, which must have all acknowledged bodies and no torn one.
func wantWholeBacklog(t testing.TB, topic, channel string, acked []string, nsqds ...*harness.NSQD) {
	t.Helper()
	for body := range harness.Drain(t, topic, channel, acked, nsqds...) {
		if !isIntact(body) {
			t.Fatalf("%s/%s delivered a torn body of %d bytes: %.40q", topic, channel, len(body), body)
		}
	}
}

func TestConsumersDrainAFullDiskAfterAPowerFailure(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for name, newVolume := range fileSystems {
		t.Run(name, func(t *testing.T) {
			v := newVolume(t)
			d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + v.Dir, "--sync-every=1", "--sync-timeout=1h"})
			d.CreateTopic("t")
			d.CreateChannel("t", "a")
			d.CreateChannel("t", "b")
			var acked []string
			for i := range 20 {
				acked = append(acked, checkedBody(0, 0, i, 9000))
				d.Publish("t", acked[i])
			}
			free := func() {}
			restart := func(fill bool) {
				d.Halt()
				err := v.CutPower()
				d.Kill()
				if err := errors.Join(err, v.RestorePower()); err != nil {
					t.Fatal(err)
				}
				if fill {
					free = v.Fill()
				}
				d.MustStart()
				harness.Eventually(t, harness.ReadyTimeout, "nsqd serves clients", func() error { return harness.Get(d.HTTP, "/info", new(struct{})) })
			}
			restart(true)
			wantWholeBacklog(t, "t", "a", acked, d)
			free()
			acked = append(acked, checkedBody(1, 0, 0, 100))
			d.Publish("t", acked[len(acked)-1])
			restart(false)
			wantWholeBacklog(t, "t", "b", acked, d)
		})
	}
}
