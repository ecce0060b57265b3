package nsqd

import (
	"crypto/tls"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/queue"
)

// newLookupClient returns the client of the configured nsqlookupds.
func (s *Server) newLookupClient(queues *queue.Broker) *lookup.Client {
	config := lookup.Config{
		Fallback:       true,
		Addresses:      s.opts.LookupdTCPAddresses,
		Follow:         s.opts.LookupdFollow,
		Channels:       lookup.ChannelModes[s.opts.FollowChannels],
		DataPath:       s.opts.DataPath,
		FS:             s.fs.FS, // without the meter, because no publish depends on these files
		Token:          s.opts.LookupdToken,
		ConnectTimeout: s.opts.HTTPConnectTimeout,
		RequestTimeout: s.opts.HTTPRequestTimeout,
		Identity:       s.identity,
		Registrations:  queues.Registrations,
		State:          queues.State,
		Unfinished:     queues.Unfinished,
		Policies:       queues.PolicyStore(),
		Guarded:        !s.opts.LookupdTrust && (len(s.opts.AuthHTTPAddresses) > 0 || s.opts.AuthFile != ""),
	}
	if s.opts.LookupdTLS {
		config.TLS = func() *tls.Config { return s.certs.lookupd() } // Open loads them
	}
	return lookup.New(config, &s.dialer, s.log)
}

// identity returns the IDENTIFY body for the nsqlookupds.
func (s *Server) identity() wire.Identity {
	host, err := s.hostname()
	if err != nil {
		host = s.opts.BroadcastAddress
	}
	return wire.Identity{
		Version:          Version,
		Hostname:         host,
		BroadcastAddress: s.opts.BroadcastAddress,
		TCPPort:          listen.BroadcastPort(s.opts.BroadcastTCPPort, s.TCPAddr()),
		HTTPPort:         listen.BroadcastPort(s.opts.BroadcastHTTPPort, s.HTTPAddr()),
		TopologyZone:     s.opts.TopologyZone,
		TopologyRegion:   s.opts.TopologyRegion,
		Instance:         s.instance,
		ID:               s.dataID,
		FailureDomain:    s.domain,
		Farewell:         true,
		AcceptsPending:   true,
		FrequentPings:    true,
		Token:            s.opts.LookupdToken,
	}
}
