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

// Who refuses a certificate is there: the hint is not to start it.
func TestRefusedCertificate(t *testing.T) {
	ca, stranger := nsqtest.NewAuthority(t), nsqtest.NewAuthority(t)
	ca.Leaf("good")
	ca.Leaf("revoked")
	ca.Revoke("revoked")
	ca.Leaf("expired", func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Hour) })
	stranger.Leaf("foreign")
	lookupd := lookupdtest.StartClosed(t, ca, `anonymous = "viewer"`)
	const hint = "\nhint: the nsqlookupd is running but rejected the client certificate from --tls-cert or NSQ_TLS_CERT; its log has the reason\n"
	for _, tt := range []struct {
		name   string
		signer *nsqtest.Authority
		alert  string
	}{
		{"good", ca, ""},
		{"revoked", ca, "bad certificate"},
		{"expired", ca, "expired certificate"},
		{"foreign", stranger, "unknown certificate authority"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nsqctl := func(command ...string) (code int, said string) {
				var stdout, stderr bytes.Buffer
				code = run(t.Context(), append(command, "--lookupd-http-address=https://"+lookupd.HTTP, "--tls-root-ca-file="+ca.File("ca.pem"),
					"--tls-cert="+tt.signer.File(tt.name+".pem"), "--tls-key="+tt.signer.File(tt.name+".key")), strings.NewReader(""), &stdout, &stderr, noEnvironment)
				return code, stderr.String()
			}
			code, said := nsqctl("cluster", "status")
			if tt.alert == "" {
				if code != exitOK || said != "" {
					t.Errorf("code %d, stderr %q", code, said)
				}
				return
			}
			if code != exitUnreachable || !strings.Contains(said, errDenied.Error()) || !strings.HasSuffix(said, tt.alert+hint) {
				t.Errorf("code %d, stderr %q; want %q and its hint", code, said, tt.alert)
			}
			if code, said := nsqctl("doctor"); code != exitUnreachable || said != "nsqctl doctor: "+errDenied.Error()+"\n" {
				t.Errorf("doctor: code %d, stderr %q", code, said)
			}
		})
	}
}

// A look at messages goes through daemons that are closed as every other command does.
func TestTailOfClosed(t *testing.T) {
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
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var publishing sync.WaitGroup
	defer publishing.Wait()
	seen, stop := context.WithCancel(ctx)
	defer stop()
	publishing.Go(func() { // what was published before the look is not in it
		for seen.Err() == nil {
			queue.Publish("orders", "hello")
			time.Sleep(20 * time.Millisecond)
		}
	})
	env := map[string]string{"NSQ_LOOKUPD_TOKEN": "TOKEN", "NSQ_TLS_ROOT_CA_FILE": ca.File("ca.pem"), "NSQ_LOOKUPD_HTTP_ADDRESSES": "https://" + lookupd.HTTP}
	var stdout, stderr bytes.Buffer
	code := run(ctx, []string{"tail", "orders", "-n", "1"}, strings.NewReader(""), &stdout, &stderr, func(key string) (string, bool) { v, ok := env[key]; return v, ok })
	if code != exitOK || stdout.String() != "hello\n" {
		t.Errorf("code %d, stdout %q, stderr %q", code, stdout.String(), stderr.String())
	}
}

// A viewer changes nothing, on nsqds neither, which are open here, and reads one reason.
func TestAViewerChangesNothing(t *testing.T) {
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
		var out, said bytes.Buffer
		code = run(t.Context(), strings.Fields(command), strings.NewReader(""), &out, &said, func(key string) (string, bool) { v, ok := env[key]; return v, ok })
		return code, out.String(), said.String()
	}
	for begun := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		if _, topics, _ := nsqctl("topic ls"); strings.Contains(topics, "orders") {
			break
		}
		if time.Since(begun) > patience {
			t.Fatal("the topic is not registered")
		}
	}
	for _, command := range []string{"topic delete orders --yes", "topic empty orders --yes", "topic pause orders", "topic create more"} {
		code, _, said := nsqctl(command)
		if code != exitFailed || !strings.Contains(said, "returned 403 FORBIDDEN: role operator is required, but watcher has role viewer") || strings.Contains(said, "audit log") {
			t.Errorf("%s: code %d, stderr %q", command, code, said)
		}
	}
	stats, err := clusterinfo.NewClient(clusterinfo.Options{}).Stats(t.Context(), queue.HTTP, clusterinfo.StatsFilter{})
	if err != nil || len(stats.Topics) != 1 || stats.Topics[0].Depth != 1 || stats.Topics[0].Paused {
		t.Errorf("the nsqd has %+v, %v", stats, err)
	}
}

// An address may have a password, for a proxy before the daemon.
func TestPasswordsOfAddressesAreNotShown(t *testing.T) {
	for _, command := range []string{"doctor", "status", "topic ls"} {
		var said bytes.Buffer
		code := run(t.Context(), append(strings.Fields(command), "--lookupd-http-address=http://me:4711@127.0.0.1:1"), strings.NewReader(""), &said, &said, noEnvironment)
		if code == exitOK || strings.Contains(said.String(), "4711") || !strings.Contains(said.String(), "http://***@127.0.0.1:1") {
			t.Errorf("%s: code %d: %s", command, code, &said)
		}
	}
}

// Members that run but reject lookups are named, and the hint gives the cause.
func TestNotReadyMembers(t *testing.T) {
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
