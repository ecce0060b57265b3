package main

import (
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/server/config"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd"
)

func noEnv(string) (string, bool) { return "", false }

func TestExitCodeAndMessageOfEachStartupError(t *testing.T) {
	dir := t.TempDir()
	config := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return "--config=" + path
	}
	occupied, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer occupied.Close()
	inUse := occupied.Addr().String()

	tests := []struct {
		args []string
		code int
		out  string // part of the output
	}{
		{[]string{"--version"}, 0, "nsqd v" + nsqd.Version + " (built w/go"},
		{[]string{"-version"}, 0, "nsqd v1.3.0"},
		{[]string{"-h"}, 0, "--mem-queue-size"},
		{[]string{"--no-such-flag"}, 2, "no-such-flag"},
		{[]string{"--log-level=zz"}, 2, "zz"},
		{[]string{"--mem-queue-size=many"}, 2, "mem-queue-size"},
		{[]string{"--tls-required=perhaps"}, 2, "tcp-https"},
		{[]string{config("level", `log_level = "zz"`)}, 1, "zz"},
		{[]string{config("strict", `no_such_key = 1`), "--strict-config"}, 1, "no_such_key"},
		{[]string{config("tls", `tls_required = true`)}, 1, "cannot require TLS client connections without TLS key and cert"},
		{[]string{"--config=/does/not/exist"}, 1, "/does/not/exist"},
		{[]string{"--log-format=xml"}, 1, "xml"},
		{[]string{"--node-id=1024"}, 1, "FATAL: failed to instantiate nsqd - --node-id must be [0,1024)"},
		{[]string{"--tls-required"}, 1, "cannot require TLS client connections without TLS key and cert"},
		{[]string{"--mem-queue-size=-1"}, 1, "--mem-queue-size"},
		{[]string{"--output-buffer-timeout=0"}, 1, "--output-buffer-timeout"},
		{[]string{"--statsd-address=127.0.0.1:1", "--statsd-interval=0"}, 1, "--statsd-interval"},
		{[]string{"--data-path=" + filepath.Join(dir, "missing")}, 1, "failed to lock data-path: "},
		{[]string{"--data-path=" + dir, "--tcp-address=" + inUse}, 1, "failed to instantiate nsqd - listen (" + inUse + ") failed - "},
		{[]string{"--check-health=http://127.0.0.1:1/"}, 1, "127.0.0.1:1"},
	}
	for _, tt := range tests {
		var out nsqtest.Output
		if code := program.Run(tt.args, noEnv, &out, &out); code != tt.code {
			t.Errorf("%v: exit code %d, want %d:\n%s", tt.args, code, tt.code, &out)
		}
		out.Await(t, regexp.QuoteMeta(tt.out)) // Run waits only briefly for its last log lines
	}
}

func TestEveryUpstreamFlagAndKeyIsAccepted(t *testing.T) {
	flags := map[string]string{ // sample values by flag; the next map has the flags whose keys have other names
		"auth-http-request-method": "post", "broadcast-address": "a", "broadcast-tcp-port": "1", "broadcast-http-port": "2",
		"data-path": "d", "deflate": "false", "e2e-processing-latency-window-time": "1m", "http-address": "127.0.0.1:0",
		"http-client-connect-timeout": "1s", "http-client-request-timeout": "1s", "https-address": "127.0.0.1:0", "log-level": "warn",
		"log-prefix": "x", "max-body-size": "10", "max-bytes-per-file": "10", "max-channel-consumers": "1", "max-deflate-level": "5",
		"max-heartbeat-interval": "10s", "max-msg-size": "10", "max-msg-timeout": "1m", "max-output-buffer-size": "100",
		"max-output-buffer-timeout": "1s", "max-rdy-count": "1", "max-req-timeout": "1m", "mem-queue-size": "1",
		"min-output-buffer-timeout": "1ms", "msg-timeout": "1s", "output-buffer-timeout": "1ms", "queue-scan-selection-count": "1",
		"queue-scan-worker-pool-max": "1", "snappy": "false", "statsd-address": "a:1", "statsd-exclude-ephemeral": "true",
		"statsd-interval": "1s", "statsd-mem-stats": "false", "statsd-prefix": "p", "statsd-udp-packet-size": "100", "sync-every": "1",
		"sync-timeout": "1s", "tcp-address": "127.0.0.1:0", "tls-cert": "c", "tls-client-auth-policy": "require", "tls-key": "k",
		"tls-min-version": "tls1.3", "tls-required": "tcp-https", "tls-root-ca-file": "r", "verbose": "true", "worker-id": "true",
	}
	names := map[string][2]string{ // key and value by flag
		"node-id": {"id", "7"}, "lookupd-tcp-address": {"nsqlookupd_tcp_addresses", "a:1"}, "auth-http-address": {"auth_http_addresses", "a:1"},
		"e2e-processing-latency-percentile": {"e2e_processing_latency_percentiles", "0.9,0.5"}, "enable-experiment": {"enable_experiment", "topology-aware-consumption"},
	}
	for flag, value := range flags {
		names[flag] = [2]string{strings.ReplaceAll(flag, "-", "_"), value}
	}
	var args []string
	var file strings.Builder
	for flag, name := range names {
		args = append(args, "--"+flag+"="+name[1])
		file.WriteString(name[0] + " = \"" + name[1] + "\"\n")
	}
	path := filepath.Join(t.TempDir(), "nsqd.cfg")
	if err := os.WriteFile(path, []byte(file.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{args, {"--config=" + path, "--strict-config"}} {
		opts := &options{Options: *nsqd.DefaultOptions()}
		remarks, err := config.Load("nsqd", opts, args, noEnv, os.Stderr)
		if err != nil || len(remarks.Warnings) > 0 {
			t.Fatalf("%v: %v, %v", args, remarks, err)
		}
		if err := opts.Validate(); err != nil {
			t.Error(err)
		}
		if opts.NodeID != 7 || len(opts.E2EPercentiles) != 2 || len(opts.LookupdTCPAddresses) != 1 || opts.TLSMinVersion.String() != "tls1.3" {
			t.Errorf("got %+v, want the configured values", opts)
		}
	}
}
