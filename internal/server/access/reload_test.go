package access

import (
	"crypto/x509"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/reload"
)

const memberEntry = "[users.n1]\nrole = \"member\"\ncertificate = \"n1\"\n"

// reloaded returns a member's Guard that has started with the file before and has reloaded after, and the
// files that it reports.
func reloaded(t *testing.T, before, after string) (*Guard, []cluster.UnappliedFile) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "users.toml")
	write := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(before)
	g, err := NewGuard(GuardConfig{File: file, RaftCertificate: func() *x509.Certificate { return &x509.Certificate{DNSNames: []string{"n1"}} }})
	if err != nil {
		t.Fatal(err)
	}
	write(after)
	var status reload.Status
	status.Reload(g.Reload)
	return g, status.Unapplied()
}

func TestReloadRefusesFilesThatOpenAPort(t *testing.T) {
	anonymous := func(role string) string { return "anonymous = \"" + role + "\"\n" }
	for _, tt := range []struct {
		before, after string
		want          cluster.UnappliedReason // "": applied
	}{
		{anonymous("viewer"), "", cluster.FileInvalid},
		{anonymous("viewer"), "\ufeff \n", cluster.FileInvalid},
		{anonymous("viewer"), "# users\n", cluster.FileInvalid},
		{memberEntry, "\ufeff\n  # [users]\r\n", cluster.FileInvalid},
		{"", "", ""},
		{"", "# users\n", ""},
		{anonymous("viewer"), "# users\n[users]", ""},
		{anonymous("viewer"), "[users]", ""},
		{"[users]", anonymous("viewer"), cluster.FileUnsafe},
		{"", anonymous("viewer"), cluster.FileUnsafe},
		{anonymous("viewer"), anonymous("viewer") + memberEntry, ""},
		{"[users]", anonymous("publisher"), cluster.FileUnsafe},
		{anonymous("viewer"), anonymous("admin"), cluster.FileUnsafe},
		{anonymous("nsqd"), anonymous("operator"), cluster.FileUnsafe},
		{anonymous("admin"), anonymous("admin"), ""},
		{anonymous("admin"), anonymous("nsqd"), ""},
		{"[users]", memberEntry, ""},
		{memberEntry, "[users]", cluster.FileUnsafe},
		{memberEntry, strings.Replace(memberEntry, "member", "admin", 1), cluster.FileUnsafe},
		{memberEntry + strings.ReplaceAll(memberEntry, "n1", "n2"), memberEntry, ""},
	} {
		var got cluster.UnappliedReason
		if _, files := reloaded(t, tt.before, tt.after); len(files) > 0 {
			got = files[0].Reason
		}
		if got != tt.want {
			t.Errorf("from %q to %q: reason %q, want %q", tt.before, tt.after, got, tt.want)
		}
	}
}

func TestNoTruncatedFileOpensAPort(t *testing.T) {
	text := "anonymous = \"viewer\"\n[users.app]\nrole = \"publisher\"\ncertificate = \"app\"\n" + memberEntry
	for size := range len(text) {
		g, _ := reloaded(t, text, text[:size])
		if g.CheckMember(&x509.Certificate{DNSNames: []string{"app"}}) == nil || g.Check(Credentials{}, Publisher) == nil {
			t.Errorf("the file %q opens a port", text[:size])
		}
	}
}

func TestReportedCauseQuotesNoInvalidLine(t *testing.T) {
	for text, want := range map[string]string{
		"[users.a]\ntokn = hunter\n":     "line 2 of",
		"[users.a]\nrole = \"Viewer\"\n": `unknown role "Viewer"`,
	} {
		if _, files := reloaded(t, "[users]", text); len(files) != 1 || !strings.Contains(files[0].Cause, want) || strings.Contains(files[0].Cause, "hunter") {
			t.Errorf("%q is reported as %+v, want %q", text, files, want)
		}
	}
}
