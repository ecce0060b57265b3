//go:build unix

package main

import (
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
)

func TestSignalsReloadAndStopTheServer(t *testing.T) {
	dir := t.TempDir()
	config, users := filepath.Join(dir, "nsqadmin.cfg"), filepath.Join(dir, "users.toml")
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(config, "nsqlookupd_http_addresses = [\""+lookupdtest.Start(t).HTTP+"\"]\nauth_file = \""+users+"\"\n")
	write(users, "anonymous = \"viewer\"\n")
	out := new(nsqtest.Output)
	code := make(chan int, 1)
	go func() {
		code <- program.Run([]string{"--config=" + config, "--http-address=127.0.0.1:0"}, noEnv, out, out)
	}()
	out.Await(t, `INFO: nsqadmin v1\.3\.0\S* \(built w/go\S+\)\n`)
	url := "http://" + out.Await(t, `HTTP: listening on (\S+)`)
	status := func() int {
		t.Helper()
		resp, err := http.Get(url + "/api/topics")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode
	}
	if got := checkHealth(t, url+"/livez", out); got != 0 {
		t.Errorf("the health check exits with %d, want 0", got)
	}
	var first int
	nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 10 * time.Millisecond}.Until(t, "the first poll", func() bool {
		first = status()
		return first != http.StatusBadGateway
	})
	if first != http.StatusOK {
		t.Errorf("an anonymous client gets %d, want 200", first)
	}
	write(users, "[users]\n")
	write(config, "nsqlookupd_http_addresses = [\"127.0.0.1:1\"]\nlog_level = \"debug\"\n")
	send(t, syscall.SIGHUP)
	out.Await(t, `reloaded log_level=debug`)
	if got := status(); got != http.StatusUnauthorized {
		t.Errorf("an anonymous client gets %d after the reload, want 401", got)
	}
	write(users, "anonymous = \"viewer\"\n")
	send(t, syscall.SIGHUP)
	out.Await(t, `raise the role of anonymous clients to viewer`)
	if got := status(); got != http.StatusUnauthorized {
		t.Errorf("an anonymous client gets %d after the refused reload, want 401", got)
	}
	write(users, "anonymous = \"god\"\n")
	send(t, syscall.SIGHUP)
	out.Await(t, `ERROR: reload failed; the previous content of the file remains in use.*god`)
	send(t, syscall.SIGTERM)
	select {
	case got := <-code:
		if got != 0 {
			t.Errorf("exit code %d, want 0:\n%s", got, out)
		}
	case <-time.After(nsqtest.Timeout):
		t.Fatalf("nsqadmin did not exit after SIGTERM:\n%s", out)
	}
	http.DefaultClient.CloseIdleConnections()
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
