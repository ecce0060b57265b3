package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

// A daemon that rejects a certificate is running, so the hint must not suggest starting it.
func TestRejectedCertificateIsExplained(t *testing.T) {
	t.Parallel()
	const hint = "\nhint: the nsqlookupd is running but rejected the client certificate from --tls-cert or NSQ_TLS_CERT; its log has the reason\n"
	for _, tt := range []struct{ name, alert string }{
		{"good", ""},
		{"revoked", "bad certificate"},
		{"expired", "expired certificate"},
		{"foreign", "unknown certificate authority"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				ca := nsqtest.NewAuthority(t)
				ca.Leaf("good")
				ca.Leaf("revoked")
				ca.Revoke("revoked")
				ca.Leaf("expired", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) })
				signer := ca
				if tt.name == "foreign" {
					signer = nsqtest.NewAuthority(t)
					signer.Leaf("foreign")
				}
				lookupd := lookupdtest.StartClosed(t, ca, `anonymous = "viewer"`)
				nsqctl := func(command ...string) (code int, messages string) {
					var stdout, stderr bytes.Buffer
					code = runInTest(t.Context(), t, append(command, "--lookupd-http-address=https://"+lookupd.HTTP, "--tls-root-ca-file="+ca.File("ca.pem"),
						"--tls-cert="+signer.File(tt.name+".pem"), "--tls-key="+signer.File(tt.name+".key")), strings.NewReader(""), &stdout, &stderr, noEnvironment)
					return code, stderr.String()
				}
				code, messages := nsqctl("cluster", "status")
				if tt.alert == "" {
					if code != exitOK || messages != "" {
						t.Errorf("code %d, stderr %q; want 0 and no message", code, messages)
					}
					return
				}
				if code != exitUnreachable || !strings.Contains(messages, errDenied.Error()) || !strings.HasSuffix(messages, tt.alert+hint) {
					t.Errorf("code %d, stderr %q; want %q and its hint", code, messages, tt.alert)
				}
				if code, messages := nsqctl("doctor"); code != exitUnreachable || messages != "nsqctl doctor: "+errDenied.Error()+"\n" {
					t.Errorf("doctor: code %d, stderr %q; want %d and %q", code, messages, exitUnreachable, errDenied)
				}
			})
		})
	}
}

func TestTailWorksOnASecuredCluster(t *testing.T) {
	t.Parallel()
	ca := nsqtest.NewAuthority(t)
	ca.Leaf("queue")
	lookupd := lookupdtest.StartClosed(t, ca, fmt.Sprintf(`
[users.queue]
role = "nsqd"
certificate = "queue"
[users.watcher]
role = "viewer"
token_sha256 = "%x"
`, sha256.Sum256([]byte("TOKEN"))))
	queue := nsqdtest.StartWith(t, func(o *nsqd.Options) {
		o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("queue.pem"), ca.File("queue.key"), ca.File("ca.pem")
		o.LookupdTCPAddresses, o.LookupdTLS = []string{lookupd.TCP}, true
		if err := o.TLSRequired.UnmarshalText([]byte("tcp-https")); err != nil {
			t.Fatal(err)
		}
	})
	queue.Post("/topic/create?topic=orders", "")
	queue.Post("/channel/create?topic=orders&channel=billing", "")
	ctx, cancel := context.WithTimeout(t.Context(), nsqtest.Timeout)
	defer cancel()
	var publishing sync.WaitGroup
	defer publishing.Wait()
	seen, stop := context.WithCancel(ctx)
	defer stop()
	publishing.Go(func() { // tail does not see earlier messages
		for seen.Err() == nil {
			queue.Publish("orders", "hello")
			time.Sleep(20 * time.Millisecond)
		}
	})
	env := map[string]string{"NSQ_LOOKUPD_TOKEN": "TOKEN", "NSQ_TLS_ROOT_CA_FILE": ca.File("ca.pem"), "NSQ_LOOKUPD_HTTP_ADDRESSES": "https://" + lookupd.HTTP}
	var stdout, stderr bytes.Buffer
	code := runInTest(ctx, t, []string{"tail", "orders", "-n", "1"}, strings.NewReader(""), &stdout, &stderr, func(key string) (string, bool) { v, ok := env[key]; return v, ok })
	if code != exitOK || stdout.String() != "hello\n" {
		t.Errorf("code %d, stdout %q, stderr %q; want 0 and hello", code, stdout.String(), stderr.String())
	}
}

