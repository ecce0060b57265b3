package clusterinfo

import (
	"crypto/tls"
	"errors"
	"testing"

	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/accesstest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
)

func TestCredentialsReachAnNSQDWithRoles(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	for _, name := range []string{"admin", "viewer"} {
		ca.Leaf(name)
	}
	presenting := func(names ...string) *tls.Config {
		config := &tls.Config{InsecureSkipVerify: true}
		for _, name := range names {
			config.Certificates = append(config.Certificates, ca.Pair(name))
		}
		return config
	}
	for _, required := range []string{"false", "true"} {
		n := nsqdtest.StartSecured(t, ca, accesstest.UsersFile(t), required)
		for name, tt := range map[string]struct {
			options Options
			allowed bool
		}{
			"no credentials":         {Options{TLS: presenting()}, false},
			"nsqlookupd's token":     {Options{TLS: presenting(), LookupdToken: "admin"}, false},
			"a viewer's token":       {Options{TLS: presenting(), NSQDToken: "viewer"}, false},
			"a viewer's certificate": {Options{TLS: presenting("viewer")}, false},
			"an admin's token":       {Options{TLS: presenting(), NSQDToken: "admin"}, true},
			"an admin's certificate": {Options{TLS: presenting("admin")}, true},
		} {
			tt.options.ConnectTimeout, tt.options.RequestTimeout = testTimeout, testTimeout
			c := NewClient(tt.options)
			for range 2 { // the second request uses the cached discovery
				err := errors.Join(c.MayDrain(t.Context(), n.HTTP), c.Publish(t.Context(), n.HTTP, "t", []byte("x"), 0))
				if (err == nil) != tt.allowed || (err != nil && !DeniedRole(err)) {
					t.Errorf("--tls-required=%s, %s: got %v, want allowed: %t", required, name, err, tt.allowed)
				}
			}
			if got := c.ConsumerTLS(t.Context(), n.HTTP); tt.allowed && (got != nil) != (required == "true") {
				t.Errorf("--tls-required=%s, %s: a consumer uses TLS: %t", required, name, got != nil)
			}
			c.connections.current.Load().CloseIdleConnections()
		}
	}
}
