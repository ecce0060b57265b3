package main

import (
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/lookupd"
)

func TestAuditLogAndSilencesNameTheAuthenticatedUser(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "users.toml")
		users := fmt.Sprintf("anonymous = \"operator\"\n[users.oncall-7]\nrole = \"operator\"\ntoken_sha256 = \"%x\"\n", sha256.Sum256([]byte("secret")))
		if err := os.WriteFile(file, []byte(users), 0o600); err != nil {
			t.Fatal(err)
		}
		for flags, user := range map[string]string{" --lookupd-token=secret": "oncall-7", "": "an anonymous client"} {
			l := lookupdtest.StartWith(t, func(o *lookupd.Options) { o.AuthFile = file })
			for _, command := range []string{"topic create orders", "silence topic orders --for=1h", "policy set orders --max-depth=5"} {
				outputOf(t, l.HTTP, command+flags)
			}
			who := user + " (for " + operatorName() + ")"
			if out := outputOf(t, l.HTTP, "audit -o wide"); strings.Count(out, who) != 3 || strings.Count(out, "127.0.0.1") != 3 {
				t.Errorf("want three entries of %s with an address in\n%s", who, out)
			}
			if out := outputOf(t, l.HTTP, "silence ls"); !strings.Contains(out, who) {
				t.Errorf("want a silence by %s in\n%s", who, out)
			}
		}
	})
}