// A viewer's action is not sent to the nsqds either, although they are unauthenticated here. The error
// has one reason.
func TestViewerCannotChangeAnything(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		lookupd := lookupdtest.StartClosed(t, ca, fmt.Sprintf(`
[users.queue]
role = "nsqd"
token_sha256 = "%x"
[users.watcher]
role = "viewer"
token_sha256 = "%x"
`, sha256.Sum256([]byte("QUEUE")), sha256.Sum256([]byte("VIEW"))))
		queue := nsqdtest.StartWith(t, func(o *nsqd.Options) {
			o.TLSRootCAFile, o.LookupdTCPAddresses, o.LookupdTLS, o.LookupdToken = ca.File("ca.pem"), []string{lookupd.TCP}, true, "QUEUE"
		})
		queue.Publish("orders", "hello")
		env := map[string]string{"NSQ_LOOKUPD_TOKEN": "VIEW", "NSQ_TLS_ROOT_CA_FILE": ca.File("ca.pem"), "NSQ_LOOKUPD_HTTP_ADDRESSES": "https://" + lookupd.HTTP}
		nsqctl := func(command string) (code int, stdout, stderr string) {
			var out, messages bytes.Buffer
			code = runInTest(t.Context(), t, strings.Fields(command), strings.NewReader(""), &out, &messages, func(key string) (string, bool) { v, ok := env[key]; return v, ok })
			return code, out.String(), messages.String()
		}
		for begun := time.Now(); ; time.Sleep(10 * time.Millisecond) {
			if _, topics, _ := nsqctl("topic ls"); strings.Contains(topics, "orders") {
				break
			}
			if time.Since(begun) > nsqtest.Timeout {
				t.Fatal("the topic is not registered")
			}
		}
		for _, command := range []string{"topic delete orders --yes", "topic empty orders --yes", "topic pause orders", "topic create more"} {
			code, _, messages := nsqctl(command)
			if code != exitFailed || !strings.Contains(messages, "returned 403 FORBIDDEN: role operator is required, but watcher has role viewer") || strings.Contains(messages, "audit log") {
				t.Errorf("%s: code %d, stderr %q; want 1 and only the 403 error", command, code, messages)
			}
		}
		stats, err := newTestClient(t).Stats(t.Context(), queue.HTTP, clusterinfo.StatsFilter{})
		if err != nil || len(stats.Topics) != 1 || stats.Topics[0].Depth != 1 || stats.Topics[0].Paused {
			t.Errorf("the nsqd has %+v, %v; want one unchanged topic", stats, err)
		}
	})
}

// An address may contain a password for a proxy in front of the daemon.
func TestPasswordsInAddressesAreMasked(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for _, command := range []string{"doctor", "status", "topic ls"} {
			var messages bytes.Buffer
			code := runInTest(t.Context(), t, append(strings.Fields(command), "--lookupd-http-address=http://me:4711@127.0.0.1:1"), strings.NewReader(""), &messages, &messages, noEnvironment)
			if code == exitOK || strings.Contains(messages.String(), "4711") || !strings.Contains(messages.String(), "http://***@127.0.0.1:1") {
				t.Errorf("%s: code %d, want a failure with a masked password: %s", command, code, &messages)
			}
		}
	})
}

// Members that run but reject lookups are named, and the hint gives the cause.
func TestNotReadyMembersAreNamedWithTheCause(t *testing.T) {
	c := members("n1 candidate", "n2 candidate", "n3 candidate")
	c.NodeID = "n1"
	for _, m := range c.Members {
		m.DiskFreeBytes = 1
	}
	err := &clusterinfo.NotReadyError{Cluster: c, Err: &clusterinfo.StatusError{Status: 503}}
	const hint = "hint: the disk of each of the members n1, n2 and n3 is full or nearly full. Free up space on the disk that holds its --data-path."
	if got := errorText(unreachableError([]statusResponse{{lookupd: "n1:4161", err: err}})); !strings.HasSuffix(got, hint) {
		t.Errorf("got %q, want %q", got, hint)
	}
	if row := newLookupdRow(&clusterinfo.Lookupd{State: clusterinfo.Suspect, Err: err}); row.Node != "n1" {
		t.Errorf("status shows %+v, want member n1", row)
	}
}
