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

// A stored is what an archive of testdata/stored holds, as expected.json says it: data
// that a released version has left behind, and that every later one opens, whole.
//
// An archive is never made anew. A release that stores something otherwise adds one: let
// its programs write the data into an empty folder, end them, pack what is in it with
// "tar -C FOLDER -czf testdata/stored/NAME.tar.gz .", and say in expected.json what has to
// be there. Apart from Made, Replication and Policies, only one field is set.
type stored struct {
	Made    string // by which version, and how its program ended
	Cluster *storedCluster
	Queues  *storedQueues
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

// TestStoredData opens each archive with today's programs and looks for all that it holds.
func TestStoredData(t *testing.T) {
	harness.SkipWithoutOurs(t)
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
		t.Errorf("%d archives, of %d of which expected.json says what they hold; %v", len(archives), len(expected), err)
	}
	for name, want := range expected {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			t.Logf("made by %s", want.Made)
			switch {
			case want.Cluster != nil:
				want.Cluster.open(t, name, want.Replication, want.Policies)
			case want.Queues != nil:
				want.Queues.open(t, name, want.Policies)
			case want.Lines != nil:
				openArchive(t, name, want.Lines)
			case want.Backup != nil:
				openBackup(t, name, want.Backup, want.Replication, want.Policies)
			case want.Drill != nil:
				want.Drill.open(t, name)
			default:
				t.Error("expected.json does not say what it holds")
			}
		})
	}
}

// A storedCluster is the data of three nsqlookupds, a folder for each.
type storedCluster struct {
	ID     string
	Nodes  map[string]storedNode // when each is opened alone
	Topics map[string]storedTopic
	NSQDs  map[string]storedNSQD // by broadcast address and TCP port
	Copies map[string]string     // who has those of an nsqd, by the id of its data path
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
	Tombstones     []string // topics too, which are not in Topics
	State          string
}

// storedPeers are where the stored nodes know each other, for ever. FreeAddr gives none
// of these ports to anybody.
var storedPeers = map[string]string{"n1": "127.0.0.1:29162", "n2": "127.0.0.1:29262", "n3": "127.0.0.1:29362"}

// storedPort is listened at by the process whose stored nodes run: one at a time.
const storedPort = 29160

// open opens each node alone, where it answers from its own disk, and then all together,
// which go on from there.
func (want *storedCluster) open(t *testing.T, name string, records storedReplication, policies storedPolicies) {
	var turn net.Listener
	harness.Eventually(t, 3*time.Minute, "no other test has stored nodes run", func() (err error) {
		turn, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", storedPort))
		return err
	})
	defer turn.Close()
	const forever = "87600h" // for what would otherwise run out at once
	flags := []string{"--session-grace=" + forever, "--tombstone-lifetime=" + forever, "--serve-stale-after=200ms"}
	var members []string
	for id, addr := range storedPeers {
		members = append(members, id+"="+addr)
	}
	prepare := func(t *testing.T) *harness.Cluster {
		dir := harness.Unpack(t, name)
		c := harness.NewCluster(t, func(id string) string { return filepath.Join(dir, id) }, flags...)
		for _, n := range c.Nodes {
			n.Args = n.With("--initial-cluster=" + strings.Join(members, ","))
		}
		return c
	}
	t.Run("alone", func(t *testing.T) {
		// At other ports than the others know, they do not find each other.
		c := prepare(t)
		for _, n := range c.Nodes {
			n.MustStart()
		}
		for _, n := range c.Nodes {
			harness.Eventually(t, harness.ReadyTimeout, n.ID+" answers from its disk", func() error { _, err := harness.Names(n.HTTP, "/topics"); return err })
			want.wantAnswers(t, n)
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
			want.wantAnswers(t, n)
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
			more.wantAnswers(t, n)
			policies.check(t, n.HTTP)
		}
		harness.Eventually(t, harness.ReadyTimeout, "all copies are alike", c.Agree)
	})
}

