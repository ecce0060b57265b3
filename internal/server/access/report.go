package access

import "nsqraft/internal/api/cluster"

// A Report is the response to GET /access: how a daemon protects each of its ports.
type Report struct {
	Ports []Port `json:"ports"`

	// ClientTrust is nil for nsqadmin, and for an nsqlookupd without TLS.
	ClientTrust *cluster.ClientTrust `json:"client_trust,omitempty"`

	// UnappliedFiles is set by nsqadmin. nsqd reports them in /stats, and nsqlookupd in /cluster.
	UnappliedFiles []cluster.UnappliedFile `json:"unapplied_files,omitempty"`
}

// A Port describes the protection of one listener.
type Port struct {
	Name           string         `json:"name"`    // tcp, http, https, operator-http or raft
	Address        string         `json:"address"` // the listen address
	TLS            TLSMode        `json:"tls"`
	Authentication Authentication `json:"authentication"`
	Anonymous      string         `json:"anonymous,omitempty"` // with ByRole: the role of clients without credentials, if they have one

	TopicPermissions bool `json:"topic_permissions,omitempty"` // nsqd enforces the topic permissions in its --auth-file
}

// A TLSMode tells whether the clients of a port use TLS.
type TLSMode string

// The values of TLSMode.
const (
	TLSOff      TLSMode = "off"
	TLSOptional TLSMode = "optional"
	TLSRequired TLSMode = "required"
)

// ModeOf returns the TLSMode of a port that offers TLS, requires it, or does neither.
func ModeOf(offered, required bool) TLSMode {
	switch {
	case required:
		return TLSRequired
	case offered:
		return TLSOptional
	}
	return TLSOff
}

// An Authentication is the method by which a port decides what a client may do.
type Authentication string

// The values of Authentication.
const (
	Unauthenticated Authentication = "none"
	ByCA            Authentication = "ca"          // every certificate from the clients' CA has full access
	BySeparateCA    Authentication = "separate-ca" // the Raft port has a CA that does not verify clients
	ByRole          Authentication = "roles"       // --auth-file, or nsqadmin's --admin-user
	ByAuthServer    Authentication = "auth-server" // nsqd's --auth-http-address
)

// HTTPSPortHeader is set in nsqd's 401 response to a plain HTTP request. Its value is the port at
// which the client can present a certificate.
const HTTPSPortHeader = "X-Nsq-Https-Port"

// NSQDListeners holds the options that determine how an nsqd's ports are protected.
type NSQDListeners struct {
	TCP, HTTP, HTTPS string // listen addresses; "": disabled

	HasCertificate                  bool // --tls-cert
	TCPRequiresTLS, HTTPRequiresTLS bool // --tls-required
	VerifiesClients                 bool // --tls-client-auth-policy=require-verify
	HasAuthServer                   bool // --auth-http-address
}

// Ports describes the ports of an nsqd with the Guard g, which may be nil. It omits an HTTP port
// that serves only health probes.
func (l NSQDListeners) Ports(g *Guard) []Port {
	enforced := g.EnforcesTopics()
	port := func(name, address string, mode TLSMode) Port {
		p := Port{Name: name, Address: address, TLS: mode, Authentication: Unauthenticated, TopicPermissions: enforced}
		if mode == TLSRequired && l.VerifiesClients {
			p.Authentication = ByCA
		}
		return p
	}
	ports := []Port{port("tcp", l.TCP, ModeOf(l.HasCertificate, l.TCPRequiresTLS))}
	if l.HasAuthServer {
		ports[0].Authentication = ByAuthServer
	} else if enforced {
		ports[0].Authentication = ByRole
	} else if g != nil && g.closesTCP(g.users.Load()) {
		ports[0].Authentication = ByCA
	}
	if l.HTTP != "" && !l.HTTPRequiresTLS {
		ports = append(ports, g.Describe(port("http", l.HTTP, TLSOff)))
	}
	if l.HTTPS != "" && l.HasCertificate {
		ports = append(ports, g.Describe(port("https", l.HTTPS, TLSRequired)))
	}
	return ports
}
