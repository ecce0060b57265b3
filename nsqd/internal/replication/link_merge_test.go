package replication

import (
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/nsqd/internal/idset"
)

func TestMergeLogsHowManyOfItsOwnMessagesItDiscards(t *testing.T) {
	for name, c := range map[string]struct {
		failover bool
		want     string
	}{
		"the replica has finished no message":         {false, ""},
		"the replica has finished newer messages too": {true, "30"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 3)
			s.put(s.a, "backlog:c", 30, 0)
			s.advance(2 * saveInterval)
			disk, storage := cloneDisk(s.a.disk, s.rng), s.a.storage.clone()
			s.put(s.a, "backlog:c", 7, 0)
			s.awaitAcknowledgements()
			s.kill(s.a.process, false)
			if c.failover {
				s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Replicated })
			}

			var log strings.Builder
			s.a.disk, s.a.storage = disk, storage
			s.boot(s.a)
			s.a.process.primary.o.Log = hclog.New(&hclog.LoggerOptions{Output: &log})
			s.advance(time.Minute)

			var counts []string
			for _, match := range regexp.MustCompile(`discarding messages .* messages=(\d+)`).FindAllStringSubmatch(log.String(), -1) {
				counts = append(counts, match[1])
			}
			if got := strings.Join(counts, " "); got != c.want {
				t.Errorf("logged %q discarded messages, want %q:\n%s", got, c.want, &log)
			}
		})
	}
}

// A restoreRecorder records the restored batches instead of queueing them.
type restoreRecorder struct {
	Queues
	batches []Batch
}

func (r *restoreRecorder) Restore(batches []Batch) error {
	r.batches = append(r.batches, batches...)
	return nil
}

// A copy has a message in both the topic and the channel until it receives the topic's finish.
func TestRepairRestoresALostMessageToItsChannelOnce(t *testing.T) {
	published := simMessage{id: [16]byte([]byte("0000000000000001"))}
	requeued := published
	requeued.attempts = 3
	ofTopic, ofChannel := published.batch("orders"), requeued.batch("orders:a")

	for name, c := range map[string]struct {
		fetched []Batch
		want    Batch
	}{
		"only the topic has it":         {[]Batch{ofTopic}, published.batch("orders:a")},
		"only the channel has it":       {[]Batch{ofChannel}, ofChannel},
		"the topic's record is first":   {[]Batch{ofTopic, ofChannel}, ofChannel},
		"the channel's record is first": {[]Batch{ofChannel, ofTopic}, ofChannel},
	} {
		t.Run(name, func(t *testing.T) {
			p := newScenario(t, 2).a.process.primary
			queues := &restoreRecorder{Queues: p.o.Queues}
			p.o.Queues = queues
			p.ledger.account("orders:a").lost.AddAll(idset.Of(published.keys()...))

			var reply []byte
			for _, b := range c.fetched {
				r := putRecord(b)
				reply = r.appendTo(reply)
			}
			l := &Link{p: p, merge: merge{want: make(ledger)}}
			if err := l.restore(reply); err != nil {
				t.Fatal(err)
			}

			if got := ByQueue(queues.batches)["orders:a"]; !reflect.DeepEqual(got, []Batch{c.want}) {
				t.Errorf("restored %v to the channel, want only %v", got, c.want)
			}
		})
	}
}
