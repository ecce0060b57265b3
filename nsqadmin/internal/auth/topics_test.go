package auth

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// nsqadmin shares the parser of nsqd's file, but must not appear to restrict topics.
func TestUsersFileRejectsTopicPermissions(t *testing.T) {
	user := "[users.a]\nrole = 'operator'\ntoken_sha256 = '" + strings.Repeat("0", 64) + "'\n"
	for text, want := range map[string]string{
		"enforce_topic_permissions = true\n" + user: "set it in nsqd's --auth-file",
		user + "publish = ['orders']":               "roles apply to all topics",
		user + "subscribe = []":                     "roles apply to all topics",
	} {
		file := filepath.Join(t.TempDir(), "users.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := loadUsers(file); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
