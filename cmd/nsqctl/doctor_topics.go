package main

import (
	"slices"

	"nsqraft/internal/server/access"
)

// addTopicPermissions reports for each nsqd whether it enforces topic permissions. It omits an nsqd
// without any authentication, which addAccess reports, unless another nsqd enforces them.
func (d *doctor) addTopicPermissions(daemons []*daemonPorts) {
	const (
		manual = " (see docs/operations/tls-and-access-control.md#topic-permissions)"
		enable = "list each application's topics in --auth-file, then add " + access.EnforceKey + " = true as its first line" + manual
	)

	enforcedSomewhere := slices.ContainsFunc(daemons, func(p *daemonPorts) bool { return p.nsqdTCP().TopicPermissions })
	authenticates := func(p access.Port) bool { return p.Authentication != access.Unauthenticated }
	for _, p := range daemons {
		subject := p.program + " " + p.address
		tcp := p.nsqdTCP()
		needsCertificate := tcp.TopicPermissions || tcp.Authentication == access.ByCA
		switch {
		case tcp == access.Port{}:
		case needsCertificate && tcp.TLS == access.TLSOff:
			d.warn("access", subject, "set --tls-cert, --tls-key and --tls-root-ca-file on the nsqd"+manual,
				"--auth-file refuses all TCP clients, because they cannot present a certificate without TLS")
		case needsCertificate && p.trust != nil && !p.trust.Verifies:
			d.warn("access", subject, "set --tls-root-ca-file and --tls-client-auth-policy=require-verify on the nsqd"+manual,
				"--auth-file refuses all TCP clients, because the nsqd does not verify client certificates")
		case tcp.TopicPermissions:
			d.ok("access", subject, "topic permissions are enforced")
		case enforcedSomewhere:
			d.warn("access", subject, "install the same --auth-file on all nsqds"+manual,
				"topic permissions are not enforced, although another nsqd enforces them")
		case tcp.Authentication == access.ByAuthServer:
			d.ok("access", subject,
				"the auth server restricts the topics of TCP clients; topic permissions are not enforced for HTTP publishers")
		case tcp.Authentication == access.ByCA:
			d.warn("access", subject, enable,
				"topic permissions are not enforced: any certificate from the CA can publish and subscribe to every topic")
		case slices.ContainsFunc(p.ports, authenticates):
			d.warn("access", subject, enable, "topic permissions are not enforced: any TCP client can publish and subscribe to every topic")
		}
	}
}

// nsqdTCP returns the TCP port of an nsqd. It returns the zero value for another daemon, or if the
// ports are unknown.
func (p *daemonPorts) nsqdTCP() access.Port {
	for _, port := range p.ports {
		if p.program == "nsqd" && port.Name == "tcp" {
			return port
		}
	}
	return access.Port{}
}
