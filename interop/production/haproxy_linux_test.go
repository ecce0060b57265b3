package production

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
	"golang.org/x/net/dns/dnsmessage"

	"nsqraft/interop/internal/harness"
)

const (
	proxyTCP   = "127.0.0.1:4140"
	proxyHTTP  = "http://127.0.0.1:4141"
	namedHosts = "nsq1.example.com nsq2.example.com nsq3.example.com"
)

// A proxiedSite has HAProxy on app1 and three nsqds, with the files of configure.sh. The nsqds have
// neither members nor replicas, so that a fault affects only one of them.
type proxiedSite struct {
	*site
	app    *machine
	tls    *tls.Config
	topics int // the number of topics that destinations has used
}

// withProxy runs scenario when the nsqds are ready. HAProxy is not started yet.
func withProxy(t *testing.T, hosts string, scenario func(*proxiedSite)) {
	requireDebianServices(t)
	isolated(t, func(s *site) {
		admin := s.machines["admin"]
		admin.run("/usr/share/nsqraft/production/configure.sh " + hosts)
		admin.run("ssh app1 tar -C / -xf - <config/app.tar")
		for i, name := range strings.Fields(hosts) {
			m := s.machines[fmt.Sprint("nsq", i+1)]
			m.run("tar -C / -xf $SITE/admin/root/config/" + name + ".tar")
			m.run("sed -Ei '/^NSQD_(LOOKUPD|COPIES|TAKEOVER|FAILURE|SYNC)/d' /etc/default/nsqd")
			m.restartNSQD()
		}
		scenario(&proxiedSite{site: s, app: s.machines["app1"], tls: s.clientTLS("tls/ca.pem", "tls/app")})
	})
}

func (m *machine) restartNSQD() {
	m.run("systemctl restart nsqd")
	m.await("curl -s http://127.0.0.1:4151/readyz", "^OK")
}

// publishHTTP publishes one message through HAProxy, on a new connection.
func publishHTTP(topic string) error {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: 10 * time.Second}
	response, err := client.Post(proxyHTTP+"/pub?topic="+topic, "", strings.NewReader("hello"))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %q", response.Status, body)
	}
	return err
}

// proxiedProducer returns a producer that connects to HAProxy.
func (s *site) proxiedProducer(credentials *tls.Config) *nsq.Producer {
	return s.producer(proxyTCP, credentials)
}

func (s *site) producer(address string, credentials *tls.Config) *nsq.Producer {
	producer, err := nsq.NewProducer(address, (&client{tls: credentials}).config())
	must(s.t, err)
	producer.SetLogger(nil, nsq.LogLevelError)
	return producer
}

// publishTCP is publishHTTP for the TCP protocol.
func (p *proxiedSite) publishTCP(topic string) error {
	producer := p.proxiedProducer(p.tls)
	defer producer.Stop()
	return producer.Publish(topic, []byte("hello"))
}

// destinations publishes 30 messages, and returns the numbers of the nsqds that received any, as in "13".
func (p *proxiedSite) destinations(publish func(topic string) error) (numbers string, err error) {
	p.topics++
	name := fmt.Sprint("probe", p.topics)
	for range 30 {
		if err := publish(name); err != nil {
			return "", err
		}
	}
	for n := 1; n <= 3; n++ {
		out := p.machines["admin"].run(fmt.Sprintf("curl -sSfk --cert tls/operator.pem --key tls/operator.key 'https://nsq%d:4152/stats?format=json&topic=%s'", n, name))
		var stats struct{ Topics []json.RawMessage }
		must(p.t, json.Unmarshal([]byte(out), &stats))
		if len(stats.Topics) > 0 {
			numbers += fmt.Sprint(n)
		}
	}
	return numbers, nil
}

// awaitDestinations waits until all publishes succeed, and reach exactly the nsqds in want.
func (p *proxiedSite) awaitDestinations(publish func(topic string) error, want string) {
	p.t.Helper()
	harness.Eventually(p.t, limit, "publishes to reach the nsqds "+want, func() error {
		got, err := p.destinations(publish)
		if got != want {
			time.Sleep(500 * time.Millisecond)
			return fmt.Errorf("they reached %q, error %v", got, err)
		}
		return nil
	})
}

func (p *proxiedSite) awaitAllNSQDs() {
	p.t.Helper()
	p.awaitDestinations(p.publishTCP, "123")
	p.awaitDestinations(publishHTTP, "123")
}

