package conformance

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// subjects returns the binaries of the nsqlookupds that must behave alike, keyed by "stock" and
// "ours".
func subjects() map[string]string {
	all := map[string]string{"stock": harness.UpstreamBin("nsqlookupd")}
	if *harness.Against == "ours" {
		all["ours"] = harness.NSQRaftBin("nsqlookupd")
	}
	return all
}

// TestCommandLineExitStatusAndOutput runs nsqlookupd with arguments that make it print a message
// and exit.
func TestCommandLineExitStatusAndOutput(t *testing.T) {
	t.Parallel()
	busy := occupied(t)
	broken := harness.WriteFile(t, "broken.cfg", "tcp_address = \n")
	level := harness.WriteFile(t, "level.cfg", "log_level = \"loud\"\n")

	for name, tt := range map[string]struct {
		args []string
		exit int
		want string // a regular expression that the output has to match
	}{
		"version":             {[]string{"--version"}, 0, `^nsqlookupd v\S+ \(built w/go1\.\S+\)\n$`},
		"version, one dash":   {[]string{"-version"}, 0, `^nsqlookupd v`},
		"help":                {[]string{"--help"}, 0, `(?s)inactive-producer-timeout.*tombstone-lifetime`},
		"unknown flag":        {[]string{"--colour=red"}, 2, `flag provided but not defined: -colour`},
		"bad duration":        {[]string{"--tombstone-lifetime=soon"}, 2, `invalid value "soon" for flag -tombstone-lifetime`},
		"bad level":           {[]string{"--log-level=loud"}, 2, `loud`},
		"bad level in a file": {[]string{"--config=" + level}, 1, `loud`},
		"no such file":        {[]string{"--config=/no/such/file"}, 1, `failed to load config file /no/such/file`},
		"malformed file":      {[]string{"--config=" + broken}, 1, `failed to load config file`},
		"tcp port in use":     {[]string{"--tcp-address=" + busy, "--http-address=127.0.0.1:0"}, 1, `address already in use`},
		"http port in use":    {[]string{"--tcp-address=127.0.0.1:0", "--http-address=" + busy}, 1, `address already in use`},
	} {
		for which, bin := range subjects() {
			t.Run(name+"/"+which, func(t *testing.T) {
				out, exit := harness.RunToExit(t, bin, tt.args...)
				if exit != tt.exit {
					t.Errorf("exit status %d, want %d", exit, tt.exit)
				}
				if !regexp.MustCompile(tt.want).Match(out) {
					t.Errorf("output\n%s\ndoes not match %s", out, tt.want)
				}
			})
		}
	}
}

// TestFlagOverridesUpstreamConfigurationFile starts nsqlookupd with a configuration file in
// upstream's format, and overrides one key with a flag.
func TestFlagOverridesUpstreamConfigurationFile(t *testing.T) {
	t.Parallel()
	for which, bin := range subjects() {
		t.Run(which, func(t *testing.T) {
			tcp, http := harness.FreeAddr(t), harness.FreeAddr(t)
			file := harness.WriteFile(t, "nsqlookupd.cfg", fmt.Sprintf(`
# A comment, as in the file that stock NSQ ships.
log_level = "info"
tcp_address = %q
http_address = "127.0.0.1:1"
broadcast_address = "from-the-file.example"
inactive_producer_timeout = "1s"
tombstone_lifetime = "2s"
`, tcp))
			p := harness.NewProcess(t, "nsqlookupd", bin, "-config", file, "-http-address", http)
			p.MustStart()
			harness.AwaitPing(t, p, http)
			s := harness.NewSubject(t, p, tcp, http)
			if got := sendV1("a", harness.Magic+harness.Identify(harness.Peer("one")))(s); !strings.Contains(got, "from-the-file.example") {
				t.Errorf("%s; want the broadcast address of the file", got)
			}
			until("/nodes", `{"producers":[]}`)(s) // inactive after 1 s
		})
	}
}

// TestSignalsStopLookupdGracefully sends SIGTERM and SIGINT to an nsqlookupd that has a client.
func TestSignalsStopLookupdGracefully(t *testing.T) {
	t.Parallel()
	for which := range subjects() {
		for _, sig := range []syscall.Signal{syscall.SIGTERM, syscall.SIGINT} {
			t.Run(which+"/"+sig.String(), func(t *testing.T) {
				s := harness.StartSubject(t, which)
				sendV1("a", harness.Magic+harness.Identify(harness.Peer("one")))(s)
				s.MustSignal(sig)
				s.WantExit(0)
			})
		}
	}
}

