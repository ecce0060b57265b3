package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// A devRun is a running nsqctl dev, with its input and output.
type devRun struct {
	t      *testing.T
	send   func(line string)
	output *bufio.Scanner
	code   chan int
	end    context.CancelFunc // has the effect of SIGTERM
}

// startDev runs nsqctl dev on free ports, with additional flags.
func startDev(t *testing.T, flags ...string) *devRun {
	t.Helper()
	in, typed := io.Pipe()
	read, out := io.Pipe()
	ctx, end := context.WithCancel(t.Context())
	d := &devRun{t: t, send: func(line string) { fmt.Fprintln(typed, line) }, output: bufio.NewScanner(read), code: make(chan int, 1), end: end}
	go func() {
		noEnv := func(string) (string, bool) { return "", false }
		d.code <- runInTest(ctx, t, append([]string{"dev", "--free-ports"}, flags...), in, out, out, noEnv)
		out.Close()
		in.Close()
	}()
	t.Cleanup(func() {
		end()
		typed.Close()
		for d.output.Scan() {
		}
	})
	return d
}

// expect reads until a line matches pattern, and returns the submatches.
func (d *devRun) expect(pattern string) []string {
	d.t.Helper()
	re := regexp.MustCompile(pattern)
	overdue := time.AfterFunc(nsqtest.Timeout, d.end)
	defer overdue.Stop()
	var seen []string
	for d.output.Scan() {
		seen = append(seen, d.output.Text())
		if m := re.FindStringSubmatch(d.output.Text()); m != nil {
			return m
		}
	}
	d.t.Fatalf("no output line matches %q:\n%s", pattern, strings.Join(seen, "\n"))
	return nil
}

// expectExit reads the remaining output and checks the exit code.
func (d *devRun) expectExit(want int) {
	d.t.Helper()
	var last string
	for d.output.Scan() {
		last = d.output.Text()
	}
	if code := <-d.code; code != want {
		d.t.Errorf("exit code %d, want %d; last line: %s", code, want, last)
	}
}

func writeExecutable(t *testing.T, path, script string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	nsqtest.AwaitForks() // a file cannot be executed while it is open for writing
}

// devPlatformTests holds the subtests of TestDev that are specific to an operating system. bin is the
// directory of the programs.
var devPlatformTests map[string]func(t *testing.T, bin string)

