package faults

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// authFlag starts an auth server and returns the flag that uses it. The secret "writer" may publish
// to topic t, "other" to another topic, and "reader" may only subscribe.
func authFlag(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		grant := map[string][2]string{"writer": {"^t$", "publish"}, "other": {"^other$", "publish"}, "reader": {".*", "subscribe"}}[r.FormValue("secret")]
		fmt.Fprintf(w, `{"ttl":3600,"authorizations":[{"topic":%q,"channels":[".*"],"permissions":[%q]}]}`, grant[0], grant[1])
	}))
	t.Cleanup(server.Close)
	return "--auth-http-address=" + server.Listener.Addr().String()
}

// respond returns the nsqd's response to a command, after AUTH unless the secret is empty.
func (s *site) respond(b *broker, secret, command string) string {
	s.t.Helper()
	c, err := harness.DialV2(b.TCP)
	s.must(err)
	defer c.Close()
	commands := []string{command}
	if secret != "" {
		commands = []string{harness.WithBody("AUTH", secret), command}
	}
	var f harness.Frame
	for _, command := range commands {
		_, err := io.WriteString(c, command)
		s.must(err)
		f, err = c.Next(settleTimeout)
		s.must(err)
	}
	return string(f.Data)
}

// A replica refuses a request by its size or its sender before the body arrives.
func TestReplicationAuthorizesBeforeBuffering(t *testing.T) {
	s := newSite(t)
	b := s.add(authFlag(t))
	const large = 80 << 20
	for _, c := range []struct{ secret, command, want string }{
		{"", harness.WithSize("REPLICATE", large, ""), "E_AUTH_FIRST"},
		{"", harness.WithSize("KEEP A", large, ""), "E_AUTH_FIRST"},
		{"reader", harness.WithSize("REPLICATE", 100, ""), "E_UNAUTHORIZED"},
		{"reader", harness.WithSize("KEEP A", 100, ""), "E_UNAUTHORIZED"},
		{"reader", "TAKE A\n", "E_UNAUTHORIZED"},
		{"reader", "TAKEN A\n", "E_UNAUTHORIZED"},
		{"reader", "LOAD\n", "E_UNAUTHORIZED"},
		{"writer", harness.WithSize("REPLICATE", 1<<20, ""), "E_BAD_BODY"},      // too large for a handshake
		{"writer", harness.WithSize("KEEP A", large, ""), "E_REPLICATE_FAILED"}, // only version 0.4.0 and earlier send it
		{"writer", "LOAD\n", "0"},
	} {
		if got := s.respond(b, c.secret, c.command); !strings.HasPrefix(got, c.want) {
			t.Errorf("with secret %q, the response to %q is %q, want %s", c.secret, c.command, got, c.want)
		}
	}
}

// TestReplicationKeepsTheCopyFromAnEmptyNSQDWithTheSameID checks that an empty nsqd with the ID of
// a stopped primary cannot erase that primary's copy.
func TestReplicationKeepsTheCopyFromAnEmptyNSQDWithTheSameID(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		secret string
		files  []string // of the primary
	}{
		"a secret that may only subscribe": {"reader", []string{"copies.id", "copies.key"}},
		"a secret for another topic":       {"other", []string{"copies.id", "copies.key"}},
		"the primary's secret":             {"writer", []string{"copies.id"}},
		"the primary's secret and key":     {"writer", []string{"copies.id", "copies.key"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, noFailover, "--copies-auth-secret=writer")
			auth := authFlag(t)
			a, b := s.pair("--copies=1", auth, trustFlag)
			s.publish(a, 100)
			a.Kill()
			sameID := s.prepare("--copies-auth-secret=" + c.secret)
			for _, file := range c.files {
				content, err := os.ReadFile(filepath.Join(a.data, file))
				s.must(err)
				s.must(os.WriteFile(filepath.Join(sameID.data, file), content, 0o600))
			}
			sameID.start()
			s.awaitCopies(sameID, "the nsqd has contacted the replica", func(now copiesStatus) bool {
				return now.Own.Complete || (c.secret != "writer" && strings.Contains(now.Own.Problem, "E_UNAUTHORIZED"))
			})
			if c.secret != "writer" {
				s.awaitHeld(b, a, 200)
				sameID.Kill()
				s.takeOver(a, b)
			}
			s.awaitBacklog(200)
			b.MustStop()
			b.Args = slices.DeleteFunc(b.Args, func(arg string) bool { return arg == auth }) // the consumers have no secret
			b.start()
			s.wantExactlyOnce()
		})
	}
}

// issue returns the flags of an nsqd with a new certificate from the CA in dir.
func issue(t *testing.T, dir, name string) []string {
	t.Helper()
	mustNSQCtl(t, "tls", "issue", name, "127.0.0.1", "--dir="+dir)
	return []string{
		"--tls-cert=" + filepath.Join(dir, name+".pem"), "--tls-key=" + filepath.Join(dir, name+".key"),
		"--tls-root-ca-file=" + filepath.Join(dir, "ca.pem"), "--https-address=" + harness.FreeAddr(t),
	}
}

func mustNSQCtl(t *testing.T, args ...string) {
	t.Helper()
	if out, code := harness.RunToExit(t, harness.NSQRaftBin("nsqctl"), args...); code != 0 {
		t.Fatalf("nsqctl %s exits with %d:\n%s", strings.Join(args, " "), code, out)
	}
}

