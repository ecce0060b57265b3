package faults

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// This file has the processes and the faults of the replication scenarios.

// settleTimeout bounds each wait of a replication scenario.
const settleTimeout = 40 * time.Second

// channels are the channels of topic t in every replication scenario.
var channels = []string{"x", "y"}

// A site is a registry, its nsqds and the ledger of their messages.
type site struct {
	t        *testing.T
	registry *harness.Cluster
	flags    []string // of every nsqd
	brokers  []*broker
	*ledger
}

// A broker is an nsqd of a site.
type broker struct {
	*harness.NSQD
	id, data string
}

// newSite starts a registry with one member. Its nsqds replicate and fail over after a second,
// unless flags override that.
func newSite(t *testing.T, flags ...string) *site {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	s := newSiteWith(t, &harness.Cluster{T: t, Nodes: []*harness.Node{harness.NewSingleNode(t, t.TempDir())}}, flags)
	s.startRegistry()
	return s
}

// newQuorumSite is newSite with three members.
func newQuorumSite(t *testing.T, flags ...string) *site {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	return newSiteWith(t, harness.StartCluster(t), flags)
}

func newSiteWith(t *testing.T, registry *harness.Cluster, flags []string) *site {
	return &site{t: t, registry: registry, flags: append([]string{"--copies=2", "--takeover-after=1s"}, flags...), ledger: newLedger()}
}

// noFailover keeps a slow restart from causing a failover, in scenarios that count messages.
const noFailover = "--takeover-after=1h"

// startRegistry starts the members that are down.
func (s *site) startRegistry() {
	for _, n := range s.registry.Nodes {
		if !n.Started() {
			n.MustStart()
		}
	}
	s.registry.WaitReady(s.registry.Nodes...)
}

// add starts a new nsqd.
func (s *site) add(flags ...string) *broker {
	s.t.Helper()
	b := s.prepare(flags...)
	b.start()
	return b
}

// prepare returns a new nsqd that is not started.
func (s *site) prepare(flags ...string) *broker {
	b := &broker{NSQD: &harness.NSQD{TCP: harness.FreeAddr(s.t), HTTP: harness.FreeAddr(s.t)}, data: s.t.TempDir()}
	args := append(harness.RepeatFlag("--lookupd-tcp-address", harness.TCPAddrs(s.registry.Nodes)), "--broadcast-address=127.0.0.1")
	b.Process = harness.NewProcess(s.t, fmt.Sprintf("nsqd-%d", len(s.brokers)), harness.NSQRaftBin("nsqd"), args...)
	b.set(slices.Concat(s.flags, flags)...)
	s.brokers = append(s.brokers, b)
	return b
}

// pair starts a primary with topic t, and its replica. The flags are the replica's.
func (s *site) pair(flags ...string) (primary, replica *broker) {
	s.t.Helper()
	replica, primary = s.add(flags...), s.add()
	primary.createQueues()
	s.awaitReplica(primary, replica)
	return primary, replica
}

// trio is pair with a third nsqd. It returns once all are in sync.
func (s *site) trio() (primary, replica, third *broker) {
	s.t.Helper()
	primary, replica = s.pair()
	third = s.add()
	s.settle()
	return primary, replica, third
}

func (s *site) running() []*broker {
	return slices.DeleteFunc(slices.Clone(s.brokers), func(b *broker) bool { return !b.Started() })
}

