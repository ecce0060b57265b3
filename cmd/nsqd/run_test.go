//go:build unix

package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

// An nsqd starts, registers with an nsqlookupd, reloads on SIGHUP and exits on SIGTERM.
func TestNSQDRegistersReloadsAndExits(t *testing.T) {
	for _, tt := range []struct {
		mode string
		logs string // logged at the exit
	}{
		{"shutdown", "NSQ: bye"},
		{"drain", "drained"},
	} {
		t.Run(tt.mode, func(t *testing.T) {
			lookupd := lookupdtest.Start(t)
			dir := t.TempDir()
			config := filepath.Join(dir, "nsqd.cfg")
			write := func(text string) {
				if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			write("log_level = \"info\"\n")
			args := []string{"--config=" + config, "--data-path=" + dir, "--tcp-address=127.0.0.1:0", "--http-address=127.0.0.1:0",
				"--broadcast-address=127.0.0.1", "--lookupd-tcp-address=" + lookupd.TCP, "--node-id=7", "--sigterm-mode=" + tt.mode}
			out := new(nsqtest.Output)
			code := make(chan int, 1)
			go func() { code <- program.Run(args, noEnv, out, out) }()
			addr := out.Await(t, `HTTP: listening on (\S+)`)
			out.Await(t, `INFO: nsqd v1\.3\.0\S* \(built w/go\S+\)\n`)
			out.Await(t, `INFO: ID: 7\n`)
			post := func(path string) {
				t.Helper()
				resp, err := http.Post("http://"+addr+path, "", nil)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				if resp.StatusCode != http.StatusOK {
					t.Fatalf("%s returned %s, want 200", path, resp.Status)
				}
			}
			post("/topic/create?topic=t")
			lookupd.AwaitProducers("t", 1) // only a channel that is created after the connection is logged
			post("/channel/create?topic=t&channel=c")
			out.Await(t, `LOOKUPD\(\S+\): channel REGISTER t c\n`)
			if got := checkHealth(t, "http://"+addr+"/ping", out); got != 0 {
				t.Errorf("the health check exited with %d, want 0", got)
			}

			write("log_level = \"debug\"\n")
			send(t, syscall.SIGHUP)
			out.Await(t, `reloaded log_level=debug`)
			send(t, syscall.SIGTERM)
			select {
			case got := <-code:
				if got != 0 {
					t.Errorf("exit code %d, want 0:\n%s", got, out)
				}
			case <-time.After(nsqtest.Timeout):
				t.Fatalf("nsqd did not exit:\n%s", out)
			}
			out.Await(t, tt.logs) // Run waits only briefly for its last log lines
			metadata, err := os.ReadFile(filepath.Join(dir, "nsqd.dat"))
			if err != nil || !strings.Contains(string(metadata), `"c"`) {
				t.Errorf("nsqd.dat is %s, %v; want it to list channel c", metadata, err)
			}
			lookupd.AwaitProducers("t", 0) // nsqlookupd notices the disconnect slightly later
			http.DefaultClient.CloseIdleConnections()
		})
	}
}

func send(t *testing.T, sig syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(os.Getpid(), sig); err != nil {
		t.Fatal(err)
	}
}

// checkHealth returns the exit code of --check-health. The simulated clock stands still during the real
// request, so that a slow machine does not reach the check's timeout.
func checkHealth(t *testing.T, url string, out io.Writer) (code int) {
	http.DefaultClient.CloseIdleConnections() // a bubble must not share connections
	synctest.Test(t, func(*testing.T) {
		code = program.Run([]string{"--check-health=" + url}, noEnv, out, out)
		http.DefaultClient.CloseIdleConnections()
	})
	return code
}
