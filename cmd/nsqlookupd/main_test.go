package main

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
	"testing/synctest"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/lookupd"
)

func noEnv(string) (string, bool) { return "", false }

func TestExitCodes(t *testing.T) {
	config := filepath.Join(t.TempDir(), "bad.cfg")
	if err := os.WriteFile(config, []byte(`log_level = "zz"`), 0o600); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		args []string
		code int
		out  string // part of the output
	}{
		{[]string{"--version"}, 0, "nsqlookupd v" + lookupd.Version + " (built w/go"},
		{[]string{"-version"}, 0, "nsqlookupd v"},
		{[]string{"-h"}, 0, "--initial-cluster"},
		{[]string{"--no-such-flag"}, 2, "no-such-flag"},
		{[]string{"--log-level=zz"}, 2, "zz"},
		{[]string{"--config=" + config}, 1, "zz"},
		{[]string{"--config=/does/not/exist"}, 1, "/does/not/exist"},
		{[]string{"--log-format=xml"}, 1, "xml"},
		{[]string{"--session-grace=1s"}, 1, "--session-grace"},
		{[]string{"--join=a:1"}, 1, "--data-path"},
		{[]string{"--tcp-address=192.0.2.1:1"}, 1, "failed to instantiate nsqlookupd"},
	}
	for _, tt := range tests {
		var out nsqtest.Output
		if code := program.Run(tt.args, noEnv, &out, &out); code != tt.code {
			t.Errorf("%v: exit code %d, want %d:\n%s", tt.args, code, tt.code, &out)
		}
		out.Await(t, regexp.QuoteMeta(tt.out)) // Run waits only briefly for its last log lines
	}
}

func TestCheckHealth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		ln, err := network.Listen("n1:4161")
		if err != nil {
			t.Fatal(err)
		}
		srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/livez" {
				w.WriteHeader(http.StatusServiceUnavailable)
			}
		})}
		var serving sync.WaitGroup
		serving.Go(func() { srv.Serve(ln) })
		defer serving.Wait()
		defer srv.Close()

		// The check uses the default client. No test of this package runs in parallel.
		dial := func(ctx context.Context, _, address string) (net.Conn, error) {
			return network.Dial(ctx, "client", address)
		}
		http.DefaultClient.Transport = &http.Transport{DialContext: dial}
		defer func() { http.DefaultClient.Transport = nil }()

		for url, want := range map[string]int{"http://n1:4161/livez": 0, "http://n1:4161/readyz": 1, "http://n1:1/": 1, "::": 1} {
			var out bytes.Buffer
			if got := program.Run([]string{"--check-health=" + url}, noEnv, &out, &out); got != want {
				t.Errorf("%s: exit code %d, want %d: %s", url, got, want, out.String())
			}
		}
	})
}
