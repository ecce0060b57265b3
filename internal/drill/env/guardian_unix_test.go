//go:build unix

package env

import (
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/escape"
)

// If its parent exits without closing it, a guardian runs the remaining commands in reverse order,
// and continues after a failed command. A closed guardian runs nothing.
func TestGuardianRunsCommandsOnlyIfNotClosed(t *testing.T) {
	for name, tt := range map[string]struct {
		closed bool
		want   string
	}{
		"killed": {false, "third first "},
		"closed": {true, ""},
	} {
		dir := t.TempDir()
		g, err := newGuardian(dir)
		must(t, err)
		output := filepath.Join(dir, "output")
		echo := func(word string) string { return "printf '%s ' " + word + " >>" + escape.Shell(output) }
		must(t, g.expect(echo("first")))
		must(t, g.expect(echo("second")))
		must(t, g.expect("exit 3"))
		must(t, g.expect(echo("third")))
		must(t, g.forget(echo("second")))
		if tt.closed {
			must(t, g.close())
		} else {
			must(t, g.input.Close()) // as the kernel does when the parent is killed
			g.cmd.Wait()
		}
		if got, err := os.ReadFile(output); string(got) != tt.want {
			t.Errorf("%s: output %q, %v; want %q", name, got, err, tt.want)
		}
		// The script remains, so that an operator can run it manually.
		if _, err := os.Stat(filepath.Join(dir, healScript)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
