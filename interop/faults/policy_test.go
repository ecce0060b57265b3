package faults

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// newPolicySite starts one member and one unreplicated nsqd that queues on disk, and sets the policies.
// Each policy is the arguments of `nsqctl policy set`.
func newPolicySite(t *testing.T, policies ...string) (*site, *broker) {
	s := newSite(t, "--copies=1", "--mem-queue-size=0", "--max-bytes-per-file=100000")
	b := s.add()
	s.setPolicies(policies...)
	return s, b
}

// setPolicies waits until the running nsqds enforce the new policies.
func (s *site) setPolicies(policies ...string) {
	s.t.Helper()
	for _, policy := range policies {
		s.registry.MustNSQCtl("policy set --yes " + policy)
	}
	for _, b := range s.running() {
		s.registry.AwaitPolicies(b.NSQD)
	}
}

// fill publishes n messages of bodySize bytes, numbered from first, and returns their bodies.
func (s *site) fill(b *broker, topic string, first, n int) (bodies []string) {
	s.t.Helper()
	for i := range n {
		bodies = append(bodies, fmt.Sprintf("%-*d", bodySize, first+i))
	}
	for batch := range slices.Chunk(bodies, 500) {
		harness.MustSend(s.t, "POST", b.HTTP, "/mpub?topic="+topic, strings.Join(batch, "\n"))
	}
	return bodies
}

// wantDelivered consumes a channel, and fails the test unless it delivers all of bodies and nothing
// else. It returns the number of duplicates among the deliveries until then.
func (s *site) wantDelivered(b *broker, queue string, bodies []string) (duplicates int) {
	s.t.Helper()
	topic, channel, _ := strings.Cut(queue, "/")
	got := harness.Consume(s.t, b.TCP, topic, channel, len(bodies), settleTimeout)
	for _, body := range bodies {
		if got[body] == 0 {
			s.t.Fatalf("%s has delivered %d of %d messages, and not %q", queue, len(got), len(bodies), strings.TrimSpace(body))
		}
		duplicates += got[body] - 1
	}
	return duplicates
}

// failAll requeues every message of a channel until stop is called.
func (s *site) failAll(b *broker, queue string) (stop func()) {
	return s.connect(b.TCP, func(_ context.Context, c *harness.V2Client) {
		for err := c.Do("SUB " + strings.Replace(queue, "/", " ", 1) + "\nRDY 50\n"); err == nil; {
			var f harness.Frame
			if f, err = c.Next(time.Hour); err == nil && f.Kind == harness.FrameMessage {
				_, _, id, _, _ := f.Message()
				_, err = fmt.Fprintf(c, "REQ %s 0\n", id)
			}
		}
	})
}

func hasDepth(n int) func(harness.Queue) bool {
	return func(q harness.Queue) bool { return q.Depth == n }
}

func (s *site) wantQueueFull(b *broker, topic string) {
	s.t.Helper()
	a, err := harness.Request("POST", b.HTTP, "/pub?topic="+topic, "refused")
	if err != nil || a.Status != http.StatusTooManyRequests || !strings.Contains(string(a.Body), "QUEUE_FULL") {
		s.t.Fatalf("a publish to the full topic %s returns %d %s, %v", topic, a.Status, a.Body, err)
	}
}