func (p *proxiedSite) start() {
	p.t.Helper()
	p.app.run("systemctl restart haproxy")
	p.awaitAllNSQDs()
}

// awaitLog waits until HAProxy's log matches all patterns, and then empties the log.
func (p *proxiedSite) awaitLog(patterns ...string) {
	p.t.Helper()
	for _, pattern := range patterns {
		p.app.await("cat $SITE/app1/haproxy.log", pattern)
	}
	p.app.run(": >$SITE/app1/haproxy.log")
}

// awaitQueries waits until HAProxy has used up its attempts to resolve each name.
func (p *proxiedSite) awaitQueries(dns *nameServer) {
	want := dns.queries.Load() + 24
	harness.Eventually(p.t, limit, "DNS queries", func() error {
		if missing := want - dns.queries.Load(); missing > 0 {
			return fmt.Errorf("%d are missing", missing)
		}
		return nil
	})
}

func clusterZone(first string) *zone {
	return &zone{addresses: map[string]string{"nsq1": first, "nsq2": "10.0.0.2", "nsq3": "10.0.0.3"}}
}

func TestHAProxyStartsBeforeDNS(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		p.app.run(": >/etc/hosts && systemctl start haproxy")
		p.app.await("curl -s "+proxyHTTP+"/ping", "503")
		p.startNameServer().zone.Store(clusterZone("10.0.0.1"))
		p.awaitAllNSQDs()
	})
}

func TestHAProxyFollowsAChangedAddressAndKeepsItWhileDNSFails(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		dns := p.startNameServer()
		dns.zone.Store(clusterZone("10.0.0.1"))
		p.app.run(": >/etc/hosts")
		p.start()

		p.machines["nsq1"].run("ip addr flush dev eth0 && ip addr add 10.0.0.11/24 dev eth0")
		p.machines["admin"].run("sed -i 's/^10.0.0.1 /10.0.0.11 /' /etc/hosts")
		dns.zone.Store(clusterZone("10.0.0.11"))
		p.awaitAllNSQDs()

		dns.zone.Store(nil)
		time.Sleep(30 * time.Second) // HAProxy's default hold time
		for _, failure := range []*zone{nil, {otherwise: dnsmessage.RCodeNameError}, {otherwise: dnsmessage.RCodeRefused}, {otherwise: dnsmessage.RCodeServerFailure}} {
			dns.zone.Store(failure)
			p.awaitQueries(dns)
			p.awaitAllNSQDs()
		}
	})
}

func TestHAProxyUsesNamesThatAreOnlyInTheHostsFile(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		dns := p.startNameServer()
		dns.zone.Store(&zone{otherwise: dnsmessage.RCodeNameError})
		// For a name that DNS has never resolved, HAProxy compares the hold time with its wrapping
		// 32-bit clock. At almost any time, one of these values has expired.
		for _, hold := range []string{"24d", "1ms"} {
			p.app.run("sed -i s/24d/" + hold + "/ /etc/haproxy/haproxy.cfg")
			p.start()
			p.awaitQueries(dns)
			p.awaitAllNSQDs()
		}

		for _, unusable := range []string{"", "nameserver 10.0.1.1"} { // the site has no route to that address
			p.app.run("echo " + unusable + " >/etc/resolv.conf")
			p.start()
		}
	})
}

func TestHAProxyPublishesToHostsGivenAsAddresses(t *testing.T) {
	withProxy(t, "10.0.0.1 10.0.0.2 10.0.0.3", (*proxiedSite).start)
}

func TestHAProxyLogsOnlyFailures(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		p.start()
		if log := p.read(p.app.root + "/haproxy.log"); strings.Contains(log, "/pub") {
			t.Errorf("HAProxy logged successful publishes:\n%s", log)
		}
		publishHTTP("invalid!")
		p.awaitLog(` 400 .*POST /pub\?topic=invalid!`)

		p.machines["admin"].run("for n in 1 2 3; do ssh nsq$n systemctl stop nsqd; done")
		publishHTTP(topic)
		p.publishTCP(topic)
		p.awaitLog(` 503 .*POST /pub\?topic=orders`, `nsqd-tcp nsqd-tcp/.* SC `)
	})
}