func TestDev(t *testing.T) {
	t.Parallel()
	bin := nsqtest.Programs(t, "nsqlookupd", "nsqd", "nsqadmin")
	flags := []string{"--no-admin", "--bin-dir", bin}

	t.Run("secure", func(t *testing.T) {
		t.Parallel()
		dir := filepath.Join(t.TempDir(), "Bob's cluster")
		for range 2 { // the second run reuses the certificates
			d := startDev(t, "--secure", "--bin-dir", bin, "--data-dir", dir)
			d.expect(`nsqlookupds require certificates`)
			admin := d.expect(`nsqadmin +(http://\S+)$`)
			login := d.expect(`log in as (\S+), password (\S+)$`)
			for _, password := range []string{"", login[2]} {
				req, err := http.NewRequest(http.MethodGet, admin[1]+"/api/topics", nil)
				if err != nil {
					t.Fatal(err)
				}
				if password != "" {
					req.SetBasicAuth(login[1], password)
				}
				resp, err := http.DefaultClient.Do(req)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				// An authenticated request may return 502 until an nsqlookupd has responded.
				if refused := resp.StatusCode == http.StatusUnauthorized; refused != (password == "") {
					t.Errorf("password %q gets status %d, want 401 only without a password", password, resp.StatusCode)
				}
			}
			env := make(map[string]string)
			for _, pattern := range []string{`(NSQ_LOOKUPD_HTTP_ADDRESSES)=(\S+)`, `(NSQ_TLS_ROOT_CA_FILE)='(.*)'`, `(NSQ_TLS_CERT)='(.*)'`} {
				m := d.expect(pattern)
				env[m[1]] = strings.ReplaceAll(m[2], `'\''`, "'")
			}
			env["NSQ_TLS_KEY"] = strings.TrimSuffix(env["NSQ_TLS_CERT"], "pem") + "key"
			ask := func() (int, string) {
				var out bytes.Buffer
				code := runInTest(t.Context(), t, []string{"cluster", "wait", "--members=3"}, strings.NewReader(""), &out, &out, func(name string) (string, bool) {
					value, ok := env[name]
					return value, ok
				})
				return code, out.String()
			}
			if code, out := ask(); code != 0 {
				t.Errorf("with a certificate: code %d, want 0:\n%s", code, out)
			}
			delete(env, "NSQ_TLS_CERT")
			delete(env, "NSQ_TLS_KEY")
			if code, out := ask(); code == 0 || !strings.Contains(out, "a token or a client certificate is required") {
				t.Errorf("without a certificate: code %d, want an authentication error:\n%s", code, out)
			}
			d.send("q")
			d.expectExit(0)
		}
	})
	t.Run("data is kept after a signal", func(t *testing.T) {
		t.Parallel()
		dir := filepath.Join(t.TempDir(), "data")
		for range 2 {
			d := startDev(t, append(flags, "--data-dir", dir)...)
			d.expect(`The data is kept in ` + dir)
			d.expect(`data, logs`)
			d.end()
			d.expectExit(0)
		}
		if _, err := os.Stat(filepath.Join(dir, "n1.log")); err != nil {
			t.Error(err)
		}
	})

	t.Run("with nsqadmin", func(t *testing.T) {
		t.Parallel()
		d := startDev(t, "--bin-dir", bin, "--lookupds=1", "--nsqds=1")
		at := d.expect(`nsqadmin +(http://\S+)$`)[1]
		resp, err := http.Get(at + "/ping")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			t.Errorf("nsqadmin returns %s, want 200", resp.Status)
		}
		d.send("stop nsqadmin")
		d.expect(`stopped nsqadmin$`)
		d.send("r")
		d.expect(`started nsqadmin -> responds to /ping \(\d+ ms\)`)
		d.send("q")
		d.expectExit(0)
		http.DefaultClient.CloseIdleConnections()
	})

	t.Run("a port is in use", func(t *testing.T) {
		t.Parallel()
		dir := t.TempDir()
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		// Give n1 an address from an earlier run, so that the test does not need NSQ's default ports.
		body := fmt.Sprintf(`{"n1": {"http": %q}}`, l.Addr())
		if err := os.WriteFile(filepath.Join(dir, "addresses.json"), []byte(body), 0o644); err != nil {
			t.Fatal(err)
		}
		d := startDev(t, append(flags, "--data-dir", dir, "--lookupds=1", "--nsqds=1")...)
		m := d.expect(regexp.QuoteMeta(l.Addr().String()) + ` is in use: n1 listens for HTTP on (\S+) instead`)
		d.expect(`export NSQ_LOOKUPD_HTTP_ADDRESSES=` + m[1] + `$`)
	})

	t.Run("invalid flags", func(t *testing.T) {
		t.Parallel()
		empty := t.TempDir()
		for want, flags := range map[string][]string{
			`executable nsqlookupd not found in ` + empty: {"--bin-dir", empty},
			`dev: mkdir .*/nsqd: not a directory`:         {"--bin-dir", bin, "--data-dir", filepath.Join(bin, "nsqd")},
		} {
			d := startDev(t, flags...)
			d.expect(want)
			d.expectExit(exitFailed)
		}
		for want, flags := range map[string][]string{
			`the number of nsqlookupds must be 1 to 9, not 0`:  {"--lookupds=0"},
			`the number of nsqlookupds must be 1 to 9, not 10`: {"--lookupds=10"},
			`the number of nsqds must be 0 to 9, not -1`:       {"--nsqds=-1"},
		} {
			d := startDev(t, flags...)
			d.expect(want)
			d.expectExit(exitUsage)
		}
	})

	t.Run("a member does not start", func(t *testing.T) {
		t.Parallel()
		bad := t.TempDir()
		for _, name := range []string{"nsqd", "nsqadmin"} {
			if err := os.Symlink(filepath.Join(bin, name), filepath.Join(bad, name)); err != nil {
				t.Fatal(err)
			}
		}
		script := "#!/bin/sh\nprintf 'no\\tway\\n\\033[2Jout\\n'\nexit 1\n"
		writeExecutable(t, filepath.Join(bad, "nsqlookupd"), script)
		d := startDev(t, "--no-admin", "--bin-dir", bad, "--lookupds=1", "--nsqds=0")
		d.expect(`^Last log lines of n1:$`)
		d.expect(`^    no    way$`)
		d.expect(`^    \\x1b\[2Jout$`)
		d.expect(`^nsqctl dev: n1 exited before the cluster was ready$`)
		d.expectExit(exitFailed)
	})

	t.Run("a member hangs", func(t *testing.T) {
		t.Parallel()
		bad := t.TempDir()
		writeExecutable(t, filepath.Join(bad, "nsqlookupd"), "#!/bin/sh\nexec sleep 1000\n")
		d := startDev(t, "--no-admin", "--bin-dir", bad, "--lookupds=1", "--nsqds=0")
		d.expect(`^waiting: not ready: request to n1: .*refused`)
		d.end()
		d.expectExit(exitOK)
	})

	for name, test := range devPlatformTests {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, bin)
		})
	}
}
