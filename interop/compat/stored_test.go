package compat

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"nsqraft/interop/internal/harness"
)

// A stored is the entry of expected.json for one archive in testdata/stored. An archive holds data
// that a released version wrote, and that every later version must open without loss.
//
// Never regenerate an archive. A release that changes a storage format adds one: run its programs
// on an empty directory, stop them, pack the directory with "tar -C DIRECTORY -czf
// testdata/stored/NAME.tar.gz .", and describe the contents in expected.json. Apart from Made,
// Replication and Policies, only one field is set.
type stored struct {
	Made    string // the version that wrote the data, and how its program exited
	Cluster *storedCluster
	Queues  *storedQueues
	Replica *storedReplica
	Pair    *storedPair
	Members *storedMembers
	Lines   []string // of nsq_to_file
	Drill   *storedDrill
	Backup  []string // of the registry: its channels, as TOPIC/CHANNEL

	Replication storedReplication // of a Cluster or a Backup
	Policies    storedPolicies    // of a Cluster, a Backup or Queues
}

// storedPolicies are the policies as GET /policies lists them.
type storedPolicies []struct {
	Topic, Channel, Overflow string
	MaxAttempts              int    `json:"max_attempts"`
	DeadLetterTopic          string `json:"dead_letter_topic"`
	MaxDepth                 int64  `json:"max_depth"`
	MaxBytes                 int64  `json:"max_bytes"`
	MaxAge                   string `json:"max_age"`
	MaxIdle                  string `json:"max_idle"`
	DelayLimit               string `json:"delay_limit"`
	LossLimit                int    `json:"loss_limit"`
	Exempt                   bool
}

// check compares the policies of the nsqlookupd or nsqd at the HTTP address.
func (want storedPolicies) check(t *testing.T, addr string) {
	t.Helper()
	var got struct{ Policies storedPolicies }
	if err := harness.Get(addr, "/policies", &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got.Policies, cmpopts.EquateEmpty()); diff != "" {
		t.Errorf("policies of %s, stored (-) and opened (+):\n%s", addr, diff)
	}
}

// storedReplication summarizes the replication records, by the primary's ID.
type storedReplication map[string]string

func (want storedReplication) check(t *testing.T, n *harness.Node) {
	t.Helper()
	for id, summary := range want {
		var c struct {
			State   string
			Epoch   uint64
			Replica struct{ ID string }
		}
		if err := harness.Get(n.HTTP, "/replication?id="+id, &c); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprintf("%s at epoch %d, replica %s", c.State, c.Epoch, c.Replica.ID); got != summary {
			t.Errorf("%s: the record of %s is %q, want %q", n.ID, id, got, summary)
		}
	}
}

// TestStoredDataOpensWithoutLoss opens each archive with the current programs and checks all of its
// contents.
func TestStoredDataOpensWithoutLoss(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	text, err := os.ReadFile("testdata/stored/expected.json")
	if err != nil {
		t.Fatal(err)
	}
	expected := make(map[string]stored)
	if err := json.Unmarshal(text, &expected); err != nil {
		t.Fatal(err)
	}
	archives, err := filepath.Glob("testdata/stored/*.tar.gz")
	if err != nil || len(archives) != len(expected) {
		t.Errorf("found %d archives, but expected.json describes %d; %v", len(archives), len(expected), err)
	}
	for name, want := range expected {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Logf("made by %s", want.Made)
			switch {
			case want.Cluster != nil:
				want.Cluster.open(t, name, want.Replication, want.Policies)
			case want.Queues != nil:
				want.Queues.open(t, func(t *testing.T) string { return harness.Unpack(t, name) }, want.Policies)
			case want.Replica != nil:
				want.Replica.open(t, name)
			case want.Pair != nil:
				want.Pair.open(t, name)
			case want.Members != nil:
				want.Members.open(t, name)
			case want.Lines != nil:
				openArchive(t, name, want.Lines)
			case want.Backup != nil:
				openBackup(t, name, want.Backup, want.Replication, want.Policies)
			case want.Drill != nil:
				want.Drill.open(t, name)
			default:
				t.Error("expected.json does not describe the archive's contents")
			}
		})
	}
}

// A storedCluster is the data of three nsqlookupds, with one directory for each.
type storedCluster struct {
	ID     string
	Nodes  map[string]storedNode // the state of each member when it is opened alone
	Topics map[string]storedTopic
	NSQDs  map[string]storedNSQD // by broadcast address and TCP port
}

