package queue

import (
	"crypto/x509"
	"fmt"
	"math"
	"net"
	"net/http"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestPrimaryChoosesTheBestPlacedReplica(t *testing.T) {
	type candidate struct {
		zone, domain string
		messages     int
		unreachable  bool
		copies       int
	}
	// The last candidate is the best one. The primary is in zone a and domain a1.
	simulateEach(t, map[string][]candidate{
		"the least loaded":              {{messages: 200}, {messages: 300}, {messages: 100}},
		"the reachable one":             {{unreachable: true}, {unreachable: true}, {messages: 900}},
		"a replicating one before load": {{}, {messages: 900, copies: 2}},
		"another domain before load":    {{zone: "a", domain: "a1"}, {zone: "a", domain: "a2", messages: 900}},
		"another zone before load":      {{zone: "a", domain: "a1"}, {zone: "a", domain: "a2"}, {zone: "b", domain: "b1", messages: 900}},
	}, func(t *testing.T, candidates []candidate) {
		r := newReplicationRig(t)
		for i, c := range candidates {
			r.replica = r.start(func(o *options.Options) {
				o.Copies, o.CopiesRequired = max(1, c.copies), 1
				o.TopologyZone, o.FailureDomain = c.zone, c.domain
				if c.unreachable {
					address, err := net.ResolveTCPAddr("tcp", r.machine.newAddress())
					r.must(err)
					o.BroadcastTCPPort = address.Port
				}
			})
			topic, _ := r.queue(r.replica, fmt.Sprint("t", i), "c")
			r.publish(topic, 0, c.messages, 0)
		}
		r.primary = r.start(withReplica, func(o *options.Options) { o.TopologyZone, o.FailureDomain = "a", "a1" })
		r.awaitSync()
	})
}

// The previous replica needs only the difference, so it is preferred to a less loaded nsqd.
func TestPrimaryReturnsToItsReplica(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicatedPair(t)
		topic, _ := r.queue(r.primary, "t", "c")
		r.publish(topic, 0, 10, 0)
		const oneCopy, withoutReplication = 100_000, 1 << 29
		r.replica.dial("LOAD\n").Want(fmt.Sprint(withoutReplication + oneCopy + 10))
		r.replica.dial("LOAD 9000000000000000000\n").Want(fmt.Sprint(math.MaxInt))
		r.start()
		r.must(r.primary.Close())
		r.primary = r.start(withReplica, inDir(r.primary.opts.DataPath))
		r.awaitSync()
	})
}

func TestSameDomainIsLoggedOnce(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newReplicationRig(t)
		in := func(domain string) func(*options.Options) {
			return func(o *options.Options) { o.FailureDomain = domain }
		}
		r.primary = r.start(withReplica, in("near"))
		topic, _ := r.queue(r.primary, "t", "c")
		for _, step := range []struct {
			domain   string
			warnings int // so far
		}{{"near", 1}, {"near", 1}, {"far", 1}, {"near", 2}} {
			previous := r.replica
			r.replica = r.start(in(step.domain))
			if previous != nil {
				previous.Node().Replica.Drain(false) // the primary then does not wait for its return
				r.publish(topic, 0, 1, 0)
				r.awaitSync()
				r.must(previous.Close())
			}
			r.awaitSync()
			if got := strings.Count(r.log.String(), "all candidate replicas are on this host"); got != step.warnings {
				t.Fatalf("%d warnings were logged, want %d", got, step.warnings)
			}
		}
	})
}

// withAuthServer makes an nsqd of a replicationRig query answerAsAuthServer.
func withAuthServer(o *options.Options) {
	o.AuthHTTPAddresses, o.LookupdTrust = []string{"auth:80"}, true
}

