package security_test

import (
	"context"
	"fmt"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
	"nsqraft/internal/server/access"
	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/internal/testkit"
)

// withMember is a registry with one member at 10.0.0.1.
type withMember struct{ *testkit.Registry }

func (withMember) Hosts() []string { return []string{"10.0.0.1"} }

func TestOnlyTrustedHostsOfferReplicas(t *testing.T) {
	hosts, err := access.ParseHosts("10.0.1.0/24")
	if err != nil {
		t.Fatal(err)
	}
	defer hosts.Close()
	reg := testkit.NewRegistry()
	trusted := security.NewTrustedHosts(hosts, hclog.NewNullLogger())
	trusted.SetRegistry(withMember{reg})

	member := func(n int) replicaset.Member {
		return replicaset.Member{ID: fmt.Sprint("R", n), Address: fmt.Sprintf("10.0.2.%d:4151", n)}
	}
	reg.Apply(t, stored.Mutation("R1", 0, replicaset.Config{
		Epoch: 1, State: replicaset.Degraded, Primary: member(1), Replica: member(2), Joining: member(3), Former: []replicaset.Former{{Member: member(4)}},
	}))
	for ip, want := range map[string]bool{"10.0.2.1": true, "10.0.2.2": true, "10.0.2.3": true, "10.0.2.4": true, "10.0.2.5": false} {
		if denial := hosts.Check(t.Context(), netip.MustParseAddr(ip)); (denial == nil) != want {
			t.Errorf("%s: got %v, want trusted = %v", ip, denial, want)
		}
	}

	for i, n := range []struct{ id, announced, from string }{
		{"LOCAL", "a", "127.0.0.1"},
		{"MEMBER", "b", "10.0.0.1"},
		{"LISTED", "c", "10.0.1.9"},
		{"R2", "d", "10.0.2.2"},
		{"STRANGER", "e", "10.9.0.1"},
		{"FORGED", "10.0.2.1", "10.9.0.2"}, // announces a trusted host
		{"R3", "f", "10.9.0.3"},            // claims the ID of a replica
		{"IMPOSTOR", "c", "10.9.0.4"},      // adds a session to a trusted nsqd
	} {
		p := testkit.DataProducer(n.id, n.announced, n.id)
		p.RemoteAddress = n.from + ":5000"
		reg.Apply(t, fsm.OpenBeside(uint64(i+1), p))
	}

	admitted, refused := trusted.Candidates(t.Context(), reg.View())
	var ids []string
	for _, c := range admitted {
		ids = append(ids, c.Info.DataId)
	}
	const want = "[LOCAL MEMBER LISTED R2] [{10.0.2.1:4151 10.9.0.2} {e:4151 10.9.0.1} {f:4151 10.9.0.3}]"
	if got := fmt.Sprint(ids, refused); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	if admitted, _ := (*security.TrustedHosts)(nil).Candidates(t.Context(), reg.View()); len(admitted) != 7 {
		t.Errorf("with roles, %d nsqds are admitted, want all 7", len(admitted))
	}
}

func TestRefusalIsReportedOnlyIfItOutlastsTheCachedAddresses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hosts, err := access.ParseHosts("10.0.1.0/24")
		if err != nil {
			t.Fatal(err)
		}
		defer hosts.Close()
		reg := testkit.NewRegistry()
		trusted := security.NewTrustedHosts(hosts, hclog.NewNullLogger())
		trusted.SetRegistry(withMember{reg})
		for i, id := range []string{"late", "stranger"} {
			p := testkit.DataProducer(id, id, id)
			p.RemoteAddress = fmt.Sprintf("10.0.2.%d:5000", i+1)
			reg.Apply(t, fsm.OpenBeside(uint64(i+1), p))
		}

		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { trusted.Run(ctx) })
		wantAfterNextReview := func(want string) {
			t.Helper()
			time.Sleep(cadence.Until(5 * time.Second))
			synctest.Wait()
			if got := fmt.Sprint(trusted.Refused()); got != want {
				t.Errorf("got the refusals %s, want %s", got, want)
			}
		}

		wantAfterNextReview("[]")
		late := replicaset.Member{ID: "late", Address: "10.0.2.1:4151"}
		reg.Apply(t, stored.Mutation(late.ID, 0, replicaset.Config{Epoch: 1, State: replicaset.Degraded, Primary: late}))
		wantAfterNextReview("[{stranger:4151 10.0.2.2}]")
		wantAfterNextReview("[{stranger:4151 10.0.2.2}]")
	})
}
