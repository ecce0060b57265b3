package lookupd

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/server/access"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
)

var securityPoll = nsqtest.Poll{Timeout: 30 * time.Second, Interval: 100 * time.Millisecond}

func TestIdentifyRequiresTheNSQDRole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSecured(t, func(o *Options) { o.AuthFile = accesstest.UsersFile(t) })
		for role := access.Public; role <= access.Member; role++ {
			got, err := s.register(nil, role.String())
			if err != nil || strings.HasPrefix(got, "E_UNAUTHORIZED") != (role < access.NSQD) {
				t.Errorf("IDENTIFY with %s: %q, %v; want E_UNAUTHORIZED: %v", role, got, err, role < access.NSQD)
			}
		}
	})
}

// A raftCluster is a set of members whose clients and peers share one CA.
type raftCluster struct {
	t     *testing.T
	net   *loopback
	ca    *nsqtest.Authority
	users string // path of the --auth-file
	first string // Raft address of n1
}

func newRaftCluster(t *testing.T, members ...string) *raftCluster {
	c := &raftCluster{t: t, net: newLoopback(), ca: nsqtest.NewAuthority(t), users: filepath.Join(t.TempDir(), "users.toml")}
	c.first = c.net.freeAddress()
	for _, name := range []string{"n1", "n2", "guest"} {
		c.ca.Leaf(name)
	}
	c.list(members...)
	return c
}

// list writes an --auth-file in which the named certificates are members, and guest is a viewer.
func (c *raftCluster) list(members ...string) {
	text := "anonymous = \"viewer\"\n[users.guest]\nrole = \"viewer\"\ncertificate = \"guest\"\n"
	for _, name := range members {
		text += fmt.Sprintf("[users.%s]\nrole = \"member\"\ncertificate = %[1]q\n", name)
	}
	if err := os.WriteFile(c.users, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// start starts the member with the certificate of that name. n1 forms the cluster, and the others
// join it without an --auth-file.
func (c *raftCluster) start(name string, change func(*Options)) *secured {
	o := DefaultOptions()
	o.TCPAddress, o.HTTPAddress, o.BroadcastAddress = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1"
	o.NodeID, o.DataPath, o.RaftAddress, o.Join = name, c.t.TempDir(), c.net.freeAddress(), c.first
	o.TLSCert, o.TLSKey, o.TLSCA = c.ca.File(name+".pem"), c.ca.File(name+".key"), c.ca.File("ca.pem")
	o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA = o.TLSCert, o.TLSKey, o.TLSCA
	if name == "n1" {
		o.RaftAddress, o.Join, o.InitialCluster, o.AuthFile = c.first, "", []string{"n1=" + c.first}, c.users
	}
	if change != nil {
		change(o)
	}
	s := &secured{t: c.t, net: c.net, ca: c.ca, log: new(nsqtest.Output)}
	s.srv = c.net.open(c.t, o, s.log)
	return s
}

func (s *secured) await(path, want string) {
	s.t.Helper()
	securityPoll.NoError(s.t, func() error {
		if _, body, err := s.request(http.MethodGet+" "+path, "", "", true); !strings.Contains(body, want) {
			return fmt.Errorf("%s: %s, %v; want %s", path, body, err, want)
		}
		return nil
	})
}

func TestOnlyMembersUseTheRaftPort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRaftCluster(t)
		n1 := c.start("n1", nil)

		// A file from before the role existed keeps the cluster running, with a warning.
		n1.log.Await(t, "any client certificate can join the Raft cluster")
		n1.await("/access", `"tls":"required","authentication":"ca"`)
		c.start("n2", nil)
		n1.await("/cluster", `"voters":2`)

		c.list("n2")
		if err := n1.srv.Reload(); err == nil || !strings.Contains(err.Error(), "not this member's --raft-tls-cert") {
			t.Errorf("a file that omits the member itself: %v; want an error that names --raft-tls-cert", err)
		}
		c.list("n1", "n2") // takes effect without Reload
		n1.await("/access", `"tls":"required","authentication":"roles"`)
		c.start("guest", nil).log.Await(t, "rejected this member's certificate")
		n1.log.Await(t, `\[WARN\].*refused a connection to the raft port.*role member is required, but guest has role viewer`)
		if _, body, _ := n1.request("GET /cluster", "", "", true); strings.Contains(body, "guest") || !strings.Contains(body, `"voters":2`) {
			t.Errorf("/cluster returned %s, want two voters and no guest", body)
		}

		c.ca.Revoke("n2")
		if err := n1.srv.Reload(); err != nil {
			t.Fatal(err)
		}
		n1.log.Await(t, `\[WARN\].*closing a connection on the raft port.*the certificate of n2 was revoked`)
		n1.await("/cluster", `"role":"unreachable"`)
	})
}