type storedNode struct {
	AppliedIndex  uint64 `json:"applied_index"`
	SnapshotIndex uint64 `json:"snapshot_index"`
	RegistryHash  string `json:"registry_hash"`
}

type storedTopic struct {
	Channels  []string
	Producers []string
	Paused    []string // channels; "": the topic itself
}

type storedNSQD struct {
	Hostname       string
	HTTPPort       int `json:"http_port"`
	Version        string
	TopologyZone   string `json:"topology_zone"`
	TopologyRegion string `json:"topology_region"`
	Topics         []string
	Tombstones     []string // tombstoned topics, which Topics omits
	State          string
}

// storedPeers are the Raft addresses in the stored configurations, so they cannot change. FreeAddr
// never returns these ports.
var storedPeers = map[string]string{"n1": "127.0.0.1:29162", "n2": "127.0.0.1:29262", "n3": "127.0.0.1:29362"}

// storedPort serves as a lock on storedPeers. The process that uses those addresses listens on it.
const storedPort = 29160

// reserveStoredPeers waits until no other test uses the stored addresses, and keeps them until the
// test ends.
func reserveStoredPeers(t *testing.T) {
	var turn net.Listener
	harness.Eventually(t, 3*time.Minute, "no other test uses the stored Raft addresses", func() (err error) {
		turn, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", storedPort))
		return err
	})
	t.Cleanup(func() { turn.Close() })
}

// newStoredCluster prepares the members whose data is in dir, without starting them.
func newStoredCluster(t *testing.T, dir string, flags ...string) *harness.Cluster {
	var members []string
	for id, addr := range storedPeers {
		members = append(members, id+"="+addr)
	}
	c := harness.NewCluster(t, func(id string) string { return filepath.Join(dir, id) }, flags...)
	for _, n := range c.Nodes {
		n.Args = n.With("--initial-cluster=" + strings.Join(members, ","))
	}
	return c
}

// open first starts each member alone, so that it serves its own stored data. It then starts all
// members together, and checks that they accept writes.
func (want *storedCluster) open(t *testing.T, name string, records storedReplication, policies storedPolicies) {
	reserveStoredPeers(t)
	const forever = "87600h" // the stored sessions and tombstones would otherwise expire at once
	flags := []string{"--session-grace=" + forever, "--tombstone-lifetime=" + forever, "--serve-stale-after=200ms"}
	prepare := func(t *testing.T) *harness.Cluster { return newStoredCluster(t, harness.Unpack(t, name), flags...) }
	t.Run("alone", func(t *testing.T) {
		// The members listen on other ports than the stored ones, so they cannot reach each other.
		c := prepare(t)
		for _, n := range c.Nodes {
			n.MustStart()
		}
		for _, n := range c.Nodes {
			harness.Eventually(t, harness.ReadyTimeout, n.ID+" serves its stored registry", func() error { _, err := harness.Names(n.HTTP, "/topics"); return err })
			want.wantResponses(t, n)
			policies.check(t, n.HTTP)
			var got struct {
				ID string `json:"cluster_id"`
				storedNode
				Members []struct {
					ID            string
					SnapshotIndex uint64 `json:"snapshot_index"`
				}
			}
			if err := harness.Get(n.HTTP, "/cluster", &got); err != nil {
				t.Fatal(err)
			}
			for _, m := range got.Members {
				if m.ID == n.ID {
					got.SnapshotIndex = m.SnapshotIndex
				}
			}
			if got.ID != want.ID || got.storedNode != want.Nodes[n.ID] {
				t.Errorf("%s alone: cluster %s, %+v; want %s, %+v", n.ID, got.ID, got.storedNode, want.ID, want.Nodes[n.ID])
			}
		}
		for _, n := range c.Nodes {
			n.MustSignal(syscall.SIGTERM)
		}
		for _, n := range c.Nodes {
			n.WantExit(0)
		}
	})
	t.Run("together", func(t *testing.T) {
		c := prepare(t)
		for _, n := range c.Nodes {
			n.Args = n.With("--raft-address=" + storedPeers[n.ID])
			n.MustStart()
		}
		c.WaitReady(c.Nodes...)
		for _, n := range c.Nodes {
			want.wantResponses(t, n)
			records.check(t, n)
			policies.check(t, n.HTTP)
		}
		harness.MustSend(t, "POST", c.Nodes[1].HTTP, "/topic/create?topic=new", "")
		for _, n := range c.Nodes {
			n.Kill()
		}
		for _, n := range c.Nodes {
			n.MustStart()
		}
		c.WaitReady(c.Nodes...)
		more := *want
		more.Topics = maps.Clone(want.Topics)
		more.Topics["new"] = storedTopic{Channels: []string{}, Producers: []string{}}
		for _, n := range c.Nodes {
			more.wantResponses(t, n)
			policies.check(t, n.HTTP)
		}
		harness.Eventually(t, harness.ReadyTimeout, "all members have the same registry", c.Agree)
	})
}

