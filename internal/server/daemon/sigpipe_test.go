//go:build unix

package daemon

import (
	"os"
	"os/exec"
	"testing"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/logline"
)

// SIGPIPE is fatal only for a process's own standard output and error, so the test runs a child.
func TestClosedLogPipeDoesNotKillTheDaemon(t *testing.T) {
	const child = "DAEMON_TEST_CHILD"
	if os.Getenv(child) != "" {
		s := newFakeServer()
		close(s.drained)
		p := &Program{
			Name:     "x",
			Defaults: func() Options { return &fakeOptions{LogLevel: logline.Level(hclog.Info)} },
			New:      func(Options, hclog.Logger) Server { return s },
		}
		if code := p.Run(nil, os.LookupEnv, os.Stdout, os.Stderr); code != 0 || !s.closed {
			t.Errorf("exit code %d, server closed: %v; want 0 and true", code, s.closed)
		}
		return
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	defer w.Close()
	cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env, cmd.Stderr = append(os.Environ(), child+"=1"), w
	if out, err := cmd.Output(); err != nil {
		t.Errorf("daemon with a closed log pipe: %v\n%s", err, out)
	}
}
