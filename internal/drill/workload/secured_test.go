package workload

import (
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"testing"

	"nsqraft/internal/admin/credentials"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

// The workload also runs against daemons that require TLS and credentials.
func TestSecuredCluster(t *testing.T) {
	t.Parallel()
	ca := nsqtest.NewAuthority(t)
	lookup := lookupdtest.StartClosed(t, ca, fmt.Sprintf(`
[users.drill]
role = "operator"
token_sha256 = "%x"
[users.nsqd]
role = "nsqd"
certificate = "nsqd"
`, sha256.Sum256([]byte("TOKEN"))))
	ca.Leaf("nsqd")
	queue := nsqdtest.StartWith(t, func(o *nsqd.Options) {
		o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("nsqd.pem"), ca.File("nsqd.key"), ca.File("ca.pem")
		o.LookupdTCPAddresses, o.LookupdTLS = []string{lookup.TCP}, true
		if err := o.TLSRequired.UnmarshalText([]byte("tcp-https")); err != nil {
			t.Fatal(err)
		}
	})
	trust, err := tlsconfig.Authorities(ca.File("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	creds := credentials.Credentials{TLS: &tls.Config{RootCAs: trust.Pool}, LookupdToken: "TOKEN"}
	c := &faultFreeEnv{
		nodes: []env.Node{{Name: "n1", TCP: lookup.TCP, HTTP: "https://" + lookup.HTTP, Shown: creds}},
		nsqds: []env.Node{{Name: "nsqd1", TCP: queue.TCP, HTTP: queue.HTTP, Shown: credentials.Credentials{TLS: creds.TLS}}},
	}
	l := newMemoryRecorder()
	end := run(t, newWorkload(c, l, Options{TimeScale: 30, Sessions: 4}))
	for _, kind := range []history.Kind{history.Register, history.CreateTopic, history.Lookup, history.Publish, history.Finish} {
		l.awaitNamed(t, string(kind), 1, func(op history.Op) bool { return op.Kind == kind && op.Outcome == history.Done })
	}
	l.awaitNamed(t, "messages of go-nsq", 1, func(op history.Op) bool { return op.Kind == history.Receive && op.Channel == gonsqChannel })
	end()
}