// wantAnswers compares all that a node answers about topics and nsqds.
func (want *storedCluster) wantAnswers(t *testing.T, n *harness.Node) {
	t.Helper()
	for id, at := range want.Copies {
		var c struct {
			Keeper string
			Taken  bool
		}
		if err := harness.Get(n.HTTP, "/copies?id="+id, &c); err != nil {
			t.Fatal(err)
		}
		if c.Taken {
			c.Keeper = "taken by " + c.Keeper
		}
		if c.Keeper != at {
			t.Errorf("%s: the copies of %s are %s, want %s", n.ID, id, c.Keeper, at)
		}
	}
	topics, err := harness.Names(n.HTTP, "/topics")
	if err != nil {
		t.Fatal(err)
	}
	got := storedCluster{ID: want.ID, Nodes: want.Nodes, Copies: want.Copies, Topics: make(map[string]storedTopic), NSQDs: make(map[string]storedNSQD)}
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
		t.Errorf("%s lacks (-) and has besides (+):\n%s", n.ID, diff)
	}
}

// A storedQueues is the data path of an nsqd.
type storedQueues struct {
	Flags  []string
	Killed bool      // what was finished last may come again
	Due    time.Time // when all that is deferred falls due
	Topics map[string]storedMessages

	Crashes      int               // the count in nsqd.crashes.json; 0 skips the check
	Full         []string          // topics whose policy rejects the next publish
	DeadLettered *storedDeadLetter `json:"dead_lettered"`
}

// A storedDeadLetter is a channel whose policy moves a message after one failed attempt.
type storedDeadLetter struct {
	Topic, Channel string
	To             string // a topic without channels
}

// A storedMessages is what a topic or a channel has. Each character of a body is a byte.
type storedMessages struct {
	Paused     bool
	Messages   []string // of a topic those that no channel has yet
	SentBefore []string `json:"sent_before"` // those of Messages that a consumer had
	Deferred   []string
	Again      []string // finished, and perhaps not on disk when nsqd was killed
	Channels   map[string]storedMessages
}

