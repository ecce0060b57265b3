package nsqd

import (
	"crypto/tls"

	"nsqraft/nsqd/internal/lookup"
)

// newLinks returns the client of the configured nsqlookupds.
func (s *Server) newLinks() *lookup.Client {
	config := lookup.Config{
		Addresses:      s.opts.LookupdTCPAddresses,
		Follow:         s.opts.LookupdFollow,
		DataPath:       s.opts.DataPath,
		Token:          s.opts.LookupdToken,
		ConnectTimeout: s.opts.HTTPConnectTimeout,
		RequestTimeout: s.opts.HTTPRequestTimeout,
		Identity:       s.identity,
		Registrations:  s.registrations,
		State:          s.state,
	}
	if s.opts.LookupdTLS {
		config.TLS = func() *tls.Config { return s.certs.lookupd() } // Open loads them
	}
	return lookup.New(config, &s.dialer, s.log)
}
