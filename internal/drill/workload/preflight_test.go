package workload

import (
	"crypto/tls"
	"fmt"
	"net/http"
	"strings"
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

// tlsCluster starts a member and an nsqd with --tls-required=required. It returns them with
// credentials that trust the nsqd.
func tlsCluster(t *testing.T, required string) (*faultFreeEnv, *nsqdtest.NSQD, credentials.Credentials) {
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("nsqd")
	lookup := lookupdtest.Start(t)
	queue := nsqdtest.StartWith(t, func(o *nsqd.Options) {
		o.TLSCert, o.TLSKey, o.HTTPSAddress = ca.File("nsqd.pem"), ca.File("nsqd.key"), "127.0.0.1:0"
		o.LookupdTCPAddresses = []string{lookup.TCP}
		if err := o.TLSRequired.UnmarshalText([]byte(required)); err != nil {
			t.Fatal(err)
		}
	})
	trust, err := tlsconfig.Authorities(ca.File("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	c := &faultFreeEnv{nodes: []env.Node{{Name: "n1", TCP: lookup.TCP, HTTP: lookup.HTTP}}}
	return c, queue, credentials.Credentials{TLS: &tls.Config{RootCAs: trust.Pool}}
}

// locate sets c's nsqd as --nsqd-http-address=addr does.
func locate(t *testing.T, c *faultFreeEnv, addr string, creds credentials.Credentials) {
	t.Helper()
	e, err := env.OpenHooks(t.Context(), env.HooksOptions{
		Dir: t.TempDir(), Lookupds: []string{c.nodes[0].HTTP}, NSQDs: []string{addr}, Shown: creds, MinTimeout: nsqtest.Timeout,
	})
	if err != nil {
		t.Fatal(err)
	}
	c.nsqds = e.NSQDs()
	if err := e.Close(); err != nil {
		t.Fatal(err)
	}
}

func checkNoTopics(t *testing.T, c *faultFreeEnv) {
	t.Helper()
	a := newAPI(c.Nodes()[0])
	defer a.close()
	if r, err := a.do(t.Context(), http.MethodGet, "/topics", ""); err != nil {
		t.Error(err)
	} else if strings.Contains(string(r.Body), Prefix) {
		t.Errorf("the preflight check left a topic: %s", r.Body)
	}
}

func TestMessagesFlowThroughAnNSQDThatRequiresTLS(t *testing.T) {
	t.Parallel()
	c, queue, creds := tlsCluster(t, "true")
	locate(t, c, queue.HTTP, creds)
	byHTTP := c.nsqds[0]
	if !byHTTP.Secure() || byHTTP.TCP != queue.TCP {
		t.Fatalf("the addresses are %s and %s, want HTTPS and %s", byHTTP.HTTP, byHTTP.TCP, queue.TCP)
	}
	locate(t, c, byHTTP.HTTP, creds)
	if c.nsqds[0].TCP != queue.TCP {
		t.Fatalf("with the HTTPS address, the TCP address is %s, want %s", c.nsqds[0].TCP, queue.TCP)
	}
	if err := Preflight(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	checkNoTopics(t, c)

	l, opts := newMemoryRecorder(), noClients
	opts.Messages = 100
	w := newWorkload(c, l, opts)
	end := run(t, w)
	l.await(t, 1, ofKind(history.Finish))
	if err := w.LastReads(t.Context()); err != nil {
		t.Error(err)
	}
	end()
	checkMessages(t, l)
	if err := w.Remove(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestPreflightNamesTheFixForMissingTLSFlags(t *testing.T) {
	for required, step := range map[string]string{"true": "read the statistics", "tcp-https": "publish at"} {
		t.Run(required, func(t *testing.T) {
			c, queue, _ := tlsCluster(t, required)
			locate(t, c, queue.HTTP, credentials.Credentials{})
			err := Preflight(t.Context(), c)
			if err == nil || !strings.Contains(err.Error(), step) || !strings.Contains(err.Error(), "--tls-root-ca-file") {
				t.Errorf("got %v, want %q and the fix", err, step)
			}
			checkNoTopics(t, c)
		})
	}
}

func TestBacklogReportsQueuedMessagesAndUnreadableNSQDs(t *testing.T) {
	c := clusterOf(t, 1, 1)
	c.nsqds = append(c.nsqds, env.Node{Name: "nsqd2", HTTP: "https://" + c.nsqds[0].HTTP}) // the port does not use TLS
	w := newWorkload(c, newMemoryRecorder(), Options{})
	defer w.closeIdle()
	topic := w.names.messages()
	for _, path := range []string{"/topic/create?", "/channel/create?channel=c&", "/pub?"} {
		if err := postOK(t.Context(), w.nsqds[0], path+"topic="+topic, "x"); err != nil {
			t.Fatal(err)
		}
	}
	want := history.Backlog{Node: "nsqd1", Topic: topic, Channel: "c", Messages: 1}
	eventually(t, func() error {
		if got := w.Backlog(t.Context()); len(got) != 2 || got[0] != want || got[1].Error == "" {
			return fmt.Errorf("the backlog is %+v", got)
		}
		return nil
	})
}
