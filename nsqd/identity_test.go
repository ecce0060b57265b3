package nsqd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/nsqd/internal/datadir"
)

// A missing ID is created, but an invalid one is not replaced.
func TestDataIDIsCreatedOnlyIfMissing(t *testing.T) {
	const created = "CREATED"
	dir := t.TempDir()
	path := filepath.Join(dir, dataIDFile)
	for text, want := range map[string]string{"": created, " \r\n": created, "ABC234\r\n": "ABC234", "../../x": "", "TWO IDS": "", "queue1": ""} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		id, err := loadDataID(datadir.OS, dir)
		stored := text
		if want == created && id != "" {
			want, stored = id, id
		}
		if id != want || (err == nil) != (want != "") || (err != nil && !strings.HasPrefix(err.Error(), path+" does not contain a valid replication ID")) {
			t.Errorf("%q: got %q, %v, want %q", text, id, err, want)
		}
		if now, err := os.ReadFile(path); err != nil || string(now) != stored {
			t.Errorf("%q: the file contains %q, %v; want %q", text, now, err, stored)
		}
	}
}
