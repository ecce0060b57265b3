package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// The backup runs with the original's flags while the original is stopped, so the replica would accept it.
func TestBackupInATestClusterLeavesProductionAlone(t *testing.T) {
	for _, registry := range []string{"empty", "restored", "unreachable"} {
		t.Run(registry+" registry", func(t *testing.T) {
			s := newSite(t, noFailover)
			primary, replica := s.pair()
			s.settle()
			s.publish(primary, 100)
			s.fill(replica, "other", 0, 10) // the backup thus has a copy of a running nsqd's messages
			primary.MustStop()
			backup := primary.backup()
			primary.start()
			s.awaitReplica(primary, replica)
			s.publish(primary, 100)
			s.settle()
			primary.MustStop()
			s.awaitCluster("the primary is absent", func(c clusterStatus) bool { return len(c.Absent) == 1 })
			file := filepath.Join(t.TempDir(), "registry.backup")
			s.wantNSQCtl("cluster backup "+file, 0)

			test := newSiteWith(t, &harness.Cluster{T: t, Nodes: []*harness.Node{harness.NewSingleNode(t, t.TempDir())}}, []string{noFailover})
			if registry != "unreachable" {
				test.startRegistry()
			}
			if registry == "restored" {
				test.wantNSQCtl("cluster restore --other-cluster --yes "+file, 0)
			}
			restored := test.prepare()
			restored.data = backup
			restored.start()
			for _, channel := range channels {
				harness.Consume(t, restored.TCP, "t", channel, 100, settleTimeout)
			}

			primary.start()
			s.awaitReplica(primary, replica)
			if registry != "unreachable" {
				_, status, _ := harness.NSQCtl(t, harness.HTTPAddrs(test.registry.Nodes), "status")
				if strings.Contains(status, "nsqctl nsqd failover 127.") {
					t.Errorf("the status of the test cluster recommends a failover:\n%s", status)
				}
				test.wantNSQCtl("topic delete t --yes", 0)
			}
			s.wantDeliveredOnce(primary, 200)
		})
	}
}

// wantDeliveredOnce checks that each channel of topic t has n messages on b, and delivers them.
func (s *site) wantDeliveredOnce(b *broker, n int) {
	s.t.Helper()
	for _, channel := range channels {
		b.AwaitQueue("t/"+channel, fmt.Sprint("has ", n, " messages"), func(q harness.Queue) bool { return int(q.Depth) == n })
		s.finishSome(b, channel, n)
	}
}

func TestChannelOfANewTopicOutlivesARegistryInMemory(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	lookupd := &harness.Node{TCP: harness.FreeAddr(t), HTTP: harness.FreeAddr(t)}
	lookupd.Process = harness.NewProcess(t, "nsqlookupd", harness.NSQRaftBin("nsqlookupd"),
		"--tcp-address="+lookupd.TCP, "--http-address="+lookupd.HTTP, "--broadcast-address=127.0.0.1")
	s := newSiteWith(t, &harness.Cluster{T: t, Nodes: []*harness.Node{lookupd}}, []string{"--copies=1"})
	s.startRegistry()
	b := s.add()
	s.awaitRegistered(b)
	s.wantNSQCtl("channel create orders billing", 0)

	lookupd.Kill()
	s.startRegistry()
	b.CreateQueues("orders/audit")
	bodies := s.fill(b, "orders", 0, 100)
	s.wantDelivered(b, "orders/billing", bodies)
}

func TestSubscriptionRestoresADeletedChannelOnEveryNSQD(t *testing.T) {
	s := newSite(t, "--copies=1")
	first, second := s.add(), s.add()
	for _, b := range s.brokers {
		b.CreateQueues("orders/audit", "orders/billing")
	}
	s.await("both nsqds are registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "orders", first.HTTP, second.HTTP))
	s.wantNSQCtl("channel delete orders billing --yes", 0)
	s.await("the second nsqd knows that the name is gone", func() error {
		if text, _ := os.ReadFile(filepath.Join(second.data, "nsqd.dat")); !strings.Contains(string(text), `"unlisted":["billing"]`) {
			return fmt.Errorf("nsqd.dat is %s", text)
		}
		return nil
	})

	s.wantDelivered(first, "orders/billing", nil)
	second.AwaitQueue("orders/billing", "is copied", func(q harness.Queue) bool { return q.Name != "" })
	s.wantDelivered(second, "orders/billing", s.fill(second, "orders", 0, 100))
}