// open takes out all that is not deferred, and then, from another copy, all.
func (want *storedQueues) open(t *testing.T, name string, policies storedPolicies) {
	if policies != nil {
		t.Run("policies", func(t *testing.T) { want.enforce(t, harness.Unpack(t, name), policies) })
	}
	if want.Crashes > 0 {
		t.Run("crashes", func(t *testing.T) { want.countCrashes(t, harness.Unpack(t, name)) })
	}
	t.Run("now", func(t *testing.T) { want.takeAll(t, harness.Unpack(t, name), time.Now().After(want.Due)) })
	if want.Due.IsZero() {
		return
	}
	t.Run("when all is due", func(t *testing.T) {
		data := harness.Unpack(t, name)
		files, err := filepath.Glob(filepath.Join(data, "*.deferred.dat"))
		if err != nil || len(files) == 0 {
			t.Fatalf("no file says until when messages are deferred: %v", err)
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for record := range slices.Chunk(b, 24) { // an id, and a time in ns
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
	for _, command := range []string{harness.Measured("IDENTIFY", `{"msg_timeout":1000}`), "SUB " + source.Topic + " " + source.Channel + "\n"} {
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

// takeAll consumes all messages, with those that were deferred if they are due, and wants
// nothing else to be there, then and after a restart.
func (want *storedQueues) takeAll(t *testing.T, data string, due bool) {
	start := func() *harness.NSQD {
		s := harness.StartNSQDIn(t, "ours", data, want.Flags...)
		return &harness.NSQD{Process: s.Process, TCP: s.TCP, HTTP: s.HTTP}
	}
	d := start()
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
		m.take(t, d, topic, channel, want.Killed)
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
		if err := d.Channel(topic, channel, fmt.Sprintf("left with what is deferred, %d", n), func(c harness.ChannelState) bool {
			return c.Depth+c.Deferred == n
		})(); err != nil {
			t.Error(err)
		}
	}
	d.MustStop()
	harness.NoBadFiles(t, data)
}

// pausedAt returns which topics, and which topic/channels, there are and whether they are
// paused.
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

// take consumes what a channel has to deliver.
func (m storedMessages) take(t *testing.T, d *harness.NSQD, topic, channel string, killed bool) {
	t.Helper()
	n := len(m.Messages)
	harness.Eventually(t, harness.ReadyTimeout, "all messages are there", d.Channel(topic, channel, fmt.Sprintf("%d deep and %d", n, len(m.Deferred)), func(c harness.ChannelState) bool {
		all := c.Depth + c.Deferred - len(m.Deferred) // what is deferred counts as deep until it is read
		if killed {
			n = max(n, all)
		}
		return all == n
	}))
	want, got := make(map[string][]int), make(map[string][]int)
	for _, body := range m.Messages {
		want[body] = []int{1}
	}
	for _, body := range m.SentBefore {
		want[body] = []int{2}
	}
	for body, attempts := range harness.ConsumeAttempts(t, d.TCP, topic, channel, n, 5*time.Second) {
		characters := make([]rune, len(body))
		for i := range len(body) {
			characters[i] = rune(body[i])
		}
		got[string(characters)] = attempts
	}
	// Until then it would be given what comes next.
	harness.Eventually(t, harness.ReadyTimeout, "the consumer has left", d.Channel(topic, channel, "alone", func(c harness.ChannelState) bool { return c.Clients == 0 }))
	if killed { // how often something comes is not known then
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

// openArchive has nsq_to_file go on in a folder where another was killed: each line is in
// a complete file then, once.
func openArchive(t *testing.T, name string, lines []string) {
	d := harness.StartNSQDOf(t, "ours")
	d.CreateTopic("log")
	f := harness.NewToFileIn(t, harness.Unpack(t, name), "ours", "WORK", "--topic=log", "--nsqd-tcp-address="+d.TCP, "--host-identifier=host", "--datetime-format=archive")
	f.MustStart()
	harness.Eventually(t, harness.ReadyTimeout, "nothing is left in the work folder", func() error {
		if left, err := os.ReadDir(filepath.Join(f.Dir, "work")); err != nil || len(left) > 0 {
			return fmt.Errorf("it has %v, %v", left, err)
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

// open has nsqdrill judge the history again.
func (want *storedDrill) open(t *testing.T, name string) {
	out := t.TempDir()
	harness.StartTool(t, "ours", "nsqdrill", nil, "check", harness.Unpack(t, name), "--out="+out).WantExit(0)
	text, err := os.ReadFile(filepath.Join(out, "report.json"))
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range []string{want.ID, fmt.Sprintf("%d ops, %d samples", want.Ops, want.Samples)} {
		if !strings.Contains(string(text), part) {
			t.Errorf("the report does not say %q", part)
		}
	}
}

// openBackup restores a backup into a new cluster, and looks for its channels.
func openBackup(t *testing.T, name string, want []string, records storedReplication, policies storedPolicies) {
	c := harness.NewJoiningCluster(t, 1)
	c.Nodes[0].MustStart()
	c.WaitReady(c.Nodes...)
	if code, _, said := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), "cluster", "restore", filepath.Join(harness.Unpack(t, name), "registry.backup"), "--other-cluster", "--yes"); code != 0 {
		t.Fatalf("code %d: %s", code, said)
	}
	records.check(t, c.Nodes[0])
	policies.check(t, c.Nodes[0].HTTP)
	for _, channel := range want {
		topic, name, _ := strings.Cut(channel, "/")
		var answer struct{ Channels []string }
		if err := harness.Get(c.Nodes[0].HTTP, "/channels?topic="+topic, &answer); err != nil || !slices.Contains(answer.Channels, name) {
			t.Errorf("the channels of %s are %v, %v; want %s", topic, answer.Channels, err, name)
		}
	}
}
