package main

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/lookupd"
	"nsqraft/nsqd"
)

// doctorReport runs doctor with the CA file of ca and the given flags.
func doctorReport(t *testing.T, ca *nsqtest.Authority, flags ...string) string {
	var out bytes.Buffer
	args := append([]string{"doctor", "--tls-root-ca-file=" + ca.File("ca.pem")}, flags...)
	runInTest(t.Context(), t, args, strings.NewReader(""), &out, &out, noEnvironment)
	return out.String()
}

// snapshotCA returns a copy of the current CA file, which later revocations do not change.
func snapshotCA(t *testing.T, ca *nsqtest.Authority) string {
	text, err := os.ReadFile(ca.File("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}
	return writeTemporary(t, "ca.pem", string(text))
}

func writeTemporary(t *testing.T, name, text string) string {
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// startNSQDWithRoles starts an nsqd that enforces topic permissions, and returns doctor's flag for it.
func startNSQDWithRoles(t *testing.T, ca *nsqtest.Authority, change func(*nsqd.Options)) (flag string) {
	users := writeTemporary(t, "users.toml", "enforce_topic_permissions = true\nanonymous = \"viewer\"\n")
	n := nsqdtest.StartWith(t, func(o *nsqd.Options) {
		o.TLSCert, o.TLSKey, o.AuthFile = ca.File("server.pem"), ca.File("server.key"), users
		o.HTTPSAddress = nsqtest.FreeAddress(t)
		change(o)
	})
	return "--nsqd-http-address=" + n.HTTP
}

func TestDoctorReportsAnNSQDThatMissedARevocation(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		for _, name := range []string{"server", "shop"} {
			ca.Leaf(name)
		}
		outdated := snapshotCA(t, ca)
		ca.Revoke("shop")
		current := snapshotCA(t, ca)

		finding := regexp.MustCompile(`(?m)^fail +certificates +nsqd \S+ +it still accepts 1 certificate that this host's CA file revokes`)
		for name, tt := range map[string]struct {
			file     string
			reported bool
		}{
			"an outdated file": {outdated, true},
			"the current file": {current, false},
			"another CA":       {nsqtest.NewAuthority(t).File("ca.pem"), false},
		} {
			report := doctorReport(t, ca, startNSQDWithRoles(t, ca, func(o *nsqd.Options) { o.TLSRootCAFile = tt.file }))
			if finding.MatchString(report) != tt.reported || !strings.Contains(report, "topic permissions are enforced") {
				t.Errorf("with %s, want reported = %t:\n%s", name, tt.reported, report)
			}
		}
	})
}

func TestDoctorReportsAnNSQLookupdThatMissedARevocation(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("server")
		ca.Leaf("shop")
		server := lookupdtest.StartWith(t, func(o *lookupd.Options) {
			o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA = ca.File("server.pem"), ca.File("server.key"), snapshotCA(t, ca)
		})
		ca.Revoke("shop")

		report := doctorReport(t, ca, "--lookupd-http-address="+server.HTTP)
		if !regexp.MustCompile(`(?m)^fail +certificates +nsqlookupd \S+ +it still accepts 1 certificate`).MatchString(report) {
			t.Errorf("doctor does not report the missed revocation:\n%s", report)
		}
	})
}

func TestDoctorWarnsOfPermissionsWithoutVerifiedCertificates(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		ca.Leaf("server")
		ca.Leaf("client")
		for name, change := range map[string]func(*nsqd.Options){
			"no CA file":         func(*nsqd.Options) {},
			"the policy require": func(o *nsqd.Options) { o.TLSRootCAFile, o.TLSClientAuthPolicy = ca.File("ca.pem"), "require" },
		} {
			report := doctorReport(t, ca, startNSQDWithRoles(t, ca, change), "--tls-cert="+ca.File("client.pem"), "--tls-key="+ca.File("client.key"))
			if !strings.Contains(report, "--auth-file refuses all TCP clients, because the nsqd does not verify") || strings.Contains(report, "are enforced") {
				t.Errorf("with %s, doctor does not report that all TCP clients are refused:\n%s", name, report)
			}
		}
	})
}
