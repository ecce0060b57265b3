package ops

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"nsqraft/interop/internal/harness"
)

const testSecret = "47110815"

var secretWord = regexp.MustCompile(`(?i)secret|token|passw|credential`)

// An option is a daemon's option, as nsqctl config show reports it.
type option struct{ Flag, Key, Env, Usage string }

// secretsOf returns the options of a daemon whose name or description shows that they hold a
// secret.
func secretsOf(t *testing.T, app string) (secrets []option) {
	t.Helper()
	_, stdout, stderr := harness.NSQCtl(t, nil, "config", "show", "--app", app, "-o", "json", harness.WriteFile(t, "empty.toml", ""))
	var shown struct{ Settings []option }
	if err := json.Unmarshal([]byte(stdout), &shown); err != nil {
		t.Fatalf("%v\n%s", err, stderr)
	}
	for _, o := range shown.Settings {
		if secretWord.MatchString(o.Flag+" "+o.Usage) && o.Flag != "auth-file" { // its value is only a path
			secrets = append(secrets, o)
		}
	}
	return secrets
}

// wantNoSecret fails the test if text contains testSecret.
func wantNoSecret(t *testing.T, where string, text []byte) {
	t.Helper()
	if i := bytes.Index(text, []byte(testSecret)); i >= 0 {
		t.Errorf("%s contains the secret: ...%s...", where, text[max(0, i-100):min(len(text), i+50)])
	}
}

// TestUtilitiesDoNotPrintSecretsInErrors passes an invalid value with a secret to each utility flag
// that accepts secrets.
func TestUtilitiesDoNotPrintSecretsInErrors(t *testing.T) {
	t.Parallel()
	harness.SkipAgainstUpstream(t)
	flag := regexp.MustCompile(`(?m)^  --?(\S+) .+\n((?: {4}.*\n?)+)`)
	all := 0
	for _, app := range harness.Programs {
		if slices.Contains(harness.Daemons, app) {
			continue
		}
		help, _ := harness.RunToExit(t, harness.NSQRaftBin(app), "--help")
		for _, m := range flag.FindAllSubmatch(help, -1) {
			name := string(m[1])
			if !secretWord.Match(m[0]) && !strings.HasSuffix(name, "-opt") { // these flags accept auth_secret
				continue
			}
			all++
			out, exit := harness.RunToExit(t, harness.NSQRaftBin(app), "--"+name+"=auth_secret "+testSecret)
			wantNoSecret(t, app+" --"+name, out)
			if exit == 0 {
				t.Errorf("%s --%s: exit status 0, want a failure: %s", app, name, out)
			}
		}
	}
	if all < 7 {
		t.Errorf("found %d flags that accept secrets, want at least 7", all)
	}
}

// TestDaemonsDoNotExposeSecrets passes each daemon all of its secrets by flag, file and
// environment. The secrets must not appear in its log, its responses or the output of nsqctl.
func TestDaemonsDoNotExposeSecrets(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	lookupd := harness.StartSubject(t, "ours")
	all := 0
	for _, app := range harness.Daemons {
		secrets := secretsOf(t, app)
		all += len(secrets)
		var variables, keys, flags []string
		for _, o := range secrets {
			variables = append(variables, o.Env+"="+testSecret)
			keys = append(keys, o.Key+" = '"+testSecret+"'")
			flags = append(flags, "--"+o.Flag+"="+testSecret)
			for _, wrong := range []string{testSecret, "x" + testSecret, "'" + testSecret + "'\n" + o.Key + " = '" + testSecret + "'"} {
				out, exit := harness.RunToExit(t, harness.NSQRaftBin(app), "--config="+harness.WriteFile(t, "wrong.toml", o.Key+" = "+wrong+"\n"))
				wantNoSecret(t, o.Key+" = "+wrong, out)
				if exit != 1 {
					t.Errorf("%s = %s: exit status %d, want 1: %s", o.Key, wrong, exit, out)
				}
			}
		}
		for way, more := range map[string]struct{ env, args []string }{
			"environment": {variables, nil},
			"file":        {nil, []string{"--config=" + harness.WriteFile(t, "right.toml", strings.Join(keys, "\n"))}},
			"flags":       {nil, flags},
		} {
			if len(secrets) == 0 {
				continue
			}
			t.Run(app+"/"+way, func(t *testing.T) {
				addr := harness.FreeAddr(t)
				args := append(more.env, harness.NSQRaftBin(app), "--http-address="+addr, "--log-level=debug")
				if app == "nsqd" {
					args = append(args, "--tcp-address="+harness.FreeAddr(t), "--data-path="+t.TempDir(), "--broadcast-address=127.0.0.1", "--lookupd-tcp-address="+lookupd.TCP)
				} else {
					args = append(args, "--lookupd-http-address="+lookupd.HTTP)
				}
				p := harness.NewProcess(t, app, "env", append(args, more.args...)...)
				p.MustStart()
				harness.AwaitPing(t, p, addr)
				p.MustSignal(syscall.SIGHUP)
				harness.Eventually(t, harness.StartTimeout, "the daemon reloads", p.Logs("reloaded", 0))
				paths := []string{"/config", "/debug/pprof/cmdline", "/debug/vars", "/info", "/stats?format=json", "/metrics"}
				for _, o := range secrets {
					paths = append(paths, "/config/"+o.Key)
				}
				for _, path := range paths {
					a, err := harness.Request("GET", addr, path, "")
					if err != nil {
						t.Fatal(err)
					}
					wantNoSecret(t, path, a.Body)
					if strings.HasPrefix(path, "/config/") && (a.Status != http.StatusOK || string(a.Body) != "***") {
						t.Errorf("%s: %d %s, want ***", path, a.Status, a.Body)
					}
				}
				if app == "nsqd" && way == "environment" {
					harness.Eventually(t, harness.PropagationTimeout, "the nsqd is registered", func() error {
						a, err := harness.Request("GET", lookupd.HTTP, "/nodes", "")
						if _, port, _ := strings.Cut(addr, ":"); err == nil && !bytes.Contains(a.Body, []byte(port)) {
							err = fmt.Errorf("%s is not in %s", addr, a.Body)
						}
						return err
					})
					for _, command := range []string{"doctor", "status"} {
						_, stdout, stderr := harness.NSQCtl(t, []string{lookupd.HTTP}, "--lookupd-token="+testSecret, command)
						wantNoSecret(t, "nsqctl "+command, []byte(stdout+stderr))
					}
					wantNoSecret(t, "bundle", bundle(t, lookupd.HTTP))
				}
				p.MustStop()
				log, err := os.ReadFile(p.Log)
				if err != nil {
					t.Fatal(err)
				}
				wantNoSecret(t, "log", log)
			})
		}
	}
	if all < 3 {
		t.Errorf("found %d options that hold secrets, want at least 3", all)
	}
}

// bundle returns the decompressed output of nsqctl debug bundle.
func bundle(t *testing.T, lookupd string) []byte {
	t.Helper()
	name := filepath.Join(t.TempDir(), "bundle.tar.gz")
	_, _, stderr := harness.NSQCtl(t, []string{lookupd}, "debug", "bundle", "--file="+name)
	f, err := os.Open(name)
	if err != nil {
		t.Fatalf("%v\n%s", err, stderr)
	}
	defer f.Close()
	unpacked, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	all, err := io.ReadAll(unpacked)
	if err != nil || !bytes.Contains(all, []byte("arguments.txt")) {
		t.Fatalf("reading the bundle returned %v and %d bytes; want an archive with arguments.txt", err, len(all))
	}
	return all
}