// A primary that requires TLS sends nothing to an nsqd without a certificate.
func TestReplicationDoesNotDowngradeTLS(t *testing.T) {
	s, dir := newSite(t, harness.ReplicaOptional), t.TempDir()
	mustNSQCtl(t, "tls", "init", "--dir="+dir)
	plain := s.add("--copies=1")
	a := s.add(append(issue(t, dir, "a"), "--tls-required=tcp-https")...)
	a.Publish("t", "secret")
	s.awaitCopies(a, "the primary refuses the nsqd", func(c copiesStatus) bool { return strings.Contains(c.Own.Problem, "offers no TLS") })
	s.awaitReplica(a, s.add(append(issue(t, dir, "b"), "--copies=1")...))
	if files := plain.files("replicas/*"); len(files) > 0 {
		t.Errorf("the nsqd without TLS has %v", files)
	}
}

// After a reload, a primary leaves a replica whose certificate is revoked.
func TestReplicationDropsARevokedReplica(t *testing.T) {
	s, dir := newSite(t, harness.ReplicaOptional), t.TempDir()
	mustNSQCtl(t, "tls", "init", "--dir="+dir)
	b := s.add(append(issue(t, dir, "b"), "--copies=1")...)
	a := s.add(issue(t, dir, "a")...)
	a.createQueues()
	s.awaitReplica(a, b)
	s.publish(a, 100)
	c := s.add(append(issue(t, dir, "c"), "--copies=1")...)
	mustNSQCtl(t, "tls", "revoke", filepath.Join(dir, "b.pem"), "--dir="+dir)
	a.MustSignal(syscall.SIGHUP)
	s.awaitReplica(a, c)
	s.publish(a, 100)
	s.awaitHeld(b, a, 200)
	b.lose()
	a.lose()
	s.wantExactlyOnce()
}

// tokenUsers returns an --auth-file in which anonymous clients are viewers, and each of names is an
// nsqd whose token is its name.
func tokenUsers(names ...string) string {
	file := "anonymous = \"viewer\"\n"
	for _, name := range names {
		file += fmt.Sprintf("[users.%s]\nrole = \"nsqd\"\ntoken_sha256 = \"%x\"\n", name, sha256.Sum256([]byte(name)))
	}
	return file
}

// A replica that may no longer register cannot fail over, so it does not count as a second copy.
func TestReplicationLeavesAReplicaThatMayNotRegister(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	cert, key := harness.Certificate(t)
	users := harness.WriteFile(t, "users.toml", tokenUsers("a", "b", "c"))
	member := harness.NewSingleNode(t, t.TempDir())
	member.Args = member.With("--auth-file="+users, "--raft-tls-cert="+cert, "--raft-tls-key="+key, "--raft-tls-ca="+cert)
	s := newSiteWith(t, &harness.Cluster{T: t, Nodes: []*harness.Node{member}}, nil)
	s.startRegistry()
	b, a := s.add("--copies=1", "--lookupd-token=b"), s.add("--copies-required=2", "--lookupd-token=a")
	a.createQueues()
	s.awaitReplica(a, b)
	s.publish(a, 100)

	s.must(os.WriteFile(users+".new", []byte(tokenUsers("a", "c")), 0o600))
	s.must(os.Rename(users+".new", users))
	member.MustSignal(syscall.SIGHUP)
	s.awaitCopies(a, "the primary leaves the replica", func(c copiesStatus) bool { return !c.Own.Complete && c.Own.KeeperID == "" })
	if refused, err := harness.Request("POST", a.HTTP, "/pub?topic=t", "refused"); err != nil || refused.Status < 500 {
		t.Errorf("a publish returns %d %s, %v", refused.Status, refused.Body, err)
	}
	s.awaitAtRisk(a.HTTP)

	s.awaitReplica(a, s.add("--copies=1", "--lookupd-token=c"))
	s.publish(a, 100)
	s.awaitHeld(b, a, 200) // it has received no further message
	b.lose()
	a.lose()
	s.wantExactlyOnce()
}

// The replica's auth server lets the primary replicate topic t, but not its dead-letter topic.
func TestReplicationOfARefusedTopicFailsAlone(t *testing.T) {
	s := newSite(t, noFailover, "--copies-auth-secret=writer", trustFlag)
	auth := authFlag(t)
	b := s.add("--copies=1", auth)
	a := s.add("--copies-required=2")
	a.createQueues()
	s.awaitReplica(a, b)
	s.wantNSQCtl("policy set t --channel=x --max-attempts=1 --dead-letter-topic=dead --yes", 0, "must allow --copies-auth-secret to publish to dead")
	s.registry.AwaitPolicies(a.NSQD)
	s.publish(a, 1)
	stop := s.failAll(a, "t/x")
	s.awaitCopies(a, "the primary names the refused topic", func(c copiesStatus) bool {
		return !c.Own.Complete && strings.Contains(c.Own.Problem, `"dead"`)
	})
	stop()
	for range 20 {
		s.publish(a, 10)
		time.Sleep(100 * time.Millisecond)
	}
	if refused, err := harness.Request("POST", a.HTTP, "/pub?topic=dead", "refused"); err != nil || refused.Status < 500 {
		t.Errorf("a publish to the refused topic returns %d %s, %v", refused.Status, refused.Body, err)
	}
	s.awaitAtRisk(a.HTTP, `"dead"`)

	// Once the replica accepts the topic, the dead letter has two copies.
	b.MustStop()
	b.Args = slices.DeleteFunc(b.Args, func(arg string) bool { return arg == auth })
	b.start()
	s.awaitReplica(a, b)
	a.AwaitQueue("t/x", "has moved the dead letter", func(q harness.Queue) bool { return q.Policy.DeadLettered.Total == 1 })
	s.publish(a, 1) // acknowledged after the move
	s.takeOver(a, b)
	for body := range harness.Consume(t, b.TCP, "dead", "c", 1, settleTimeout) {
		s.recordFinish("x", s.numberOf(body))
	}
	s.wantExactlyOnce()
}
