//go:build systemd

package envfile

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/testing/seeded"
)

// TestSystemdReadsTheSameValues starts services, so it requires a disposable host with systemd 252.
// deploy/package/test.sh runs it.
func TestSystemdReadsTheSameValues(t *testing.T) {
	dir := t.TempDir()
	write := func(name, text string) {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("print", `printf '%s\0' "$A" "$B" "$C" "$@" >"$0.out"`)

	for _, text := range sampleFiles(t) {
		write("env", text)
		log, runErr := exec.Command("systemd-run", "--collect", "--service-type=oneshot", "--property=EnvironmentFile="+dir+"/env", "/bin/sh", dir+"/print", "$A").CombinedOutput()
		file, err := Parse(text)
		if (err == nil) != (runErr == nil) {
			t.Fatalf("%q: Parse returns %v, and systemd-run %v: %s", text, err, runErr, log)
		}
		if err != nil {
			continue
		}

		var fields []string
		for _, name := range []string{"A", "B", "C"} {
			value, _ := file.Lookup(name)
			fields = append(fields, value)
		}
		got := strings.Join(append(fields, Arguments(fields[0])...), "\x00") + "\x00"
		if want, err := os.ReadFile(dir + "/print.out"); err != nil || got != string(want) {
			t.Errorf("%q: got %q, but systemd has %q, %v", text, got, want, err)
		}
	}
}

// sampleFiles returns the cases of the other tests, and seeded random files.
func sampleFiles(t *testing.T) []string {
	texts := slices.Clone(unreadable)
	for _, tt := range files {
		texts = append(texts, tt.text)
	}
	for value := range values {
		texts = append(texts, fmt.Sprintf(`A="%s"`, strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(value)))
	}

	pieces := []string{"\nA=", "\nB=", "C", "=", "x", " ", " ", "\t", "\n", "\r\n", `\`, "\\\n", `"`, "'", "#", "\n#", ";", "$", "export "}
	rng := seeded.Rand(t, 1, 1)
	for range 500 {
		text := []byte("A=")
		for range rng.IntN(16) {
			text = append(text, pieces[rng.IntN(len(pieces))]...)
		}
		texts = append(texts, string(text))
	}
	return texts
}
