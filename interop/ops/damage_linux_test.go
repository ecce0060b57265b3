package ops

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// startDamaged starts a durable nsqd, queues 100 messages in t/c, and restarts it after damage has changed the
// queue file. It returns the path of that file.
func startDamaged(t testing.TB, damage func(content []byte) []byte, lookupds ...string) (*harness.NSQD, string) {
	data := t.TempDir()
	d := harness.StartNSQDWith(t, "ours", []string{"--sync-every=1", "--data-path=" + data}, lookupds...)
	d.CreateQueues("t/c")
	for range 100 {
		d.Publish("t", intactBody)
	}
	harness.Eventually(t, harness.ReadyTimeout, "the messages are queued", d.Channel("t", "c", "at depth 100", func(c harness.ChannelState) bool { return c.Depth == 100 }))
	d.MustStop()

	path := filepath.Join(data, "t:c.diskqueue.000000.dat")
	content, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, damage(content), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	d.MustStart()
	harness.AwaitPing(t, d.Process, d.HTTP)
	return d, path
}

var intactBody = strings.Repeat("x", 3000)

func adviceOnDamage(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	d, path := startDamaged(o.T, func(content []byte) []byte {
		content[5000]++
		clear(content[10*4096 : 14*4096]) // parts of six messages
		return content
	}, l.TCP)
	o.Connect(harness.Consumer(o.T, "t", func(m *nsq.Message) error {
		if string(m.Body) != intactBody {
			o.T.Errorf("message %s has a corrupt body", m.ID)
		}
		return nil
	}), d)
	harness.AwaitDrained(o.T, d, "t", "c")
	o.AwaitProblem("It could not read 7 messages since its start, most recently in t/c.",
		"Check its disk, and that no other program changes its --data-path. Its log names the files. Publish the lost messages again.")
	d.Publish("t", intactBody)
	harness.AwaitDrained(o.T, d, "t", "c")

	d.Restart()
	o.AwaitProblem("It has 1 file with 21 KiB.", "Inspect the files named *.bad in its --data-path, and then delete them. nsqd does not need them.")
	if err := os.Remove(path + ".bad"); err != nil {
		o.T.Fatal(err)
	}
	o.AwaitHealthy()
}

func alertsOnDamage(d *alertTest) {
	q, path := startDamaged(d.t, func([]byte) []byte { return nil }) // the loss precedes the first scrape
	d.addTargets("nsqd", q.HTTP)
	d.awaitAlerts(time.Minute, "NSQDDamagedMessages")
	d.now = d.now.Add(24*time.Hour - 2*time.Minute)
	d.awaitAlerts(2 * time.Minute)

	if err := os.WriteFile(path+".bad", []byte("left by an earlier process"), 0o600); err != nil {
		d.t.Fatal(err)
	}
	q.Restart()
	d.awaitAlerts(time.Minute, "NSQDBadFiles")
	if err := os.Remove(path + ".bad"); err != nil {
		d.t.Fatal(err)
	}
	d.awaitNoAlerts()
}

func adviceOnIgnoredFlags(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	d := harness.StartNSQDOf(o.T, "ours", l.TCP)
	for _, p := range []*harness.Process{d.Process, l.Process} {
		correct := p.Args
		p.Args = slices.Concat(correct, []string{"stray", "--log-prefix=x"})
		p.Restart()
		o.AwaitProblem("has ignored --log-prefix.", "Correct its command line or its file in /etc/default, and restart it. `nsqctl config check` finds the mistake in that file.")
		p.Args = correct
		p.Restart()
		o.AwaitHealthy()
	}
}