// Each nsqd knows one member only. One nsqd is down during a change, and one joins after it.
func TestPolicyChangesReachEveryNSQD(t *testing.T) {
	s := newQuorumSite(t, "--copies=1")
	for _, member := range s.registry.Nodes {
		b := s.prepare()
		b.Args = slices.DeleteFunc(b.Args, func(arg string) bool {
			return strings.HasPrefix(arg, "--lookupd-tcp-address=") && arg != "--lookupd-tcp-address="+member.TCP
		})
		b.start()
	}
	// PropagationTimeout is shorter than the interval at which nsqd polls older members.
	wantEverywhere := func(want ...harness.Policy) {
		t.Helper()
		begun := time.Now()
		for _, b := range s.running() {
			harness.Eventually(t, harness.PropagationTimeout, b.Name+" has the change", harness.HasPolicies([]string{b.HTTP}, want...))
		}
		t.Logf("all nsqds have the change after %v", time.Since(begun).Round(time.Millisecond))
	}
	s.registry.MustNSQCtl("policy set jobs* --max-depth=1 --yes")
	wantEverywhere(harness.Policy{Topic: "jobs*", MaxDepth: 1, Overflow: "reject"})
	for _, b := range s.running() {
		b.Publish("jobs", "first")
		s.wantQueueFull(b, "jobs")
	}

	absent := s.brokers[0]
	absent.MustStop()
	s.registry.MustNSQCtl("policy set jobs* --max-depth=2 --yes")
	absent.start()
	s.add().Publish("jobs", "first")
	wantEverywhere(harness.Policy{Topic: "jobs*", MaxDepth: 2, Overflow: "reject"})
	for _, b := range s.running() {
		b.Publish("jobs", "second")
		s.wantQueueFull(b, "jobs")
	}

	s.registry.MustNSQCtl("policy rm jobs* --yes")
	wantEverywhere()
	for _, b := range s.running() {
		b.Publish("jobs", "third")
	}
}

func TestPolicyIsEnforcedAfterKillWithoutLookupd(t *testing.T) {
	s, b := newPolicySite(t, "jobs --max-depth=10", "logs --max-depth=10 --overflow=drop-oldest", "news --max-age=1s",
		"orders --max-attempts=2 --dead-letter-topic=orders.dead")
	b.CreateQueues("jobs/work", "logs/store", "news/read", "orders/billing", "orders.dead/archive")
	jobs := s.fill(b, "jobs", 0, 10)
	b.AwaitQueue("jobs/work", "is full", hasDepth(10))
	s.registry.Nodes[0].Kill()
	b.Kill()
	b.start()

	s.wantQueueFull(b, "jobs") // the policies apply from the first request
	logs, orders := s.fill(b, "logs", 0, 30), s.fill(b, "orders", 0, 5)
	s.fill(b, "news", 0, 5)
	defer s.failAll(b, "orders/billing")()
	b.AwaitQueue("logs/store", "has dropped 20 messages", func(q harness.Queue) bool { return q.Policy.Dropped.Total == 20 && q.Depth == 10 })
	b.AwaitQueue("news/read", "has expired 5 messages", func(q harness.Queue) bool { return q.Policy.Expired.Total == 5 && q.Depth == 0 })
	s.wantDelivered(b, "jobs/work", jobs)
	s.wantDelivered(b, "logs/store", logs[20:])
	s.wantDelivered(b, "orders.dead/archive", orders)
}

func TestPolicyKillDuringDeadLetteringLosesNoMessage(t *testing.T) {
	s, b := newPolicySite(t, "orders --max-attempts=2 --dead-letter-topic=orders.dead")
	b.CreateQueues("orders/billing", "orders.dead/archive")
	var bodies []string
	stop := s.failAll(b, "orders/billing")
	for round := range 4 {
		bodies = append(bodies, s.fill(b, "orders", round*2000, 2000)...)
		b.AwaitQueue("orders/billing", "moves dead letters", func(q harness.Queue) bool { return q.Policy.DeadLettered.Total > 100*round })
		b.Kill()
		b.start()
	}
	b.AwaitQueue("orders/billing", "is empty", func(q harness.Queue) bool { return q.Unfinished() == 0 })
	stop()
	t.Logf("%d messages, %d duplicates", len(bodies), s.wantDelivered(b, "orders.dead/archive", bodies))
}

