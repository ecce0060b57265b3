package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/lookupd"
)

func TestDenialsNameTheirCause(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		ca := nsqtest.NewAuthority(t)
		for _, name := range []string{"lookupd", "boss", "guest"} {
			ca.Leaf(name)
		}
		for users, commands := range map[string][]string{
			"":                         {"status", "doctor", "topic ls"},
			"anonymous = \"viewer\"\n": {"topic create t", "policy set t --max-depth=1 --yes", "cluster snapshot", "silence cluster"},
		} {
			file := filepath.Join(t.TempDir(), "users.toml")
			if err := os.WriteFile(file, []byte(users+"[users.boss]\nrole = \"admin\"\ncertificate = \"boss\"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			l := lookupdtest.StartWith(t, func(o *lookupd.Options) {
				o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA, o.AuthFile = ca.File("lookupd.pem"), ca.File("lookupd.key"), ca.File("ca.pem"), file
			})
			for _, command := range commands {
				for _, tt := range []struct{ scheme, user, want string }{
					{"", "boss", "plain HTTP cannot present --tls-cert"},
					{"https://", "guest", "use a different --tls-cert"},
				} {
					var out bytes.Buffer
					args := append(strings.Fields(command), "--lookupd-http-address="+tt.scheme+l.HTTP,
						"--tls-root-ca-file="+ca.File("ca.pem"), "--tls-cert="+ca.File(tt.user+".pem"), "--tls-key="+ca.File(tt.user+".key"))
					if code := runInTest(t.Context(), t, args, strings.NewReader(""), &out, &out, noEnvironment); code == exitOK || !strings.Contains(out.String(), tt.want) {
						t.Errorf("%s as %s: code %d, want a failure with %q:\n%s", command, tt.user, code, tt.want, &out)
					}
				}
			}
		}
	})
}

func TestPartlyDeniedActionAdvisesOtherCredentials(t *testing.T) {
	var out bytes.Buffer
	con := &console{stdout: &out, stderr: &out, env: noEnvironment}
	results := []clusterinfo.Result{{Address: "a"}, {Address: "b", Err: &clusterinfo.StatusError{Status: 403, Text: "FORBIDDEN: role operator is required"}}}
	err := con.showResults([]actionResult{newActionResult("pause", "t", "", results)})
	if got := errorText(err); !strings.HasSuffix(got, needsOtherCredentials) {
		t.Errorf("got %q, want the hint %q", got, needsOtherCredentials)
	}
}

func TestAdviceToListAHostKeepsLoopback(t *testing.T) {
	for _, hint := range []string{needsListedHost, accessHint(clusterinfo.ErrNotAllowed, true)} {
		if !strings.Contains(hint, "keep 127.0.0.0/8") {
			t.Errorf("following %q locks out loopback", hint)
		}
	}
}
