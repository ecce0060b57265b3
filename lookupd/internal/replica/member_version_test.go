package replica

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/lookupd/internal/peerpb"
	"nsqraft/lookupd/internal/replica/internal/peernet"
	"nsqraft/lookupd/internal/replica/internal/storage"
)

const (
	tooOldVersion = "1.3.0+raft.0.6.0"
	upgradePath   = "upgrade every member that is this old to 0.12.0 first, or stop all members"
)

// An earlierRelease is the Raft port of a release up to 0.12.0. Its handshake has no version, and it serves only
// Introduction.Status.
type earlierRelease struct {
	peerpb.UnimplementedIntroductionServer
	net.Listener

	c        *testCluster
	status   *peerpb.StatusResponse
	received atomic.Int64 // the member connections on which data has followed the handshake
	stop     func()
}

// startEarlierRelease starts the node that status describes. An empty version makes its status requests fail.
func (c *testCluster) startEarlierRelease(status *peerpb.StatusResponse) *earlierRelease {
	ln, err := c.net.Listen(status.Node + ":4162")
	if err != nil {
		c.t.Fatal(err)
	}
	e := &earlierRelease{Listener: ln, c: c, status: status}
	server := grpc.NewServer()
	peerpb.RegisterIntroductionServer(server, e)
	go server.Serve(e)
	e.stop = sync.OnceFunc(func() {
		c.net.Kill(status.Node)
		server.Stop()
	})
	c.t.Cleanup(e.stop)
	return e
}

// replaceWithEarlierRelease kills n and starts the given version with n's identity.
func (c *testCluster) replaceWithEarlierRelease(n *testNode, version string) *earlierRelease {
	c.kill(n.id)
	id := n.store.Identity()
	return c.startEarlierRelease(&peerpb.StatusResponse{Cluster: id.Cluster, Node: id.Node, Instance: id.Instance, Version: version})
}

func (e *earlierRelease) server() string { return string(serverID(e.status.Node, e.status.Instance)) }

func (e *earlierRelease) Status(context.Context, *peerpb.StatusRequest) (*peerpb.StatusResponse, error) {
	if e.status.Version == "" {
		return nil, errors.New("injected failure")
	}
	return e.status, nil
}

// Accept returns the next connection for the introduction service.
func (e *earlierRelease) Accept() (net.Conn, error) {
	const kindIntroduction = 3
	for {
		conn, err := e.Listener.Accept()
		if err != nil {
			return nil, err
		}
		kind := make([]byte, 1)
		io.ReadFull(conn, kind)
		readGreeting(conn, new(peerpb.Hello))
		writeGreeting(conn, &peerpb.HelloReply{Cluster: e.status.Cluster, Server: e.server()})
		if kind[0] == kindIntroduction {
			return conn, nil
		}
		go func() {
			defer conn.Close()
			if n, _ := conn.Read(kind); n > 0 {
				e.received.Add(1)
			}
		}()
	}
}

// dial opens a Raft connection to n, and returns n's refusal.
func (e *earlierRelease) dial(n *testNode) (conn net.Conn, refusal string) {
	const kindRaft = 1
	conn, err := e.c.net.Dial(e.c.t.Context(), e.status.Node, n.id+":4162")
	if err != nil {
		e.c.t.Fatal(err)
	}
	conn.Write([]byte{kindRaft})
	writeGreeting(conn, &peerpb.Hello{Cluster: e.status.Cluster, From: e.server(), To: string(n.quorum.self)})
	reply := new(peerpb.HelloReply)
	if err := readGreeting(conn, reply); err != nil {
		e.c.t.Fatal(err)
	}
	return conn, reply.Refusal
}

func writeGreeting(w io.Writer, m proto.Message) {
	body, _ := proto.Marshal(m)
	w.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(body))), body...))
}

func readGreeting(r io.Reader, m proto.Message) error {
	var size uint16
	if err := binary.Read(r, binary.BigEndian, &size); err != nil {
		return err
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return err
	}
	return proto.Unmarshal(body, m)
}