func (s *site) await(what string, check func() error) {
	s.t.Helper()
	harness.Eventually(s.t, settleTimeout, what, check)
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// set changes flags for the next start.
func (b *broker) set(flags ...string) { b.Args = (&harness.Node{Process: b.Process}).With(flags...) }

// launch starts the process with the current addresses and data directory.
func (b *broker) launch() {
	b.set("--tcp-address="+b.TCP, "--http-address="+b.HTTP, "--data-path="+b.data)
	b.MustStart()
}

// start starts the process unless it is running, and waits until it responds.
func (b *broker) start() {
	b.T.Helper()
	if !b.Started() {
		b.launch()
	}
	harness.AwaitPing(b.T, b.Process, b.HTTP)
	id, err := os.ReadFile(filepath.Join(b.data, "copies.id"))
	if err != nil {
		b.T.Fatal(err)
	}
	b.id = string(id)
}

// startAll starts nsqds at the same time.
func startAll(all ...*broker) {
	for _, b := range all {
		b.launch()
	}
	for _, b := range all {
		b.start()
	}
}

func (b *broker) post(target string) string {
	b.T.Helper()
	return harness.MustSend(b.T, "POST", b.HTTP, target, "")
}

func (b *broker) createQueues() {
	b.CreateTopic("t")
	for _, channel := range channels {
		b.CreateChannel("t", channel)
	}
}

// lose kills the nsqd and deletes its data.
func (b *broker) lose() {
	b.Kill()
	b.damage("*", os.RemoveAll)
}

// move gives a stopped nsqd new addresses.
func (b *broker) move() { b.TCP, b.HTTP = harness.FreeAddr(b.T), harness.FreeAddr(b.T) }

// rotateAddresses gives each stopped nsqd the addresses of the next one.
func rotateAddresses(all ...*broker) {
	for i, b := range all[1:] {
		all[i].TCP, all[i].HTTP, b.TCP, b.HTTP = b.TCP, b.HTTP, all[i].TCP, all[i].HTTP
	}
}

// handOver asks the nsqd to pass its messages to its replica and exit.
func (b *broker) handOver() {
	b.T.Helper()
	harness.MustSend(b.T, "PUT", b.HTTP, "/config/drain", "hand-over")
}

func (b *broker) files(pattern string) []string {
	paths, _ := filepath.Glob(filepath.Join(b.data, pattern)) // the patterns are well formed
	return paths
}

// awaitBacklogInFiles waits until the files of each channel of topic t have the given number of messages. A message
// that is only in the message log is delivered from memory.
func (s *site) awaitBacklogInFiles(b *broker, messages int) {
	s.t.Helper()
	for _, channel := range channels {
		s.await("the files of "+channel+" have the backlog", func() error {
			return harness.WantStoredDepth(b.data, "t:"+channel, messages)
		})
	}
}

// damage changes the files in the data directory that match pattern. There must be some.
func (b *broker) damage(pattern string, change func(path string) error) {
	b.T.Helper()
	paths := b.files(pattern)
	if len(paths) == 0 {
		b.T.Fatalf("no file of %s matches %s", b.Name, pattern)
	}
	for _, path := range paths {
		if err := change(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			b.T.Fatal(err)
		}
	}
}

func halve(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	return os.Truncate(path, info.Size()/2)
}

// unlink removes the data directory of the running nsqd.
func (b *broker) unlink() {
	b.T.Helper()
	gone := filepath.Join(b.T.TempDir(), "gone")
	if err := errors.Join(os.Rename(b.data, gone), os.RemoveAll(gone)); err != nil {
		b.T.Fatal(err)
	}
}

// backup returns a copy of the data directory. The copy is not atomic if the nsqd is running.
func (b *broker) backup() (dir string) {
	b.T.Helper()
	harness.Eventually(b.T, settleTimeout, "no file is removed during the backup", func() error {
		dir = b.T.TempDir()
		return os.CopyFS(dir, os.DirFS(b.data))
	})
	return dir
}

// bytesIn returns the total size of the files that match pattern.
func (b *broker) bytesIn(pattern string) (total int64) {
	for _, path := range b.files(pattern) {
		if info, err := os.Stat(path); err == nil { // otherwise it was just removed
			total += info.Size()
		}
	}
	return total
}

// The files of a channel's disk queue, and of the copies that an nsqd holds.
const (
	queueFiles   = "t:x.diskqueue.0*.dat"
	replicaFiles = "replicas/*/*.log"
)

// finishSome finishes exactly n messages of a channel.
func (s *site) finishSome(b *broker, channel string, n int) {
	s.t.Helper()
	for body, times := range harness.Consume(s.t, b.TCP, "t", channel, n, settleTimeout) {
		for range times {
			s.recordFinish(channel, s.numberOf(body))
		}
	}
}
