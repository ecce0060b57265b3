package outage

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"nsqraft/internal/testing/shipped"
	"nsqraft/interop/host"
)

// The shipped HAProxy configurations, relative to the interop module, and their addresses.
const (
	proxyConfigs = "../deploy/haproxy/"
	proxyTCP     = "127.0.0.1:4140"
	proxyHTTP    = "127.0.0.1:4141"
)

// A cluster is the machines and the application's HAProxy. It exists only in the child
// process, and ends with it.
type cluster struct {
	Scenario
	machines []*machine
	tls      *tls.Config // with the application's certificate
	client   *http.Client
}

func (s Scenario) tlsFile(name string) string { return filepath.Join(s.Dir, "tls", name) }

// start creates the hosts, and waits until their daemons are ready.
func (c *cluster) start() error {
	settings, err := shipped.Read(shipped.Production)
	if err != nil {
		return err
	}
	if err := c.setUpApplicationHost(); err != nil {
		return err
	}

	for n := 1; n <= c.hosts(); n++ {
		m, err := newMachine(c.Scenario, settings, n)
		if err != nil {
			return err
		}
		c.machines = append(c.machines, m)
	}
	if err := c.startMachines(); err != nil {
		return err
	}
	if err := c.await("the cluster is ready", c.checkHealthy); err != nil {
		return err
	}
	for _, p := range settings.Policies {
		if err := c.setPolicy(p); err != nil {
			return err
		}
	}

	return c.startProxy()
}

func (c *cluster) startProxy() error {
	if c.DNS {
		if err := c.serveDNS(); err != nil {
			return err
		}
	}

	config, err := c.proxyConfig()
	if err != nil {
		return err
	}
	proxy := &host.Process{Name: "haproxy", Bin: "haproxy", Args: []string{"-f", config}, Log: filepath.Join(c.Dir, "haproxy.log")}
	if err := proxy.Start(); err != nil {
		return err
	}
	return c.await("HAProxy is ready", func() error {
		_, err := c.get("http://" + proxyHTTP + "/ping")
		return err
	})
}

func (c *cluster) startMachines() error {
	if c.Fault == ZoneLoss {
		if err := c.connectZones(); err != nil {
			return err
		}
		return c.startByZone()
	}
	for _, m := range c.machines {
		if err := m.start(); err != nil {
			return err
		}
	}
	return nil
}

// proxyConfig returns the path of HAProxy's configuration. That is the shipped file, or a copy
// whose lists of servers also have the machines after the third.
func (c *cluster) proxyConfig() (string, error) {
	const original = proxyConfigs + "haproxy-tls.cfg"
	if len(c.machines) == members {
		return original, nil
	}
	text, err := os.ReadFile(original)
	if err != nil {
		return "", err
	}

	var extended []byte
	for line := range strings.Lines(string(text)) {
		extended = append(extended, line...)
		if !strings.Contains(line, "server queue3") {
			continue
		}
		for n := members + 1; n <= len(c.machines); n++ {
			extended = append(extended, strings.ReplaceAll(line, "queue3", fmt.Sprint("queue", n))...)
		}
	}
	path := filepath.Join(c.Dir, "haproxy.cfg")
	return path, os.WriteFile(path, extended, 0o644)
}

// setPolicy sets a policy with the first member's certificate, and waits until the nsqds enforce it.
func (c *cluster) setPolicy(p shipped.Policy) error {
	command := []string{c.NSQCtl, "policy", "set", "--yes", "--timeout=1m", "--lookupd-http-address=" + c.machines[0].memberURL(),
		"--tls-root-ca-file=" + c.tlsFile("ca.pem"), "--tls-cert=" + c.tlsFile("lookup1.pem"), "--tls-key=" + c.tlsFile("lookup1.key")}
	return shell(`"$@"`, append(command, p.Args...)...)
}

// setUpApplicationHost creates the network, the CA and the application's credentials.
func (c *cluster) setUpApplicationHost() error {
	err := shell(`nsqctl=$1 dir=$2
		"$nsqctl" tls init --dir="$dir/tls"
		echo 'anonymous = "viewer"' >"$dir/tls/users.toml"
		"$nsqctl" tls issue app --role=publisher --dir="$dir/tls"
		mount -t tmpfs tmpfs /etc/haproxy
		cp "$dir/tls/ca.pem" /etc/haproxy/nsq-ca.pem
		cat "$dir/tls/app.pem" "$dir/tls/app.key" >/etc/haproxy/nsq-client.pem
		echo '127.0.0.1 localhost' >"$dir/hosts"
		mount --bind "$dir/hosts" /etc/hosts
		echo 'nameserver 127.0.0.1' >"$dir/resolv.conf"
		mount --bind "$dir/resolv.conf" /etc/resolv.conf
		ip link set lo up
		ip link add site type bridge
		ip addr add "$3" dev site
		ip link set site up`, c.NSQCtl, c.Dir, applicationAddress)
	if err != nil {
		return err
	}
	certificate, err := tls.LoadX509KeyPair(c.tlsFile("app.pem"), c.tlsFile("app.key"))
	if err != nil {
		return err
	}
	ca, err := os.ReadFile(c.tlsFile("ca.pem"))
	if err != nil {
		return err
	}
	c.tls = &tls.Config{Certificates: []tls.Certificate{certificate}, RootCAs: x509.NewCertPool()}
	if !c.tls.RootCAs.AppendCertsFromPEM(ca) {
		return errors.New("ca.pem contains no certificate")
	}
	c.client = &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{TLSClientConfig: c.tls}}
	return os.Setenv("SSL_CERT_FILE", c.tlsFile("ca.pem")) // for go-nsq's lookups
}

// logs returns the end of each daemon's log.
func (c *cluster) logs() string {
	var text strings.Builder
	paths, _ := filepath.Glob(filepath.Join(c.Dir, "*.log")) // the logs only illustrate an error
	for _, path := range paths {
		fmt.Fprintf(&text, "%s:\n%s", filepath.Base(path), host.Tail(path, 25))
	}
	return text.String()
}
