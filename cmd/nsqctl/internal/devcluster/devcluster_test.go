package devcluster

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/server/access"
)

func TestOptionsAreValidatedAndEnableReplication(t *testing.T) {
	for _, tt := range []struct {
		o                 Options
		valid, replicated bool
	}{
		{Options{Lookupds: 3, NSQDs: 2}, true, true},
		{Options{Lookupds: 1, NSQDs: 1}, true, false},
		{Options{Lookupds: 0}, false, false},
		{Options{Lookupds: 3, NSQDs: -1}, false, false},
	} {
		if err := tt.o.Validate(); (err == nil) != tt.valid {
			t.Errorf("%+v: error %v, want valid = %t", tt.o, err, tt.valid)
		}
		if got := slices.Contains(tt.o.config().Programs["nsqd"].Args, "--copies=2"); got != tt.replicated {
			t.Errorf("%+v: message replication is %v, want %v", tt.o, got, tt.replicated)
		}
	}
}

func TestCredentialsAreReusedOnlyIfComplete(t *testing.T) {
	data := t.TempDir()
	password := func() string {
		t.Helper()
		dir, err := ensureCredentials(data)
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(filepath.Join(dir, passwordFile))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	first := password()
	// Earlier versions did not list the members.
	users := filepath.Join(data, "tls", localcluster.UsersFile)
	if err := os.WriteFile(users, []byte("[users.nsqd]\nrole = \"nsqd\"\ncertificate = \"nsqd\"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if password() != first {
		t.Error("complete credentials were replaced")
	}
	if guard, err := access.NewGuard(access.GuardConfig{File: users}); err != nil || !guard.ListsMembers() {
		t.Errorf("the members have no role: %v", err)
	}
	if err := os.Remove(filepath.Join(data, "tls", localcluster.AdminUsersFile)); err != nil {
		t.Fatal(err)
	}
	if password() == first {
		t.Error("incomplete credentials were reused")
	}
}

// Piped input is read by line, and its end does not stop the cluster.
func TestPipedCommands(t *testing.T) {
	k, err := openKeyboard(strings.NewReader("kill n1\nrestart\n"), io.Discard, func() { t.Error("the end of the input quit the session") })
	if err != nil {
		t.Fatal(err)
	}
	defer k.close()
	for _, want := range []string{"kill n1", "restart"} {
		if got := <-k.input; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	<-k.done
}

func TestCommandsWithoutEffect(t *testing.T) {
	for line, want := range map[string]string{"dance": `unknown command "dance"`, "?": Commands, "HELP": Commands, " ": "", "q": ""} {
		var out strings.Builder
		s := &session{out: &out}
		if quit := s.execute(t.Context(), line); quit != (line == "q") || !strings.Contains(out.String(), want) {
			t.Errorf("%q: quit %v, output %q; want %q", line, quit, out.String(), want)
		}
	}
}