func TestHAProxyChecksLeaveNoLinesInTheLogOfNSQD(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		p.app.run("systemctl start haproxy")
		p.app.await("curl -s "+proxyHTTP+"/ping", "^OK")
		time.Sleep(3 * time.Second)
		if log := p.read(p.machines["nsq1"].root + "/nsqd.log"); strings.Contains(log, "10.0.0.254") {
			t.Errorf("nsqd logged the health checks:\n%s", log)
		}
	})
}

func TestHAProxySharesConnectionsAmongHTTPPublishers(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		// Log the source port of each request's connection to nsqd.
		p.app.run(`sed -i -e '/set-log-level/d' -e '/mode http/a log stdout daemon' -e '/timeout http-request/a log-format from=%bp' ` +
			`-e '/mode http/a source 10.0.0.254' /etc/haproxy/haproxy.cfg`)
		p.start()
		p.awaitLog()
		const publishes = 200
		for range publishes {
			must(t, publishHTTP(topic))
		}

		ports := make(map[string]bool)
		for _, port := range regexp.MustCompile(`from=[1-9]\d+`).FindAllString(p.read(p.app.root+"/haproxy.log"), -1) {
			ports[port] = true
		}
		t.Logf("%d publishes used %d connections", publishes, len(ports))
		if len(ports) == 0 || len(ports) > publishes/4 {
			t.Errorf("want 1 to %d connections", publishes/4)
		}
	})
}

func TestHAProxyChecksEachPortThatPublishesUse(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		p.start()
		p.machines["nsq1"].iptables("-A INPUT -p tcp --dport 4150 -j DROP")
		p.awaitLog(`nsqd-tcp/queue1\S* is DOWN.*TCP port`)
		p.awaitDestinations(p.publishTCP, "23")
		p.awaitDestinations(publishHTTP, "123")

		p.machines["nsq2"].iptables("-A INPUT -s 10.0.0.254 -p tcp --dport 4152 -j DROP")
		p.awaitLog(`nsqd-http/queue2\S* is DOWN`)
		p.awaitDestinations(publishHTTP, "13")
	})
}

func TestHAProxyRemovesAnNSQDWithAnExpiredCertificate(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		p.start()
		p.expiredCopy("queue2")
		p.setNSQDCertificate(2, "expired/queue2")
		p.machines["nsq2"].restartNSQD()
		p.awaitDestinations(p.publishTCP, "13")
		p.awaitDestinations(publishHTTP, "13")

		p.setNSQDCertificate(2, "tls/queue2")
		p.awaitAllNSQDs()
	})
}

func TestHAProxyWithARefusedCertificateStillServesTCP(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		admin := p.machines["admin"]
		admin.run("mkdir revoked && mv tls/app.* revoked/ && nsqctl tls issue app --dir=tls")
		p.tls = p.clientTLS("tls/ca.pem", "tls/app")
		p.start()
		admin.run("nsqctl tls revoke revoked/app.pem --dir=tls && ssh nsq3 'cat >/etc/nsq/ca.pem' <tls/ca.pem")
		p.awaitLog(`nsqd-http/queue3\S* is DOWN`)
		p.awaitDestinations(publishHTTP, "12")
		p.awaitDestinations(p.publishTCP, "123")

		p.expiredCopy("app")
		p.setProxyCertificate("expired/app")
		p.awaitLog("nsqd-http'? has no server available")
		p.awaitDestinations(p.publishTCP, "123")
	})
}

func TestHAProxyAvoidsAnNSQDAtItsConnectionLimit(t *testing.T) {
	withProxy(t, namedHosts, func(p *proxiedSite) {
		const maxConnections = 20
		full := p.machines["nsq1"]
		full.appendTo("/etc/default/nsqd", fmt.Sprintf("NSQD_MAX_CONNECTIONS=%d\n", maxConnections))
		full.restartNSQD()
		p.start()

		var conns []net.Conn
		for range maxConnections + 1 {
			conn, err := net.Dial("tcp", "10.0.0.1:4150")
			must(t, err)
			conn.Write(nsq.MagicV2)
			conns = append(conns, conn)
		}
		p.awaitLog(`nsqd-tcp/queue1\S* is stopping`) // unlike DOWN, this state closes no connection
		p.awaitDestinations(p.publishTCP, "23")
		p.awaitDestinations(publishHTTP, "123")

		for _, conn := range conns {
			conn.Close()
		}
		p.awaitAllNSQDs()
	})
}
