package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

func TestListingFailsIfEveryNSQDDeniesIt(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		start := func(networks string) {
			nsqdtest.StartWith(t, func(o *nsqd.Options) {
				o.AllowConfigFromCIDR, o.LookupdTCPAddresses = networks, []string{lookupd.TCP}
			}).Publish("orders", "hello")
		}
		await := func(want int) { // until the nsqds have registered
			nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 10 * time.Millisecond}.NoError(t, func() error {
				var out, stderr bytes.Buffer
				code := runInTest(t.Context(), t, []string{"message", "ls", "orders", "--lookupd-http-address=" + lookupd.HTTP}, strings.NewReader(""), &out, &stderr, noEnvironment)
				if code != want || strings.Count(stderr.String(), "--allow-config-from-cidr") < 2 || strings.Contains(stderr.String(), `\n`) {
					return fmt.Errorf("code %d, want %d; stderr %q", code, want, &stderr)
				}
				return nil
			})
		}
		start("")
		start("")
		await(exitFailed)
		start("127.0.0.0/8")
		await(exitPartial)
	})
}

func TestDenialNamesTheRoleOfTheWholeCommand(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "users.toml")
		if err := os.WriteFile(file, []byte(`anonymous = "publisher"`), 0o600); err != nil {
			t.Fatal(err)
		}
		lookupd := lookupdtest.Start(t)
		outputOf(t, lookupd.HTTP, "channel create dead c")
		nsqdtest.StartWith(t, func(o *nsqd.Options) {
			o.AuthFile, o.LookupdTCPAddresses = file, []string{lookupd.TCP}
		}).Publish("dead", "1")
		lookupd.AwaitProducers("dead", 1)
		for _, tt := range []struct{ command, role, other string }{
			{"redrive dead", "admin", "operator"},
			{"dead-letter delete dead --all --yes", "admin", "operator"},
			{"message delete dead c --all --yes", "admin", "operator"},
			{"message prioritize dead c --all", "operator", "admin"},
			{"dead-letter count dead", "operator", "admin"},
		} {
			var out bytes.Buffer
			code := runInTest(t.Context(), t, append(strings.Fields(tt.command), "--lookupd-http-address="+lookupd.HTTP), strings.NewReader(""), &out, &out, noEnvironment)
			if code != exitFailed || !strings.Contains(out.String(), "role "+tt.role+" is required") || strings.Contains(out.String(), tt.other) {
				t.Errorf("%s: code %d, want a failure that names only the role %s:\n%s", tt.command, code, tt.role, &out)
			}
		}
	})
}