// A member that is too old would exit at the first mutation that it does not know.
func TestReturningMemberReceivesEntriesOnlyIfItIsRecentEnough(t *testing.T) {
	t.Parallel()
	for version, want := range map[string]struct{ entries, refusal bool }{
		"1.3.0+raft.0.1.0":  {refusal: true},
		tooOldVersion:       {refusal: true},
		"1.3.0+raft.0.7.0":  {entries: true},
		"1.3.0+raft.0.12.0": {entries: true},
		"":                  {}, // the version is unknown
	} {
		inCluster(t, 3, func(t *testing.T, c *testCluster) {
			leader, follower := c.leader(), c.followers()[0]
			e := c.replaceWithEarlierRelease(follower, version)
			c.must(leader.do(t.Context(), fsm.RecordExit("i")))
			time.Sleep(5 * time.Second)

			if got := e.received.Load() > 0; got != want.entries {
				t.Errorf("version %q has received requests: %t, want %t", version, got, want.entries)
			}
			message := "member " + follower.id + " runs version " + version
			if got := c.logged.count(message, upgradePath) > 0; got != want.refusal {
				t.Errorf("version %q: the refusal is logged: %t, want %t", version, got, want.refusal)
			}
			_, refusal := e.dial(leader)
			if got := strings.Contains(refusal, message) && strings.Contains(refusal, upgradePath); got != want.refusal || (!got && refusal != "") {
				t.Errorf("version %q receives the refusal %q, want one: %t", version, refusal, want.refusal)
			}
			if want.refusal {
				st := leader.ClusterStatus(t.Context())
				if m := st.Members[slices.Index(c.ids, follower.id)]; m.Version != version || m.Healthy {
					t.Errorf("the status has %+v, want an unhealthy member of version %s", m, version)
				}
			}
		})
	}
}

func TestRefusalEndsWithTheUpgradeOfTheMember(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.leader(), c.followers()[0]
		e := c.replaceWithEarlierRelease(follower, tooOldVersion)
		time.Sleep(5 * time.Second)
		e.stop()

		status := proto.CloneOf(e.status)
		status.Version = "1.3.0+raft.0.12.0"
		e = c.startEarlierRelease(status)
		time.Sleep(5 * time.Second)
		if _, refusal := e.dial(leader); refusal != "" {
			t.Errorf("version 0.12.0 receives the refusal %q, want none", refusal)
		}
		e.stop()

		c.writable(c.start(follower.id))
	})
}

func TestConnectionFromATooOldMemberClosesOnceItsVersionIsKnown(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		conn, refusal := c.replaceWithEarlierRelease(c.followers()[0], tooOldVersion).dial(leader)
		if refusal != "" {
			t.Fatalf("refused before the version is known: %s", refusal)
		}
		conn.SetReadDeadline(time.Now().Add(5 * time.Second))
		if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
			t.Errorf("read: %v, want the connection closed", err)
		}
	})
}

func TestRenewalOfATooOldMemberDoesNotLowerTheCommandSet(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader, follower := c.leader(), c.followers()[0]
		req := &peerpb.RenewRequest{Node: follower.id, Server: string(follower.quorum.self), CommandSet: oldestCommandSet - 1}
		if _, err := leader.duties.handleRenewal(t.Context(), req); !errors.Is(err, peernet.ErrTooOld) || leader.duties.commandSet() != fsm.CommandSet {
			t.Errorf("got %v and command set %d, want ErrTooOld and %d", err, leader.duties.commandSet(), fsm.CommandSet)
		}
	})
}

func TestTooOldNodeCannotJoin(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		leader := c.leader()
		req := &peerpb.JoinRequest{Node: "n4", Instance: "0123456789abcdef", Address: "n4:4162"}
		c.startEarlierRelease(&peerpb.StatusResponse{Node: req.Node, Instance: req.Instance, Version: tooOldVersion, Empty: true})
		err := leader.membership.acceptJoin(t.Context(), req)
		if !errors.Is(err, ErrRejected) || !errors.Is(err, peernet.ErrTooOld) || len(leader.quorum.servers()) != 3 {
			t.Errorf("got %v and the servers %v, want a refusal and three servers", err, leader.quorum.servers())
		}
	})
}

