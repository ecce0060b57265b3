package limits

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// docker runs a Docker command and returns its output. stdin may be nil.
func docker(stdin io.Reader, args ...string) (string, error) {
	var stderr strings.Builder
	cmd := exec.Command("docker", args...)
	cmd.Stdin, cmd.Stderr = stdin, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("docker %s: %w: %s", args[0], err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}

// A container runs one nsqd, which listens on the host's loopback interface.
type container struct {
	name      string
	tcp, http string // addresses
}

// startContainer starts the nsqd of dir with limit MiB of memory and no swap, and waits until it
// answers. w provides its CPU quota and its data directory.
// It calls exited when the nsqd exits. The container is removed at the end of the test.
func startContainer(t *testing.T, dir string, limit int, w workload, flags []string, exited context.CancelCauseFunc) *container {
	c := &container{name: "nsqraft-limits-" + rand.Text(), tcp: harness.FreeAddr(t), http: harness.FreeAddr(t)}
	log, err := os.Create(filepath.Join(t.TempDir(), "nsqd.log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()

	data := "--volume=/data" // not a temporary directory, which may be on tmpfs
	if w.Volume != "" {
		data = "--volume=" + w.Volume + ":/data"
	}
	if w.Tmpfs != "" {
		data = "--tmpfs=/data:" + w.Tmpfs
	}
	cmd := exec.Command("docker", "run", "--rm", "--pull=never", "--name="+c.name, "--network=host",
		fmt.Sprintf("--memory=%dm", limit), fmt.Sprintf("--memory-swap=%dm", limit), fmt.Sprint("--cpus=", w.CPUs),
		data, "--mount=type=bind,readonly,target=/nsqd,source="+filepath.Join(dir, "nsqd"), image,
		"/nsqd", "--data-path=/data", "--broadcast-address=127.0.0.1", "--tcp-address="+c.tcp, "--http-address="+c.http)
	cmd.Args = append(cmd.Args, flags...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM} // Docker forwards it to nsqd
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	done := make(chan struct{})
	go func() {
		defer close(done)
		cmd.Wait()
		exited(fmt.Errorf("the nsqd at %s ended with %v; 137 is a kill for lack of memory", c.tcp, cmd.ProcessState))
	}()
	t.Cleanup(func() {
		docker(nil, "rm", "--force", "--volumes", c.name) // fails if the nsqd has exited
		<-done
		if t.Failed() {
			t.Logf("log of the nsqd at %s:\n%s", c.tcp, host.Tail(log.Name(), 6))
		}
	})

	harness.Eventually(t, stallTimeout, "nsqd answers", func() error {
		_, err := harness.Request("GET", c.http, "/ping", "")
		return err
	})
	return c
}

// usage returns the highest resident memory of the running nsqd in MiB. The peak of the cgroup would
// include the page cache, which grows to any limit. Counting the write calls requires root.
func (c *container) usage(countWrites bool) (peak, writes int, err error) {
	pid, err := docker(nil, "inspect", "--format={{.State.Pid}}", c.name)
	if err != nil {
		return 0, 0, err
	}
	kib, err := readField(filepath.Join("/proc", pid, "status"), "VmHWM:")
	if err == nil && countWrites {
		writes, err = readField(filepath.Join("/proc", pid, "io"), "syscw:")
	}
	return (kib + 1023) / 1024, writes, err
}

// readField returns the number that follows label in a file.
func readField(file, label string) (n int, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	_, value, _ := strings.Cut(string(text), label)
	if _, err := fmt.Sscan(value, &n); err != nil {
		return 0, fmt.Errorf("read %s in %s: %w", label, file, err)
	}
	return n, nil
}