// TestDaemonsStopGracefullyImmediatelyAfterStartup sends SIGTERM as soon as a daemon is ready. For
// upstream's daemons, it checks that the harness waits for their signal handlers.
func TestDaemonsStopGracefullyImmediatelyAfterStartup(t *testing.T) {
	t.Parallel()
	for which := range subjects() {
		t.Run(which, func(t *testing.T) {
			for range 5 {
				harness.StartSubject(t, which).MustStop()
				harness.StartNSQDOf(t, which).MustStop()
				harness.StartNSQDSubject(t, which).MustStop()
			}
		})
	}
}

// TestLogHasUpstreamLines checks the log lines that operators and their tools search for. nsqraft
// logs HTTP requests at the level debug instead of info.
func TestLogHasUpstreamLines(t *testing.T) {
	t.Parallel()
	for which := range subjects() {
		t.Run(which, func(t *testing.T) {
			s := harness.StartSubject(t, which, "--log-prefix=[lookup] ", "--log-level=debug")
			for _, do := range []step{
				sendV1("a", harness.Magic+harness.Identify(harness.Peer("one"))), sendV1("a", "REGISTER orders archive\n"), fetch("/lookup?topic=orders"), fetch("/lookup?topic=unknown"),
			} {
				do(s)
			}
			s.MustStop()
			log, err := os.ReadFile(s.Log)
			if err != nil {
				t.Fatal(err)
			}
			for _, want := range []string{
				`INFO: nsqlookupd v` + regexp.QuoteMeta(s.Version) + ` \(built w/go`,
				`INFO: TCP: listening on 127\.0\.0\.1:` + harness.PortOf(s.TCP),
				`INFO: HTTP: listening on 127\.0\.0\.1:` + harness.PortOf(s.HTTP),
				`INFO: TCP: new client\(127\.0\.0\.1:\d+\)`,
				`INFO: CLIENT\(127\.0\.0\.1:\d+\): IDENTIFY Address:one\.example TCP:4150 HTTP:4151 Version:9\.8\.7`,
				`INFO: DB: client\(127\.0\.0\.1:\d+\) REGISTER category:channel key:orders subkey:archive`,
				`(INFO|DEBUG): 200 GET /lookup\?topic=orders \(127\.0\.0\.1:\d+\) `,
				`(INFO|DEBUG): 404 GET /lookup\?topic=unknown \(127\.0\.0\.1:\d+\) `,
			} {
				line := `(?m)^\[lookup\] \d{4}/\d\d/\d\d \d\d:\d\d:\d\d\.\d{6} ` + want
				if !regexp.MustCompile(line).Match(log) {
					t.Errorf("no line matches %s", line)
				}
			}
		})
	}
}

// occupied returns an address that is in use until the test ends.
func occupied(t testing.TB) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

// TestBlockedLogDoesNotBlockRequestsOrShutdown logs to a pipe that is never read. nsqraft drops log
// lines in that case, whereas upstream blocks.
func TestBlockedLogDoesNotBlockRequestsOrShutdown(t *testing.T) {
	t.Parallel()
	if *harness.Against != "ours" {
		t.Skip("upstream nsqlookupd blocks")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	tcp, web := harness.FreeAddr(t), harness.FreeAddr(t)
	cmd := exec.Command(harness.NSQRaftBin("nsqlookupd"), "--tcp-address="+tcp, "--http-address="+web, "--log-level=debug")
	cmd.Stderr = w
	cmd.SysProcAttr = host.DieWithParent()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	w.Close()
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	harness.Eventually(t, harness.StartTimeout, "nsqlookupd responds", func() error { return ping(web) })
	for i := range 3000 { // 180 KB of log lines; a pipe holds 64 KiB
		if err := ping(web); err != nil {
			t.Fatalf("request %d: %v", i, err)
		}
	}
	if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatal(err)
	}
	select {
	case err := <-exited:
		if err != nil {
			t.Errorf("nsqlookupd exited with %v, want status 0", err)
		}
	case <-time.After(harness.ExitTimeout):
		cmd.Process.Kill()
		t.Errorf("nsqlookupd is still running %v after SIGTERM", harness.ExitTimeout)
		<-exited
	}
}

func ping(addr string) error {
	client := &http.Client{Timeout: harness.StartTimeout}
	resp, err := client.Get("http://" + addr + "/ping")
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && string(body) != "OK" {
		err = fmt.Errorf("/ping returned %s %q, want OK", resp.Status, body)
	}
	return err
}
