//go:build system && unix

package main

import (
	"io"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/drill/workload"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// The fault commands signal nsqdrill, which is their parent. The signals of the end command arrive
// during the cleanup.
func TestSignalsLeaveALiveClusterAsItWas(t *testing.T) {
	program := filepath.Join(nsqtest.Programs(t, "nsqdrill"), "nsqdrill")
	members := lookupdtest.StartCluster(t, 3)
	queue := nsqdtest.Start(t, members[0].TCP)
	args := []string{"run", "custom", "--yes-break-it", "--sessions=4", "--messages=10", "--nsqd-http-address=" + queue.HTTP}
	for _, m := range members {
		args = append(args, "--lookupd-http-address="+m.HTTP)
	}

	for _, signal := range []string{"HUP", "INT", "TERM"} {
		cmd := exec.Command(program, append(args, "--out="+nsqtest.DrillDir(t),
			"--exec-begin=custom=kill -"+signal+" $PPID", "--exec-end=custom=sleep 1; kill -HUP $PPID; kill -INT $PPID; kill -TERM $PPID")...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != exitInterrupted || !strings.Contains(string(out), "all injected faults were undone") {
			t.Fatalf("SIG%s: %v, want exit code %d:\n%s", signal, err, exitInterrupted, out)
		}
		for _, url := range []string{queue.HTTP + "/stats", members[0].HTTP + "/topics?consistent=true"} {
			response, err := http.Get("http://" + url)
			if err != nil {
				t.Fatal(err)
			}
			body, err := io.ReadAll(response.Body)
			response.Body.Close()
			if err != nil || response.StatusCode != http.StatusOK || strings.Contains(string(body), workload.Prefix) {
				t.Errorf("SIG%s: %s returned %v:\n%s", signal, url, err, body)
			}
		}
	}
}