func TestReloadDoesNotAddTheClientsCAToTheRaftPort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, members := newRaftCluster(t), nsqtest.NewAuthority(t)
		members.Leaf("n1")
		n1 := c.start("n1", func(o *Options) {
			o.TLSCert, o.TLSKey, o.TLSCA = members.File("n1.pem"), members.File("n1.key"), members.File("ca.pem")
		})
		n1.await("/access", `"authentication":"separate-ca"`)
		if err := os.Rename(copyOf(t, c.ca.File("ca.pem")), members.File("ca.pem")); err != nil {
			t.Fatal(err)
		}
		n1.await("/cluster", `"reason":"unsafe"`)
		n1.await("/access", `"authentication":"separate-ca"`)
		c.list("n1") // the role now protects the port
		securityPoll.NoError(t, n1.srv.Reload)
	})
}

func TestRaftTLSCanBeEnabledOneMemberAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRaftCluster(t)
		n1 := c.start("n1", func(o *Options) { o.RaftAllowPlaintext = true })
		n2 := c.start("n2", func(o *Options) { o.TLSCert, o.TLSKey, o.TLSCA = "", "", "" })
		for _, s := range []*secured{n1, n2} {
			s.await("/cluster", `"voters":2`)
			s.await("/cluster", `"members_open":true`)
		}
		n1.await("/access", `"tls":"optional","authentication":"none"`)
	})
}

func TestRevocationAfterARenewalDisconnectsTheMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRaftCluster(t)
		n1 := c.start("n1", nil)
		n2 := c.start("n2", func(o *Options) { o.TLSCA = copyOf(t, o.TLSCA) }) // never learns of the revocation
		n1.await("/cluster", `"voters":2`)
		c.ca.Leaf("n2")
		if err := n2.srv.Reload(); err != nil {
			t.Fatal(err)
		}
		n2.log.Await(t, "reconnecting on the raft port with the new certificate")
		n2.await("/topics?consistent=true", `"topics"`)
		c.ca.Revoke("n2")
		n1.await("/cluster", `"role":"unreachable"`)
	})
}

func TestRemovingACAClosesItsConnections(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newRaftCluster(t)
		trusted := copyOf(t, c.ca.File("ca.pem"))
		n1 := c.start("n1", func(o *Options) { o.TLSCA, o.ClientTLSCA = trusted, trusted })
		c.start("n2", nil)
		n1.await("/cluster", `"voters":2`)
		config := n1.config("guest")
		config.ServerName = "n1"
		client, err := c.net.dialTLS(n1.srv.TCPAddr(), config)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		client.SetDeadline(time.Now().Add(30 * time.Second))
		fmt.Fprint(client, "  V1PING\n")
		if _, err := client.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(nsqtest.NewAuthority(t).File("ca.pem"), trusted); err != nil {
			t.Fatal(err)
		}
		n1.log.Await(t, `closing a connection on the raft port.*the CA of the certificate of n2 is no longer trusted`)
		n1.log.Await(t, `the CA of the certificate of guest is no longer trusted`)
		if _, err := io.ReadAll(client); os.IsTimeout(err) {
			t.Error("the client's connection is open, want it closed")
		}
	})
}

// copyOf returns the path of a new copy of a file.
func copyOf(t *testing.T, name string) string {
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	copied := filepath.Join(t.TempDir(), filepath.Base(name))
	if err := os.WriteFile(copied, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return copied
}