// A redrive is interrupted by the death of nsqctl, then twice by the death of nsqd, and then repeated.
func TestPolicyKillDuringRedriveLosesNoMessage(t *testing.T) {
	s, b := newPolicySite(t)
	b.CreateQueues("orders/billing", "orders/audit", "orders.dead")
	const command = "redrive orders.dead --to=orders --channel=billing --yes"
	var bodies []string
	for round := range 3 {
		bodies = append(bodies, s.fill(b, "orders.dead", len(bodies), 10_000)...)
		s.await("the topic is registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "orders.dead", b.HTTP))
		before, err := b.Queue("orders/billing")
		s.must(err)
		nsqctl := harness.NewProcess(t, "nsqctl", harness.NSQRaftBin("nsqctl"), strings.Fields(command+" --lookupd-http-address="+s.registry.Nodes[0].HTTP)...)
		nsqctl.MustStart()
		moved := b.AwaitQueue("orders/billing", "receives messages", func(q harness.Queue) bool { return q.Depth > before.Depth })
		if round > 0 {
			b.Kill()
		}
		nsqctl.Kill()
		b.start()
		t.Logf("interrupted after about %d of %d messages", moved.Depth, len(bodies))
	}
	s.await("the topic is registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "orders.dead", b.HTTP))
	s.registry.MustNSQCtl(command)
	b.AwaitQueue("orders.dead", "is empty", hasDepth(0))
	t.Logf("%d messages, %d duplicates", len(bodies), s.wantDelivered(b, "orders/billing", bodies))
	b.AwaitQueue("orders/audit", "has received nothing", func(q harness.Queue) bool { return q.Name == "audit" && q.Messages+q.Unfinished() == 0 })
}

func TestPolicyRejectsGoNSQPublishes(t *testing.T) {
	s, b := newPolicySite(t, "jobs --channel=work --max-depth=3")
	b.CreateQueues("jobs/log", "jobs/work")
	producer := quietProducer(t, b.TCP)
	connection := func() string {
		t.Helper()
		var stats struct {
			Producers []struct {
				Address string `json:"remote_address"`
			}
		}
		if err := harness.Get(b.HTTP, "/stats?format=json", &stats); err != nil || len(stats.Producers) != 1 {
			t.Fatalf("the producers are %+v, %v", stats.Producers, err)
		}
		return stats.Producers[0].Address
	}
	wantRejected := func(code string, err error) {
		t.Helper()
		if refusal, ok := errors.AsType[nsq.ErrProtocol](err); !ok || !strings.HasPrefix(refusal.Reason, code+" ") {
			t.Errorf("the publish returns %v, want %s", err, code)
		}
	}
	s.must(producer.MultiPublish("jobs", [][]byte{[]byte("a"), []byte("b")}))
	b.AwaitQueue("jobs/work", "has two messages", hasDepth(2))
	first := connection()
	wantRejected("E_MPUB_FAILED", producer.MultiPublish("jobs", [][]byte{[]byte("fits"), []byte("does not fit")}))
	s.must(producer.Publish("jobs", []byte("c")))
	wantRejected("E_PUB_FAILED", producer.Publish("jobs", []byte("refused")))
	wantRejected("E_DPUB_FAILED", producer.DeferredPublish("jobs", time.Millisecond, []byte("refused")))
	b.AwaitQueue("jobs/work", "has counted 4 rejected messages", func(q harness.Queue) bool { return q.Policy.Rejected.Total == 4 })

	s.wantDelivered(b, "jobs/work", []string{"a", "b", "c"})
	s.must(producer.Publish("jobs", []byte("d")))
	if now := connection(); now != first {
		t.Errorf("the producer has reconnected: its address was %s and is %s", first, now)
	}
	s.wantDelivered(b, "jobs/log", []string{"a", "b", "c", "d"})
	s.await("the other channel has received nothing else", b.Empty("jobs", "log", 4))
}

// The policies are set on existing backlogs, without consumers. The size limit must then also hold
// for new messages.
func TestPolicyFreesDiskSpace(t *testing.T) {
	s, b := newPolicySite(t)
	b.CreateQueues("logs/store", "logs.unread", "news/read", "news.unread")
	const messages, fileSize, limit = 5000, 100_000, 500
	queues := []struct {
		name, files string
		left        int
	}{
		{"logs/store", "logs:store", limit}, {"logs.unread", "logs.unread", limit},
		{"news/read", "news:read", 0}, {"news.unread", "news.unread", 0},
	}
	publish := func() {
		for _, queue := range queues {
			topic, _, _ := strings.Cut(queue.name, "/")
			s.fill(b, topic, 0, messages)
		}
	}
	wantOnDisk := func(files string, least, most int) {
		t.Helper()
		s.await(fmt.Sprintf("%s has %d to %d bytes on disk", files, least, most), func() error {
			if size := int(b.bytesIn(files + ".diskqueue.*")); size < least || size > most {
				return fmt.Errorf("it has %d", size)
			}
			return nil
		})
	}
	publish()
	for _, queue := range queues {
		wantOnDisk(queue.files, messages*bodySize, 2*messages*bodySize)
	}
	s.setPolicies(fmt.Sprintf("logs* --max-bytes=%d --overflow=drop-oldest", limit*(bodySize+30)), "news* --max-age=1s")
	publish()
	for _, queue := range queues {
		b.AwaitQueue(queue.name, "has counted every removed message", func(q harness.Queue) bool {
			return q.Depth == queue.left && q.Depth+q.Policy.Dropped.Total+q.Policy.Expired.Total == 2*messages
		})
		wantOnDisk(queue.files, queue.left*bodySize, queue.left*(bodySize+30)+2*fileSize)
	}
}

// The cluster is lost and rebuilt from a backup.
func TestPolicyIsRestoredFromABackup(t *testing.T) {
	s, b := newPolicySite(t, "jobs --max-depth=1", "orders --channel=billing --max-attempts=5 --dead-letter-topic=orders.dead --max-age=24h")
	want := []harness.Policy{
		{Topic: "jobs", MaxDepth: 1, Overflow: "reject"},
		{Topic: "orders", Channel: "billing", MaxAttempts: 5, DeadLetterTopic: "orders.dead", MaxAge: "24h"},
	}
	member, file := s.registry.Nodes[0], filepath.Join(t.TempDir(), "registry.backup")
	s.registry.MustNSQCtl("cluster backup " + file)

	member.Kill()
	member.Args = member.With("--data-path=" + t.TempDir())
	s.startRegistry()
	s.must(harness.HasPolicies([]string{member.HTTP})())
	s.registry.MustNSQCtl("cluster restore --other-cluster --yes " + file)
	fresh := s.add()
	s.await("the policies are restored", harness.HasPolicies([]string{member.HTTP, b.HTTP, fresh.HTTP}, want...))
	for _, b := range s.running() {
		b.Publish("jobs", "first")
		s.wantQueueFull(b, "jobs")
	}

	// The rebuilt cluster's log indexes are unrelated to the revision that the first nsqd had stored.
	s.registry.MustNSQCtl("policy rm jobs --yes")
	s.await("a later change is applied", harness.HasPolicies([]string{b.HTTP, fresh.HTTP}, want[1]))
}

// A crash brings back the finished messages between a few deferred ones. They exceed the limit, but
// must not displace the deferred messages.
func TestPolicyDropsNoUnfinishedMessageAfterAKill(t *testing.T) {
	t.Parallel()
	for _, flags := range []string{"--copies=2", "--copies=1", "--copies=2 " + harness.Unsynced, "--copies=1 " + harness.Unsynced} {
		t.Run(flags, func(t *testing.T) {
			const messages, deferred = 6000, 60
			s := newSite(t, noFailover, "--mem-queue-size=0", "--sync-timeout=100ms")
			s.add("--copies=1")
			a := s.add(strings.Fields(flags)...)
			a.createQueues()
			s.settle()
			s.setPolicies("t --channel=x --max-depth=1000 --overflow=drop-oldest")
			stop := s.consume(a.TCP, "x", func(_ context.Context, number, _ int) time.Duration {
				if number%(messages/deferred) == 0 {
					return 3 * time.Second
				}
				return finish
			})
			for range messages / 500 {
				s.publish(a, 500)
				a.AwaitQueue("t/x", "is consumed", func(q harness.Queue) bool { return q.Unfinished() <= deferred })
			}
			time.Sleep(300 * time.Millisecond) // the queue is synced
			a.Kill()
			stop()
			a.start()
			s.settle()
			s.publish(a, 1)
			time.Sleep(time.Second) // the limit is enforced before a consumer connects
			s.wantNoLoss()
		})
	}
}
