package main

import (
	"bytes"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

// nsqlookupd treats the client of a proxy as an unlisted host.
func TestUnlistedHostKeepsUpstreamsActions(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		nsqdtest.Start(t, lookupd.TCP).Publish("orders", "1")
		lookupd.AwaitProducers("orders", 1)
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: lookupd.HTTP})
		proxy.Transport = nsqtest.HTTPClient(t).Transport
		address := nsqtest.Serve(t, proxy).Listener.Addr().String()

		for _, tt := range []struct {
			command, want string
			code          int
		}{
			{"topic pause orders", "The registry has not recorded the pause", exitOK},
			{"topic empty orders --yes", "could not be recorded in the audit log", exitOK},
			{"policy set orders --max-age=1h --yes", needsListedHost, exitFailed},
			{"audit ls", needsListedHost, exitFailed},
		} {
			var out bytes.Buffer
			args := append(strings.Fields(tt.command), "--lookupd-http-address="+address)
			code := runInTest(t.Context(), t, args, strings.NewReader(""), &out, &out, noEnvironment)
			if text := out.String(); code != tt.code || !strings.Contains(text, tt.want) || !strings.Contains(text, "--allow-config-from-cidr") {
				t.Errorf("%s: code %d, want %d with %q and the flag:\n%s", tt.command, code, tt.code, tt.want, text)
			}
		}
	})
}

func TestNSQDsOnTheCommandLineAreTrusted(t *testing.T) {
	for line, want := range map[string][]string{
		"nsqd drain a:4151":                        {"a:4151"},
		"pub orders --nsqd-http-address=a:1,b:2":   {"a:1", "b:2"},
		"message ls orders --nsqd=a:1":             {"a:1"},
		"topic describe a --timeout=1s --no-color": nil,
	} {
		cmd, args, err := newRootCommand(newProgram(&console{env: noEnvironment})).Find(strings.Fields(line))
		if err == nil {
			err = cmd.ParseFlags(args)
		}
		if got := namedNSQDs(cmd); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %q, %v; want %q", line, got, err, want)
		}
	}
}
