package outage

import (
	"crypto/tls"
	"fmt"

	"nsqraft/internal/testing/shipped"
)

// PublishAddress is HAProxy's address for TCP publishers.
const PublishAddress = proxyTCP

// A Site describes the three hosts to a caller that runs its own load. Only the function of a
// host.Isolated may create one, because that changes the network and the mounts.
type Site struct {
	Hosts  []Host
	CA     string      // path of the CA's certificate
	Client *tls.Config // with the application's certificate
	Admin  *tls.Config // with a certificate that may use every route
}

// A Host is one machine of a Site.
type Host struct {
	Name      string // in DNS
	Namespace string // path of its network namespace
	Disk      string // directory for its data, which the hosts share unless they have volumes
	Cert, Key string // paths of a certificate for Name, valid for servers and clients
}

// StartSite starts the cluster of s and HAProxy, and applies no fault.
func StartSite(s Scenario) (Site, error) {
	c := &cluster{Scenario: s}
	if err := c.start(); err != nil {
		return Site{}, err
	}
	return c.site()
}

// EmptySite creates the same hosts and certificates as StartSite, but starts no daemon.
func EmptySite(s Scenario) (Site, error) {
	c := &cluster{Scenario: s}
	if err := c.setUpApplicationHost(); err != nil {
		return Site{}, err
	}
	for n := 1; n <= 3; n++ {
		m, err := newMachine(s, shipped.Settings{}, n)
		if err != nil {
			return Site{}, err
		}
		c.machines = append(c.machines, m)
	}
	return c.site()
}

func (c *cluster) site() (Site, error) {
	member, err := tls.LoadX509KeyPair(c.tlsFile("lookup1.pem"), c.tlsFile("lookup1.key"))
	if err != nil {
		return Site{}, err
	}
	s := Site{CA: c.tlsFile("ca.pem"), Client: c.tls, Admin: &tls.Config{Certificates: []tls.Certificate{member}, RootCAs: c.tls.RootCAs}}
	for i, m := range c.machines {
		identity := c.tlsFile(fmt.Sprint("queue", i+1))
		s.Hosts = append(s.Hosts, Host{Name: m.queue, Namespace: m.namespace, Disk: m.disk, Cert: identity + ".pem", Key: identity + ".key"})
	}
	return s, nil
}
