//go:build system && unix

package main

import (
	"syscall"
	"testing"

	"nsqraft/internal/admin/ports"
)

// A slow disk or a delayed election rightly causes a warning, so this test needs an idle machine.
func TestStandaloneStartLogsNoRaftMessageOrWarning(t *testing.T) {
	raftAddress, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	for name, flags := range map[string][]string{
		"in memory": nil,
		"data path": {"--data-path=" + t.TempDir(), "--raft-address=" + raftAddress},
	} {
		for _, start := range []string{"start", "restart"} {
			out := &trigger{text: "INFO: ready", do: func() {
				if err := syscall.Kill(syscall.Getpid(), syscall.SIGTERM); err != nil {
					t.Error(err)
				}
			}}
			args := append([]string{"--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0", "--broadcast-address=127.0.0.1"}, flags...)
			if code := program.Run(args, noEnv, out, out); code != 0 || unwantedAtStart.MatchString(out.buf.String()) {
				t.Errorf("%s, %s: exit code %d, want 0 and no warning or Raft message:\n%s", name, start, code, &out.buf)
			}
		}
	}
}
