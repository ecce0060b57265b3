package msgid

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/nsqd/internal/datadir"
)

// The stored text of format 1 is a fixture: later versions must read it.
func TestReadMarkFormat(t *testing.T) {
	const number = 123456789
	for stored, readable := range map[string]bool{
		`{"format":1,"number":123456789}`: true,
		`{"format":2,"number":123456789}`: false,
		`{"format":1,"num`:                false,
	} {
		mark := ReadMark{fs: datadir.OS, path: filepath.Join(t.TempDir(), "t:c.read.dat"), ids: new(Generator)}
		if err := os.WriteFile(mark.path, []byte(stored), 0o600); err != nil {
			t.Fatal(err)
		}
		if got := mark.Load(); readable && got != number || !readable && got <= number {
			t.Errorf("%s: got %d, want %d if it is readable, and otherwise a current number", stored, got, number)
		}
	}
}
