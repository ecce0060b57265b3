//go:build system

package env

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"nsqraft/internal/testing/nsqtest"
)

// killedDirEnv names the variable that passes a directory to the child process of TestKilledProcessReleasesResources.
const killedDirEnv = "DRILL_ENV_TEST_FOLDER"

// runUntilKilled starts a cluster with namespaces and volumes, injects faults, prints a childReport
// and blocks until the process is killed.
func runUntilKilled(dir string) {
	o := ProcessesOptions{Dir: dir, Lookupds: 3, BinDir: os.Getenv(nsqtest.BuiltPrograms)}
	e, err := OpenNetns(o)
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), nsqtest.Timeout)
		defer cancel()
		err = Started(ctx, e)
		if err == nil && e.noDisks == "" {
			_, err = e.Begin(ctx, Fault{Kind: DiskHang, Targets: []string{"n1"}})
		}
		if err == nil {
			_, err = e.Begin(ctx, Fault{Kind: Pause, Targets: []string{"n2"}})
		}
	}
	report := childReport{Err: fmt.Sprint(err)}
	if err == nil {
		n := e.net.(*namespaces)
		report = childReport{Uplink: n.uplink.Attrs().Name, PIDs: []int{n.sw.cmd.Process.Pid}}
		for _, n := range e.Nodes() {
			report.PIDs = append(report.PIDs, n.PID)
		}
	}
	json.NewEncoder(os.Stdout).Encode(report)
	select {}
}

type childReport struct {
	Err, Uplink string
	PIDs        []int
}

// A killed drill leaves no processes, links, mounts or disk images, only data and logs.
func TestKilledProcessReleasesResources(t *testing.T) {
	if why := NetnsMissing(); why != "" {
		t.Skipf("network namespaces are not available: %s", why)
	}
	dir := t.TempDir()
	self, err := os.Executable()
	must(t, err)
	cmd := exec.Command(self)
	// Use a relative directory, as a command line usually does.
	cmd.Dir = filepath.Dir(dir)
	cmd.Env = append(os.Environ(), killedDirEnv+"="+filepath.Base(dir), nsqtest.BuiltPrograms+"="+programs(t))
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	line, err := bufio.NewReader(out).ReadString('\n')
	cmd.Process.Kill()
	cmd.Wait()
	must(t, err)
	var report childReport
	must(t, json.Unmarshal([]byte(line), &report))
	if report.Err != "" {
		t.Fatal(report.Err)
	}
	for ctx := waitContext(t); ; time.Sleep(20 * time.Millisecond) {
		_, err := net.InterfaceByName(report.Uplink)
		left := 0
		for _, pid := range report.PIDs {
			if unix.Kill(pid, 0) == nil {
				left++
			}
		}
		if err != nil && left == 0 {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("%d processes remain, link exists: %v; want 0 and false", left, err == nil)
		}
	}
	for ctx := waitContext(t); ; time.Sleep(20 * time.Millisecond) {
		mounts, err := os.ReadFile("/proc/self/mounts")
		must(t, err)
		images, err := filepath.Glob(filepath.Join(dir, "*.disk"))
		must(t, err)
		if !strings.Contains(string(mounts), dir) && len(images) == 0 {
			break
		}
		if ctx.Err() != nil {
			t.Fatalf("want no disk images and no mounts; images %q, mounts:\n%s", images, mounts)
		}
	}
}