// wantResponses compares all of a member's responses about topics and nsqds with want.
func (want *storedCluster) wantResponses(t *testing.T, n *harness.Node) {
	t.Helper()
	topics, err := harness.Names(n.HTTP, "/topics")
	if err != nil {
		t.Fatal(err)
	}
	got := storedCluster{ID: want.ID, Nodes: want.Nodes, Topics: make(map[string]storedTopic), NSQDs: make(map[string]storedNSQD)}
	for _, topic := range topics {
		l, err := harness.LookupOf(n.HTTP, url.QueryEscape(topic))
		if err != nil {
			t.Fatal(err)
		}
		producers := []string{}
		for _, p := range l.Producers {
			producers = append(producers, fmt.Sprintf("%s:%d", p.BroadcastAddress, p.TCPPort))
		}
		slices.Sort(producers)
		var known struct {
			Paused         bool
			PausedChannels []string `json:"paused_channels"`
		}
		if err := harness.Get(n.HTTP, "/channels?topic="+url.QueryEscape(topic), &known); err != nil {
			t.Fatal(err)
		}
		if known.Paused {
			known.PausedChannels = append([]string{""}, known.PausedChannels...)
		}
		got.Topics[topic] = storedTopic{l.Channels, producers, known.PausedChannels}
	}
	var nodes struct {
		Producers []struct {
			Address string `json:"broadcast_address"`
			TCPPort int    `json:"tcp_port"`
			storedNSQD
			Tombstones []bool // one for each of Topics
		}
	}
	if err := harness.Get(n.HTTP, "/nodes", &nodes); err != nil {
		t.Fatal(err)
	}
	for _, p := range nodes.Producers {
		d := p.storedNSQD
		d.Topics, d.Tombstones = []string{}, []string{}
		for i, topic := range p.Topics {
			if p.Tombstones[i] {
				d.Tombstones = append(d.Tombstones, topic)
			} else {
				d.Topics = append(d.Topics, topic)
			}
		}
		got.NSQDs[fmt.Sprintf("%s:%d", p.Address, p.TCPPort)] = d
	}
	if diff := cmp.Diff(want, &got); diff != "" {
		t.Errorf("registry of %s, stored (-) and opened (+):\n%s", n.ID, diff)
	}
}

// A storedQueues is the data path of an nsqd.
type storedQueues struct {
	Flags  []string
	Killed bool      // the most recently finished messages may be delivered again
	Due    time.Time // when all deferred messages are due
	Topics map[string]storedMessages

	Primary      bool                   // it has a replica, which the test does not start
	Crashes      int                    // the count in nsqd.crashes.json; 0 skips the check
	Subscription string                 // a part of a topic's subscription in nsqd.dat
	Full         []string               // topics whose policy rejects the next publish
	DeadLettered *storedDeadLetter      `json:"dead_lettered"`
	DeadLetters  *storedDeadLetterTopic `json:"dead_letters"`
	Checksums    *storedChecksums
	Retained     map[string][]string // by channel of the topic orders: the retained messages that it receives
}

// A storedDeadLetter is a channel whose policy moves a message after one failed attempt.
type storedDeadLetter struct {
	Topic, Channel string
	To             string // a topic without channels
}

// A storedMessages is the contents of a topic or channel. Each character of a body stands for one
// byte.
type storedMessages struct {
	Paused     bool
	Messages   []string // for a topic, the messages that it has not passed to a channel
	SentBefore []string `json:"sent_before"` // the elements of Messages and Deferred that were already delivered once
	Deferred   []string
	Again      []string // finished, but possibly not recorded on disk when nsqd was killed
	Channels   map[string]storedMessages
}