func TestEmptyNodeNeitherFormsNorJoinsAClusterWithATooOldMember(t *testing.T) {
	t.Parallel()
	for name, status := range map[string]*peerpb.StatusResponse{
		"form": {Empty: true},
		"join": {Cluster: "c1", LeaderAddress: "n2:4162"},
	} {
		c := newTestCluster(t, 2)
		c.inBubble(func() {
			n := c.start("n1")
			status.Node, status.Instance, status.Version, status.Initial = "n2", "i", tooOldVersion, n.membership.initialKey()
			c.startEarlierRelease(status)
			time.Sleep(time.Second)
			if waits := n.ClusterStatus(c.t.Context()).Waits; !strings.Contains(waits, upgradePath) || n.ClusterID() != "" {
				t.Errorf("%s: the node has the cluster ID %q and waits for %q, want no ID and the upgrade path", name, n.ClusterID(), waits)
			}
		})
	}
}

func TestOpenStorageRefusesATooOldPeerBeforeItMigratesTheLog(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		peer    *peerpb.StatusResponse // nil: it is down
		refused bool
	}{
		"too old":         {&peerpb.StatusResponse{Cluster: "c1", Version: tooOldVersion}, true},
		"recent enough":   {&peerpb.StatusResponse{Cluster: "c1", Version: "1.3.0+raft.0.7.0"}, false},
		"another cluster": {&peerpb.StatusResponse{Cluster: "c2", Version: tooOldVersion}, false},
		"removed":         {&peerpb.StatusResponse{Cluster: "c1", Version: tooOldVersion, Out: "removed"}, false},
		"down":            {nil, false},
	} {
		c, dir := newTestCluster(t, 1), t.TempDir() // only the stored configuration names the peer
		c.inBubble(func() {
			opts := c.options("n1")
			opts.DataPath = dir
			env := Environment{
				Dial:  func(ctx context.Context, addr string) (net.Conn, error) { return c.net.Dial(ctx, "n1", addr) },
				Fatal: func(err error) { t.Error(err) }, Metrics: NewMetrics(),
			}
			s, err := storage.Open(storage.LogStoreBoltDB, dir, "n1", env.Fatal, env.Metrics.Fsync, hclog.NewNullLogger())
			if err != nil {
				c.t.Fatal(err)
			}
			servers := raft.EncodeConfiguration(raft.Configuration{Servers: []raft.Server{{ID: "n2/i", Address: "n2:4162"}}})
			err = errors.Join(s.SetClusterID("c1"), s.Log.SetUint64([]byte("CurrentTerm"), 1), s.SaveCommandSets(map[string]uint32{"n2/i": 10}),
				s.Log.StoreLogs([]*raft.Log{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: servers}, {Index: 2, Term: 1, Type: raft.LogNoop}}), s.Close())
			if err != nil {
				c.t.Fatal(err)
			}
			if tt.peer != nil {
				tt.peer.Node, tt.peer.Instance = "n2", "i"
				c.startEarlierRelease(tt.peer)
			}

			if s, err = OpenStorage(opts, env, hclog.NewNullLogger()); err == nil {
				err = s.Close()
			}
			if errors.Is(err, peernet.ErrTooOld) != tt.refused || (err != nil) != tt.refused || storage.UsesBoltDB(dir) != tt.refused {
				t.Errorf("%s: got %v, and the log is in raft-boltdb: %t; want a refusal and no migration: %t", name, err, storage.UsesBoltDB(dir), tt.refused)
			}
		})
	}
}

func TestStartAsksThePeersOfUnknownVersion(t *testing.T) {
	servers := []raft.Server{{ID: "n1/a", Address: "self"}, {ID: "n2/a", Address: "recent"}, {ID: "n3/a", Address: "old"}, {ID: "n4/a", Address: "unknown"}}
	initial := &Options{NodeID: "n1", InitialCluster: []string{"n1=n1:4162,n2=n2:4162"}}
	for _, tt := range []struct {
		opts    *Options
		servers []raft.Server
		want    []string
	}{
		{initial, servers, []string{"old", "unknown"}},
		{initial, nil, []string{"n2:4162"}},
		{&Options{Join: "b:4162,a:4162"}, nil, []string{"a:4162", "b:4162"}},
		{&Options{Join: joinWait}, nil, nil},
	} {
		got := addressesToCheck(tt.opts, tt.servers, "n1/a", map[string]uint32{"n2/a": oldestCommandSet, "n3/a": oldestCommandSet - 1})
		if !slices.Equal(got, tt.want) {
			t.Errorf("with %+v and %v: asks %v, want %v", tt.opts, tt.servers, got, tt.want)
		}
	}
}
