package faults

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"nsqraft/interop/internal/harness"
)

// These tests cover an nsqd with access control whose registry lets anyone make changes.

const trustFlag = "--lookupd-trust-unauthenticated"

// tenantFlag starts an auth server and returns the flag that uses it. The secret "a" grants the topics
// that start with "a.", and so on.
func tenantFlag(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"ttl":3600,"authorizations":[{"topic":"^%s[.]","channels":[".*"],"permissions":["publish","subscribe"]}]}`, r.FormValue("secret"))
	}))
	t.Cleanup(server.Close)
	return "--auth-http-address=" + server.Listener.Addr().String()
}

// wantNSQCtl runs nsqctl, and checks its exit code and that its output contains each of texts.
func (s *site) wantNSQCtl(command string, code int, texts ...string) {
	s.t.Helper()
	got, stdout, stderr := harness.NSQCtl(s.t, harness.HTTPAddrs(s.registry.Running()), strings.Fields(command)...)
	if output := stdout + stderr; got != code || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(output, text) }) {
		s.t.Errorf("nsqctl %s exits with %d, want %d and %q:\n%s", command, got, code, texts, output)
	}
}

// awaitIgnored waits until b reports that it has ignored exactly these kinds of settings, for the reason.
func (s *site) awaitIgnored(b *broker, reason string, kinds ...string) {
	s.t.Helper()
	s.await(b.Name+" ignores the registry", func() error {
		var stats struct {
			Untrusted []struct {
				Reason  string
				Ignored []string
			} `json:"untrusted_lookupds"`
		}
		if err := harness.Get(b.HTTP, "/stats?format=json", &stats); err != nil {
			return err
		}
		if u := stats.Untrusted; len(u) != len(s.registry.Nodes) || !strings.Contains(u[0].Reason, reason) || !slices.Equal(u[0].Ignored, kinds) {
			return fmt.Errorf("it reports %+v; its policies: %v", u, harness.HasPolicies([]string{b.HTTP})())
		}
		return nil
	})
}

func (s *site) awaitPaused(b *broker, queue string, paused bool) {
	s.t.Helper()
	b.AwaitQueue(queue, fmt.Sprint("has paused=", paused), func(q harness.Queue) bool { return q.Paused == paused })
}

// change sends a request without credentials to the first member.
func (s *site) change(target, body string) {
	s.t.Helper()
	s.await("the registry accepts "+target, func() error { // a new cluster first exchanges its versions
		a, err := harness.Request("POST", s.registry.Nodes[0].HTTP, target, body)
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("%d %s", a.Status, a.Body)
		}
		return err
	})
}

// usersFile returns an --auth-file in which anonymous clients have the role, and "queue-token" has
// the role nsqd.
func usersFile(anonymous string) string {
	return fmt.Sprintf("anonymous = %q\n[users.queue]\nrole = \"nsqd\"\ntoken_sha256 = \"%x\"\n", anonymous, sha256.Sum256([]byte("queue-token")))
}

// newRolesSite starts members with Raft TLS, each with its own --auth-file in which anonymous clients
// are operators. setAnonymous changes that role on one member, and applies the file: only a restart
// can restore the role operator.
func newRolesSite(t *testing.T, flags ...string) (s *site, setAnonymous func(member int, role string)) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	cert, key := harness.Certificate(t)
	c := harness.NewCluster(t, func(string) string { return t.TempDir() }, "--raft-tls-cert="+cert, "--raft-tls-key="+key, "--raft-tls-ca="+cert)
	var files []string
	for i, n := range c.Nodes {
		files = append(files, harness.WriteFile(t, "users.toml", usersFile("operator")))
		n.Args = n.With("--auth-file=" + files[i])
	}
	s = newSiteWith(t, c, append(flags, "--lookupd-token=queue-token"))
	s.startRegistry()
	return s, func(member int, role string) {
		s.must(os.WriteFile(files[member]+".new", []byte(usersFile(role)), 0o600))
		s.must(os.Rename(files[member]+".new", files[member]))
		if role != "operator" {
			c.Nodes[member].MustSignal(syscall.SIGHUP)
			return
		}
		c.Nodes[member].Restart()
		c.WaitReady(c.Nodes...)
	}
}

func TestUnauthenticatedRegistryCannotMoveATenantsMessages(t *testing.T) {
	s := newSite(t, "--copies=1", tenantFlag(t))
	b := s.add()
	b.CreateQueues("a.orders")
	s.fill(b, "a.orders", 0, 3)
	if got := s.respond(b, "b", "SUB a.orders c\n"); !strings.HasPrefix(got, "E_UNAUTHORIZED") {
		t.Fatalf("tenant b subscribes to a.orders: %s", got)
	}
	s.await("the topic is registered", harness.Listed(harness.HTTPAddrs(s.registry.Nodes), "a.orders", b.HTTP))
	if _, output, _ := harness.NSQCtl(t, harness.HTTPAddrs(s.registry.Nodes), "status"); strings.Contains(output, trustFlag) {
		t.Errorf("status reports a problem before anything was ignored:\n%s", output)
	}

	s.change("/policy/set", `{"topic":"a.orders","max_age":"1s","dead_letter_topic":"b.dead"}`)
	s.awaitIgnored(b, "has no --auth-file", "policies")
	s.must(harness.HasPolicies([]string{b.HTTP})())
	s.wantNSQCtl("policy set a.jobs --max-depth=5 --dry-run", 0, trustFlag)
	s.wantNSQCtl("policy set a.jobs --max-depth=5 --yes", 4, "In effect on 0 of 1", trustFlag)
	s.wantNSQCtl("policy show a.orders", 0, "untrusted", trustFlag)
	s.wantNSQCtl("policy ls", 0, trustFlag)
	s.wantNSQCtl("status", 1, "does not enforce the current policies", trustFlag)
	s.wantNSQCtl("doctor", 1, "ignores the registry's policies and pauses", trustFlag)
	b.AwaitQueue("a.orders", "keeps its messages", hasDepth(3))
	log, err := os.ReadFile(b.Log)
	s.must(err)
	if n := strings.Count(string(log), "ignoring changes of policies"); n != 1 {
		t.Errorf("the log has %d warnings, want 1", n)
	}

	b.MustStop()
	b.set(trustFlag + "=true")
	b.start()
	b.AwaitQueue("b.dead", "receives the expired messages after the opt-in", hasDepth(3))

	b.MustStop()
	s.change("/policy/delete?topic=a.jobs", "")
	b.set(trustFlag + "=false")
	b.start()
	s.awaitIgnored(b, "has no --auth-file", "policies")
	s.fill(b, "a.jobs", 0, 5)
	s.wantQueueFull(b, "a.jobs") // the stored policy
}

func TestUnauthenticatedRegistryCannotPauseAnNSQDWithRoles(t *testing.T) {
	s := newSite(t, "--copies=1", "--auth-file="+harness.WriteFile(t, "users.toml", usersFile("operator")))
	b := s.add()
	b.CreateQueues("t/direct", "t/registry")
	s.await("the channels are registered", harness.Named(harness.HTTPAddrs(s.registry.Nodes), "/channels?topic=t", "direct", "registry"))
	s.wantNSQCtl("channel pause t direct", 0, trustFlag)
	s.awaitPaused(b, "t/direct", true)

	s.change("/channel/unpause?topic=t&channel=direct", "")
	s.change("/channel/pause?topic=t&channel=registry", "")
	s.change("/channel/create?topic=t&channel=last", "") // arrives after the pauses
	s.change("/channel/create?topic=new&channel=c", "")
	s.change("/channel/pause?topic=new&channel=c", "")
	s.change("/topic/pause?topic=new", "")
	b.Publish("new", "message")
	b.AwaitQueue("new/c", "receives the message", hasDepth(1))
	b.AwaitQueue("t/last", "exists", func(q harness.Queue) bool { return q.Name == "last" })
	s.awaitIgnored(b, "has no --auth-file", "pauses")
	for queue, paused := range map[string]bool{"t/direct": true, "t/registry": false, "new/c": false, "new": false} {
		s.awaitPaused(b, queue, paused)
	}
	s.wantNSQCtl("channel describe t registry", 0, trustFlag)
	if _, output, _ := harness.NSQCtl(t, harness.HTTPAddrs(s.registry.Nodes), "status"); !strings.Contains(output, "not every nsqd accepts that pause") {
		t.Errorf("status does not report the ignored pauses:\n%s", output)
	}

	b.MustStop()
	b.set(trustFlag + "=true")
	b.start()
	for _, queue := range []string{"t/registry", "new/c", "new", "t/direct"} {
		s.awaitPaused(b, queue, true)
	}
}

func TestTrustRequiresRolesOnEveryMember(t *testing.T) {
	s, setAnonymous := newRolesSite(t, "--copies=1", tenantFlag(t))
	setAnonymous(1, "viewer")
	setAnonymous(2, "viewer")
	s.change("/policy/set", `{"topic":"t","max_depth":1}`)
	s.change("/channel/create?topic=t&channel=c", "")
	s.change("/channel/pause?topic=t&channel=c", "")
	b := s.add()
	b.CreateQueues("t")
	s.awaitIgnored(b, s.registry.Nodes[0].TCP+" lets anonymous clients change", "pauses", "policies")
	s.must(harness.HasPolicies([]string{b.HTTP})())
	b.AwaitQueue("t/c", "starts unpaused", func(q harness.Queue) bool { return q.Name == "c" && !q.Paused })

	setAnonymous(0, "viewer")
	policy := harness.Policy{Topic: "t", MaxDepth: 1, Overflow: "reject"}
	harness.Eventually(t, harness.PropagationTimeout, "the policy applies before the next heartbeat", harness.HasPolicies([]string{b.HTTP}, policy))
	s.awaitPaused(b, "t/c", true)

	setAnonymous(0, "operator")
	s.awaitIgnored(b, "lets anonymous clients change")
	s.change("/policy/delete?topic=t", "")
	s.change("/channel/unpause?topic=t&channel=c", "")
	s.awaitIgnored(b, "lets anonymous clients change", "pauses", "policies")
	s.must(harness.HasPolicies([]string{b.HTTP}, policy)())
	s.awaitPaused(b, "t/c", true)
}

// TestUnauthenticatedRegistryCannotChooseAReplica matters because anyone can register an nsqd with
// such a registry, and a replica receives every message.
func TestUnauthenticatedRegistryCannotChooseAReplica(t *testing.T) {
	s := newSite(t, noFailover, "--copies-required=2")
	stranger := s.add("--copies=1", "--copies-required=1")
	primary := s.add(tenantFlag(t))
	primary.createQueues()
	now := func() (status copiesStatus) {
		s.must(harness.Get(primary.HTTP, "/copies", &status))
		return status
	}
	s.awaitCopies(primary, "the primary has selected or rejected a replica", func(now copiesStatus) bool {
		return now.Own.Complete || strings.Contains(now.Own.Problem, trustFlag)
	})
	if now().Own.Complete {
		t.Fatal("the primary replicates to an nsqd that registered without credentials")
	}
	s.wantNSQCtl("status", 1, "does not use the registry for message replication", trustFlag)

	primary.MustStop()
	primary.set(trustFlag + "=true")
	primary.start()
	s.awaitReplica(primary, stranger)
	s.fill(primary, "t", 0, 5)

	primary.MustStop()
	primary.set(trustFlag + "=false")
	primary.start()
	s.await("the primary keeps its replica", func() error {
		a, err := harness.Request("POST", primary.HTTP, "/pub?topic=t", "replicated")
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("%d %s; %+v", a.Status, a.Body, now().Own)
		}
		return err
	})
}

func TestSecuredRegistryChoosesReplicasAndFailsOver(t *testing.T) {
	s, setAnonymous := newRolesSite(t, authFlag(t), "--copies-auth-secret=writer")
	for i := range s.registry.Nodes {
		setAnonymous(i, "viewer")
	}
	primary, replica := s.pair("--copies=1")
	s.fill(primary, "t", 0, 5)
	primary.lose()
	replica.AwaitQueue("t/x", "receives the primary's messages", hasDepth(5))
}