// open consumes the messages that are not deferred. It then consumes all messages from a second
// copy of the data, in which the deferred messages are due. unpack returns a new copy of the data.
func (want *storedQueues) open(t *testing.T, unpack func(*testing.T) string, policies storedPolicies) {
	if policies != nil {
		t.Run("policies", func(t *testing.T) { want.enforce(t, unpack(t), policies) })
	}
	if dead := want.DeadLetters; dead != nil {
		dead.open(t, unpack, want.Topics[dead.Topic].Messages)
	}
	if want.Checksums != nil {
		t.Run("checksums", func(t *testing.T) { want.Checksums.detectCorruption(t, unpack(t), want) })
	}
	if want.Crashes > 0 {
		t.Run("crashes", func(t *testing.T) { want.countCrashes(t, unpack(t)) })
	}
	if want.Subscription != "" {
		t.Run("subscription", func(t *testing.T) { want.keepSubscription(t, unpack(t)) })
	}
	if want.Retained != nil {
		t.Run("retention", func(t *testing.T) { want.takeRetained(t, unpack(t)) })
	}
	t.Run("now", func(t *testing.T) { want.takeAll(t, unpack(t), time.Now().After(want.Due)) })
	if want.Due.IsZero() {
		return
	}
	t.Run("when all messages are due", func(t *testing.T) {
		data := unpack(t)
		files, err := filepath.Glob(filepath.Join(data, "*.deferred.dat"))
		if err != nil || len(files) == 0 {
			t.Fatalf("found no file with the due times of deferred messages: %v", err)
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for record := range slices.Chunk(b, 24) { // a message ID and a time in nanoseconds
				binary.BigEndian.PutUint64(record[16:], 1)
			}
			if err := os.WriteFile(file, b, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want.takeAll(t, data, true)
	})
}

// enforce checks that an nsqd without any nsqlookupd enforces the stored policies.
func (want *storedQueues) enforce(t *testing.T, data string, policies storedPolicies) {
	s := harness.StartNSQDIn(t, "ours", data, want.Flags...)
	policies.check(t, s.HTTP)
	for _, topic := range want.Full {
		if a, err := harness.Request("POST", s.HTTP, "/pub?topic="+topic, "one too many"); err != nil || a.Status != http.StatusTooManyRequests {
			t.Errorf("publish to %s: %+v, %v; want status 429", topic, a, err)
		}
	}
	source := want.DeadLettered
	if source == nil {
		return
	}
	c, err := harness.DialV2(s.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	// The consumer finishes nothing, so each queued message times out.
	for _, command := range []string{harness.WithBody("IDENTIFY", `{"msg_timeout":1000}`), "SUB " + source.Topic + " " + source.Channel + "\n"} {
		if err := c.Do(command); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := fmt.Fprint(c, "RDY 100\n"); err != nil {
		t.Fatal(err)
	}
	depth := len(want.Topics[source.To].Messages) + len(want.Topics[source.Topic].Channels[source.Channel].Messages)
	harness.Eventually(t, harness.ReadyTimeout, "the failed messages join the stored dead letters", func() error {
		var stats struct{ Topics []struct{ Depth int } }
		if err := harness.Get(s.HTTP, "/stats?format=json&topic="+source.To, &stats); err != nil {
			return err
		}
		if len(stats.Topics) != 1 || stats.Topics[0].Depth != depth {
			return fmt.Errorf("%s has %+v, want depth %d", source.To, stats.Topics, depth)
		}
		return nil
	})
}

// keepSubscription checks that an nsqd with an nsqlookupd keeps the stored subscription when it rewrites nsqd.dat.
func (want *storedQueues) keepSubscription(t *testing.T, data string) {
	registry := startStoredRegistry(t, t.TempDir())
	d := harness.StartNSQDWith(t, "ours", append([]string{"--data-path=" + data}, want.Flags...), registry.TCP)
	d.CreateTopic("new")
	d.MustStop()
	if text, err := os.ReadFile(filepath.Join(data, "nsqd.dat")); err != nil || !strings.Contains(string(text), want.Subscription) {
		t.Errorf("nsqd.dat is %s, %v; want it to contain %s", text, err, want.Subscription)
	}
}

// takeRetained checks which channels receive the retained messages once their topic is unpaused.
func (want *storedQueues) takeRetained(t *testing.T, data string) {
	s := harness.StartNSQDIn(t, "ours", data, want.Flags...)
	d := &harness.NSQD{Process: s.Process, TCP: s.TCP, HTTP: s.HTTP}
	for channel := range want.Retained {
		harness.MustSend(t, "POST", d.HTTP, "/channel/create?topic=orders&channel="+channel, "")
	}
	harness.MustSend(t, "POST", d.HTTP, "/topic/unpause?topic=orders", "")
	for _, channel := range slices.Backward(slices.Sorted(maps.Keys(want.Retained))) { // audit is last, when a backfill would have run
		storedMessages{Messages: want.Retained[channel]}.take(t, d, "orders", channel, false, want.deliveryTimeout())
	}
}

// countCrashes checks that nsqd adds the archived kill to the stored count. The count restarts
// after ten minutes, so the test moves the time of the last crash to the present.
func (want *storedQueues) countCrashes(t *testing.T, data string) {
	file := filepath.Join(data, "nsqd.crashes.json")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	text = regexp.MustCompile(`"last":\d+`).ReplaceAll(text, fmt.Appendf(nil, `"last":%d`, time.Now().Unix()))
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	var stats struct{ Crashes struct{ Count int } }
	if err := harness.Get(harness.StartNSQDIn(t, "ours", data, want.Flags...).HTTP, "/stats?format=json", &stats); err != nil {
		t.Fatal(err)
	}
	if stats.Crashes.Count != want.Crashes+1 {
		t.Errorf("nsqd counts %d crashes, want %d", stats.Crashes.Count, want.Crashes+1)
	}
}

// takeAll consumes all messages, including the deferred ones if due is set. It checks that no other
// message remains, also after a restart.
func (want *storedQueues) takeAll(t *testing.T, data string, due bool) {
	start := func() *harness.NSQD {
		s := harness.StartNSQDIn(t, "ours", data, want.Flags...)
		return &harness.NSQD{Process: s.Process, TCP: s.TCP, HTTP: s.HTTP}
	}
	d := start()
	if d.Logs("ignoring the ", 0)() == nil { // nsqd opens its queues even if it cannot read an optional file
		t.Error("nsqd logged that it ignores a stored file")
	}
	paused := make(map[string]bool) // by topic, and by topic/channel
	for topic, m := range want.Topics {
		paused[topic] = m.Paused
		for channel, m := range m.Channels {
			paused[topic+"/"+channel] = m.Paused
		}
	}
	if diff := cmp.Diff(paused, pausedAt(t, d)); diff != "" {
		t.Fatalf("topics and channels, and whether they are paused, stored (-) and opened (+):\n%s", diff)
	}
	left := make(map[string]int) // by topic/channel
	take := func(topic, channel string, m storedMessages) {
		if due {
			m.Messages, m.Deferred = slices.Concat(m.Messages, m.Deferred), nil
		}
		harness.MustSend(t, "POST", d.HTTP, "/channel/create?topic="+topic+"&channel="+channel, "")
		harness.MustSend(t, "POST", d.HTTP, "/channel/unpause?topic="+topic+"&channel="+channel, "")
		m.take(t, d, topic, channel, want.Killed, want.deliveryTimeout())
		left[topic+"/"+channel] = len(m.Deferred)
	}
	for topic, m := range want.Topics {
		channel := "new"
		for channel = range m.Channels {
			take(topic, channel, m.Channels[channel])
		}
		if m.Messages != nil {
			harness.MustSend(t, "POST", d.HTTP, "/topic/unpause?topic="+topic, "")
			take(topic, channel, storedMessages{Messages: m.Messages})
		}
	}
	d.MustStop()
	d = start()
	for at, n := range left {
		topic, channel, _ := strings.Cut(at, "/")
		if err := d.Channel(topic, channel, fmt.Sprintf("left with only its %d deferred messages", n), func(c harness.ChannelState) bool {
			return c.Depth+c.Deferred == n
		})(); err != nil {
			t.Error(err)
		}
	}
	d.MustStop()
	harness.NoBadFiles(t, data)
}

// deliveryTimeout returns how long a consumer waits for a due message.
func (want *storedQueues) deliveryTimeout() time.Duration {
	const timeout, replicaWait = 5 * time.Second, 15 * time.Second
	if want.Primary { // after a start, it delivers nothing while it waits to learn of a failover
		return replicaWait + timeout
	}
	return timeout
}

// pausedAt returns the pause flag of each topic and channel of d, keyed by TOPIC or TOPIC/CHANNEL.
func pausedAt(t *testing.T, d *harness.NSQD) map[string]bool {
	t.Helper()
	var stats struct {
		Topics []struct {
			Name     string `json:"topic_name"`
			Paused   bool
			Channels []struct {
				Name   string `json:"channel_name"`
				Paused bool
			}
		}
	}
	if err := harness.Get(d.HTTP, "/stats?format=json", &stats); err != nil {
		t.Fatal(err)
	}
	paused := make(map[string]bool)
	for _, topic := range stats.Topics {
		paused[topic.Name] = topic.Paused
		for _, channel := range topic.Channels {
			paused[topic.Name+"/"+channel.Name] = channel.Paused
		}
	}
	return paused
}

// take consumes the due messages of a channel and compares them with m.
func (m storedMessages) take(t *testing.T, d *harness.NSQD, topic, channel string, killed bool, timeout time.Duration) {
	t.Helper()
	n := len(m.Messages)
	harness.Eventually(t, harness.ReadyTimeout, "the channel has all messages", d.Channel(topic, channel, fmt.Sprintf("holding %d queued and %d deferred messages", n, len(m.Deferred)), func(c harness.ChannelState) bool {
		all := c.Depth + c.Deferred - len(m.Deferred) // a deferred message counts towards the depth until it is read from disk
		if killed {
			n = max(n, all)
		}
		return all == n
	}))
	want, got := make(map[string][]int), make(map[string][]int)
	for _, body := range m.Messages {
		want[body] = []int{1}
		if slices.Contains(m.SentBefore, body) {
			want[body] = []int{2}
		}
	}
	for body, attempts := range harness.ConsumeAttempts(t, d.TCP, topic, channel, n, timeout) {
		characters := make([]rune, len(body))
		for i := range len(body) {
			characters[i] = rune(body[i])
		}
		got[string(characters)] = attempts
	}
	// A consumer that is still connected would receive the messages of the next step.
	harness.Eventually(t, harness.ReadyTimeout, "the consumer has disconnected", d.Channel(topic, channel, "without clients", func(c harness.ChannelState) bool { return c.Clients == 0 }))
	if killed { // the attempt counts are undefined after a kill
		for body := range got {
			got[body] = []int{1}
		}
		for _, body := range m.Again {
			delete(got, body)
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("attempts of the messages in %s/%s, stored (-) and delivered (+):\n%s", topic, channel, diff)
	}
}

// openArchive starts nsq_to_file in a directory in which an earlier process was killed. Each line
// must then be in a completed file exactly once.
func openArchive(t *testing.T, name string, lines []string) {
	d := harness.StartNSQDOf(t, "ours")
	d.CreateTopic("log")
	f := harness.NewToFileIn(t, harness.Unpack(t, name), "ours", "WORK", "--topic=log", "--nsqd-tcp-address="+d.TCP, "--host-identifier=host", "--datetime-format=archive")
	f.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "the work directory is empty", func() error {
		if left, err := os.ReadDir(filepath.Join(f.Dir, "work")); err != nil || len(left) > 0 {
			return fmt.Errorf("it contains %v, %v", left, err)
		}
		return f.Alive()
	})
	f.MustStop()
	want := make(map[string]int)
	for _, line := range lines {
		want[line] = 1
	}
	harness.CompareCounts(t, "the archive", want, f.Records())
}

// A storedDrill is the history of a drill.
type storedDrill struct {
	ID           string
	Ops, Samples int
}

// open checks the stored history with nsqdrill.
func (want *storedDrill) open(t *testing.T, name string) {
	out := t.TempDir()
	harness.StartTool(t, "ours", "nsqdrill", nil, "check", harness.Unpack(t, name), "--out="+out).WantExit(0)
	text, err := os.ReadFile(filepath.Join(out, "report.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{want.ID, fmt.Sprintf("%d ops, %d samples", want.Ops, want.Samples)} {
		if !strings.Contains(string(text), part) {
			t.Errorf("the report does not contain %q", part)
		}
	}
}

// openBackup restores a backup into a new cluster and checks its channels, replication records and
// policies.
func openBackup(t *testing.T, name string, want []string, records storedReplication, policies storedPolicies) {
	c := harness.NewJoiningCluster(t, 1)
	c.Nodes[0].MustStart()
	c.WaitReady(c.Nodes...)
	if code, _, output := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), "cluster", "restore", filepath.Join(harness.Unpack(t, name), "registry.backup"), "--other-cluster", "--yes"); code != 0 {
		t.Fatalf("nsqctl cluster restore exited with %d, want 0: %s", code, output)
	}
	records.check(t, c.Nodes[0])
	policies.check(t, c.Nodes[0].HTTP)
	for _, channel := range want {
		topic, name, _ := strings.Cut(channel, "/")
		var response struct{ Channels []string }
		if err := harness.Get(c.Nodes[0].HTTP, "/channels?topic="+topic, &response); err != nil || !slices.Contains(response.Channels, name) {
			t.Errorf("the channels of %s are %v, %v; want %s", topic, response.Channels, err, name)
		}
	}
}
