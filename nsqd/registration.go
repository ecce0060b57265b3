package nsqd

import (
	"crypto/tls"
	"os"

	"nsqraft/internal/cluster"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/internal/lookup"
)

// newLookupClient returns the client of the configured nsqlookupds.
func (s *Server) newLookupClient() *lookup.Client {
	config := lookup.Config{
		Addresses:      s.opts.LookupdTCPAddresses,
		Follow:         s.opts.LookupdFollow,
		Channels:       lookup.ChannelModes[s.opts.FollowChannels],
		DataPath:       s.opts.DataPath,
		Token:          s.opts.LookupdToken,
		ConnectTimeout: s.opts.HTTPConnectTimeout,
		RequestTimeout: s.opts.HTTPRequestTimeout,
		Identity:       s.identity,
		Registrations:  s.topics.registrations,
		State:          s.state,
		Policies:       s.policies,
		Guarded:        !s.opts.LookupdTrust && (len(s.opts.AuthHTTPAddresses) > 0 || s.opts.AuthFile != ""),
	}
	if s.opts.LookupdTLS {
		config.TLS = func() *tls.Config { return s.certs.lookupd() } // Open loads them
	}
	return lookup.New(config, &s.dialer, s.log)
}

// identity returns the IDENTIFY body for the nsqlookupds.
func (s *Server) identity() wire.Identity {
	host, err := os.Hostname()
	if err != nil {
		host = s.opts.BroadcastAddress
	}
	return wire.Identity{
		Version:          Version,
		Hostname:         host,
		BroadcastAddress: s.opts.BroadcastAddress,
		TCPPort:          broadcastPort(s.opts.BroadcastTCPPort, s.TCPAddr()),
		HTTPPort:         broadcastPort(s.opts.BroadcastHTTPPort, s.HTTPAddr()),
		TopologyZone:     s.opts.TopologyZone,
		TopologyRegion:   s.opts.TopologyRegion,
		Instance:         s.instance,
		ID:               s.dataID,
		FailureDomain:    s.domain,
		Farewell:         true,
		AcceptsPending:   true,
		Token:            s.opts.LookupdToken,
	}
}

// state returns the state reported to the nsqlookupds: draining, failing, or "" if healthy.
func (s *Server) state() string {
	switch {
	case s.Draining():
		return cluster.Draining
	case s.health.count.Load() > 0, s.disk.full():
		return cluster.Failing
	}
	return ""
}

// stateReporter returns a function that notifies the nsqlookupds if state has changed since its
// previous call. Its calls must not overlap.
func (s *Server) stateReporter() func() {
	reported := ""
	return func() {
		if state := s.state(); state != reported {
			reported = state
			s.lookupd.StateChanged()
		}
	}
}

// register reports the creation or deletion of a topic or channel to the nsqlookupds.
func (s *Server) register(e event) {
	if !e.exists || !s.Draining() { // a draining nsqd must not be listed again
		s.lookupd.Notify(e.topic, e.channel, e.exists)
	}
}
