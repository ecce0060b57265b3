package nsqadmin_test

import (
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

func TestOptionsAreReadAndChangedAtRunTime(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		first, second := lookupdtest.Start(t), lookupdtest.Start(t)
		node := nsqdtest.Start(t, second.TCP)
		in := testkit.StartWith(t, first.HTTP)
		for path, want := range map[string]string{
			"/config/nsqlookupd_http_addresses":   `["` + first.HTTP + `"]`,
			"/config/nsqd_http_addresses":         "[]",
			"/config/http_client_request_timeout": "5000000000",
			"/config/statsd_prefix":               "nsq.%s",
			"/config/proxy_graphite":              "false",
			"/config/admin_users":                 "[]",
		} {
			if got := in.Get(path); got.Status != 200 || got.Body != want {
				t.Errorf("%s: %d %s, want %s", path, got.Status, got.Body, want)
			}
		}
		if got := in.Do("PUT", "/config/log_level", "debug"); got.Body != "1" {
			t.Errorf("log level %s, want 1", got.Body)
		}
		addresses := `["` + second.HTTP + `"]`
		if got := in.Do("PUT", "/config/nsqlookupd_http_addresses", addresses); got.Body != addresses {
			t.Errorf("addresses %s, want %s", got.Body, addresses)
		}
		in.Await("/api/nodes", "the nsqd of the other nsqlookupd", testkit.Contains(node.HTTP))
	})
}

func TestConfigIsRestrictedToTheAllowedNetworks(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for cidr, want := range map[string]int{"": 200, "127.0.0.1/8": 200, "192.0.2.0/24": 403, "::/0": 403} {
			in := testkit.Start(t, func(o *nsqadmin.Options) {
				o.NSQDHTTPAddresses = []string{"127.0.0.1:1"}
				o.AllowConfigFromCIDR = cidr
			})
			if got := in.Get("/config/log_level"); got.Status != want {
				t.Errorf("--allow-config-from-cidr %q: %d, want %d", cidr, got.Status, want)
			}
			if got := in.Do("PUT", "/config/log_level", "warn"); got.Status != want {
				t.Errorf("--allow-config-from-cidr %q: %d to PUT, want %d", cidr, got.Status, want)
			}
		}
	})
}