// answerAsAuthServer lets the secret "all" publish to every topic, and "orders" to that topic. "reader" may only
// subscribe.
func answerAsAuthServer(r *http.Request) (*http.Response, error) {
	grant, known := map[string][2]string{"all": {".*", "publish"}, "orders": {"^orders$", "publish"}, "reader": {".*", "subscribe"}}[r.URL.Query().Get("secret")]
	if !known {
		return testkit.Respond(http.StatusForbidden, "unknown secret")
	}
	return testkit.Respond(http.StatusOK, testkit.Grants(3600, fmt.Sprintf(`{"topic":%q,"channels":[".*"],"permissions":[%q]}`, grant[0], grant[1])))
}

// Replication works over TLS and with an auth server. The primary explains each misconfiguration.
func TestReplicationSecurityOptions(t *testing.T) {
	ca, other := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	for _, a := range []*nsqtest.Authority{ca, other} {
		a.Leaf("primary")
		a.Leaf("replica")
	}
	ca.Leaf("elsewhere", func(c *x509.Certificate) { c.IPAddresses = nil })
	type changes = []func(*options.Options)
	cert := func(a *nsqtest.Authority, name string) func(*options.Options) {
		return func(o *options.Options) { o.TLSCert, o.TLSKey = a.File(name+".pem"), a.File(name+".key") }
	}
	trust := func(a *nsqtest.Authority) func(*options.Options) {
		return func(o *options.Options) { o.TLSRootCAFile = a.File("ca.pem") }
	}
	secret := func(text string) func(*options.Options) {
		return func(o *options.Options) { o.CopiesAuthSecret = text }
	}
	required := func(o *options.Options) { o.TLSRequired = options.TLSRequiredForTCP }
	verify := func(o *options.Options) { o.TLSClientAuthPolicy, o.TLSRootCAFile = "require-verify", ca.File("ca.pem") }
	secure, mutual := changes{cert(ca, "replica"), required}, changes{cert(ca, "replica"), required, verify}
	type setup struct {
		replica, primary changes
		problem          string // empty if replication works
	}
	simulateEach(t, map[string]setup{
		"TLS":                              {secure, changes{trust(ca)}, ""},
		"a primary without TLS":            {secure, nil, "TLS required"},
		"a replica without TLS":            {nil, changes{cert(ca, "primary"), required}, "offers no TLS"},
		"an untrusted replica":             {secure, changes{trust(other)}, "certificate signed by unknown authority"},
		"a certificate for another host":   {changes{cert(ca, "elsewhere"), required}, changes{trust(ca)}, "cannot validate certificate for 127.0.0.1"},
		"mutual TLS":                       {mutual, changes{trust(ca), cert(ca, "primary")}, ""},
		"a primary without a certificate":  {mutual, changes{trust(ca)}, "certificate required"},
		"an untrusted primary":             {mutual, changes{trust(ca), cert(other, "primary")}, "certificate"},
		"a secret":                         {changes{withAuthServer}, changes{secret("all")}, ""},
		"a secret over TLS":                {append(changes{withAuthServer}, secure...), changes{trust(ca), secret("all")}, ""},
		"a secret without TLS":             {changes{withAuthServer}, changes{trust(ca), secret("all")}, "--copies-auth-secret is not sent"},
		"no secret":                        {changes{withAuthServer}, nil, "set --copies-auth-secret on this nsqd"},
		"a wrong secret":                   {changes{withAuthServer}, changes{secret("x")}, "AUTH failed"},
		"a secret for another topic":       {changes{withAuthServer}, changes{secret("orders")}, `AUTH failed for REPLICATE on "payments"`},
		"a secret that may only subscribe": {changes{withAuthServer}, changes{secret("reader")}, "may not publish"},
	}, func(t *testing.T, c setup) {
		r := newReplicationRig(t)
		r.replica = r.start(c.replica...)
		r.primary = r.start(append(changes{withReplica}, c.primary...)...)
		topic, _ := r.queue(r.primary, "payments", "c")
		r.publish(topic, 0, 10, 0)
		if c.problem == "" {
			r.awaitSync()
			r.failOver(10)
			return
		}
		r.awaitProblem(c.problem)
		if n := r.held().Messages; n > 0 {
			t.Errorf("the replica has %d messages, want 0", n)
		}
	})
}
