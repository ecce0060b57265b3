//go:build system

package main

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"
	"time"
)

func TestPausesSuspendTheDescendantsOfTheCommand(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("a cgroup requires root")
	}
	// A grandchild reads the clock until two readings are at least 0.4 s apart, or for 30 s.
	const detectPause = `sh -c 'last=$(date +%s%N); end=$((last + 30000000000))
		while now=$(date +%s%N) && [ $now -lt $end ]; do
			[ $((now - last)) -lt 400000000 ] || { echo --- PASS; cat /proc/self/cgroup >"$0"; exit 0; }
			last=$now; sleep 0.01
		done; exit 1' "$0"; exit`
	groups := t.TempDir() + "/groups"
	var out strings.Builder
	err := withPauses(t.Context(), &out, 1200*time.Millisecond, []string{"sh", "-c", detectPause, groups}, func(command []string) error {
		return repeat(t.Context(), &out, 1, t.TempDir(), command)
	})
	if err != nil || strings.HasSuffix(out.String(), "pauses: 0\n") {
		t.Fatalf("error %v and output %q, want a run that passed after a pause", err, &out)
	}

	text, _ := os.ReadFile(groups)
	_, suffix, found := strings.Cut(string(text), "/nsqraft-stress-")
	if !found {
		t.Fatalf("the grandchild was in the cgroups %q, want one of the program", text)
	}
	name := "nsqraft-stress-" + strings.Fields(suffix)[0]
	for _, dir := range []string{"/sys/fs/cgroup/freezer/", "/sys/fs/cgroup/"} {
		if _, err := os.Stat(dir + name); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s%s: %v, want it removed", dir, name, err)
		}
	}
}
