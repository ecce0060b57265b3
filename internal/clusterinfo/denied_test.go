package clusterinfo

import (
	"crypto/tls"
	"errors"
	"testing"

	"nsqraft/internal/nsqtest"
	"nsqraft/internal/nsqtest/accesstest"
	"nsqraft/internal/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

func TestCredentialsReachAnNSQDWithRoles(t *testing.T) {
	ca := nsqtest.NewAuthority(t)
	for _, name := range []string{"server", "admin", "viewer"} {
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
		n := nsqdtest.StartWith(t, func(o *nsqd.Options) {
			o.TLSCert, o.TLSKey, o.TLSRootCAFile = ca.File("server.pem"), ca.File("server.key"), ca.File("ca.pem")
			o.HTTPSAddress, o.AuthFile = "127.0.0.1:0", accesstest.UsersFile(t)
			o.TLSRequired.UnmarshalText([]byte(required))
		})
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
			c := NewClient(tt.options)
			for range 2 { // the second request uses what the first has revealed
				err := errors.Join(c.MayDrain(t.Context(), n.HTTP), c.Publish(t.Context(), n.HTTP, "t", []byte("x"), 0))
				if (err == nil) != tt.allowed || err != nil && !DeniedRole(err) {
					t.Errorf("--tls-required=%s, %s: %v", required, name, err)
				}
			}
			c.connections.current.Load().CloseIdleConnections()
		}
	}
}
