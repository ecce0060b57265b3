//go:build long

package production

import (
	"fmt"
	"net"
	"syscall"
	"time"

	"github.com/nsqio/go-nsq"
)

// A situation is an event in the life of the recipe's cluster, with the verdict that its operator expects.
type situation struct {
	name    string
	stops   outage   // what the applications must observe
	want    severity // of the worst problem
	culprit string   // a pattern that a problem of that severity must match
	cause   func(*operation)
	repair  func(*operation) // nil if there is nothing to repair
}

// situations run in this order. The severities follow docs/operations/monitoring.md: an application
// that cannot publish is down, and a channel without progress or reduced redundancy is degraded.
var situations = []situation{
	{
		name: "application-added", want: healthy,
		cause: func(o *operation) { o.permit("reports --subscribe='logs.*'") },
	},
	{
		name: "staging-client-connects-to-production", want: healthy,
		cause: func(o *operation) {
			o.admin.run("nsqctl tls init --dir=staging && nsqctl tls issue shop --dir=staging")
			stranger := o.proxiedProducer(o.clientTLS("tls/ca.pem", "staging/shop"))
			o.apps.repeat("stranger", stranger.Stop, func() {
				if stranger.Publish(topic, []byte("test")) == nil {
					o.t.Error("a certificate of another CA can publish")
				}
				if conn, err := net.Dial("tcp", "nsq1.example.com:4152"); err == nil {
					conn.Close()
				}
			})
		},
		repair: func(o *operation) { o.apps.stop("stranger") },
	},
	{
		name: "nsqd-certificates-renewed", want: healthy,
		cause: func(o *operation) {
			for n := 1; n <= 3; n++ {
				o.admin.run(fmt.Sprintf("rm tls/queue%d.* && nsqctl tls issue queue%[1]d nsq%[1]d.example.com 127.0.0.1 --dir=tls", n))
				o.setNSQDCertificate(n, fmt.Sprint("tls/queue", n))
			}
		},
	},
	{
		name: "auth-file-with-a-typing-error", want: degraded, culprit: `nsq2|\bn2\b`,
		cause:  func(o *operation) { o.host(2).appendTo("/etc/nsq/users.toml", "[users.new\n") },
		repair: func(o *operation) { o.install("users.toml") },
	},
	{
		name: "certificate-installed-on-the-wrong-host", want: degraded, culprit: "nsq3",
		cause:  func(o *operation) { o.setNSQDCertificate(3, "tls/queue1") },
		repair: func(o *operation) { o.setNSQDCertificate(3, "tls/queue3") },
	},
	{
		name: "publisher-certificate-has-three-days-left", want: degraded, culprit: "shop",
		cause: func(o *operation) {
			o.admin.run("rm tls/shop.* && nsqctl tls issue shop --days=3 --dir=tls")
			o.apps.startShop(smallMessage)
		},
		repair: func(o *operation) {
			o.admin.run("rm tls/shop.* && nsqctl tls issue shop --dir=tls")
			o.apps.startShop(smallMessage)
		},
	},
	{
		name: "proxy-certificate-expired", stops: outage{HTTP: true}, want: down, culprit: `\bweb\b`,
		cause: func(o *operation) {
			o.expiredCopy("web")
			o.setProxyCertificate("expired/web")
		},
		repair: func(o *operation) { o.setProxyCertificate("tls/web") },
	},
	{
		name: "two-members-frozen", want: down, culprit: "quorum|leader",
		cause:  func(o *operation) { o.signal("nsqlookupd", syscall.SIGSTOP, 1, 2) },
		repair: func(o *operation) { o.signal("nsqlookupd", syscall.SIGCONT, 1, 2) },
	},
	{
		name: "disk-nearly-full", want: degraded, culprit: "nsq1.*disk|disk.*nsq1",
		cause:  func(o *operation) { o.host(1).run("mount -o remount,size=600M /var/lib/nsqd") },
		repair: func(o *operation) { o.host(1).run("mount -o remount,size=16G /var/lib/nsqd") },
	},
	{
		name: "consumer-certificate-revoked", stops: outage{Delivery: true}, want: degraded, culprit: "revoked",
		cause: func(o *operation) {
			o.admin.run("nsqctl tls revoke tls/billing.pem --dir=tls")
			o.install("ca.pem")
		},
		repair: func(o *operation) {
			o.admin.run("rm tls/billing.* && nsqctl tls issue billing --dir=tls")
			o.apps.startBilling(nil)
		},
	},
	{
		name: "consumer-database-is-down", stops: outage{Delivery: true}, want: degraded, culprit: "consumers-fail",
		cause: func(o *operation) {
			o.apps.startBilling(func(m *nsq.Message) { m.RequeueWithoutBackoff(15 * time.Second) })
		},
		repair: func(o *operation) { o.apps.startBilling(nil) },
	},
	{
		name: "consumer-permission-misspelled", stops: outage{Delivery: true}, want: degraded, culprit: "denied|permission",
		cause:  func(o *operation) { o.permit("billing --subscribe=order,click") },
		repair: func(o *operation) { o.permit("billing --subscribe=orders,clicks") },
	},
	{
		name: "host-stopped-for-a-reboot", want: degraded, culprit: "nsq2.*not failed over",
		cause: func(o *operation) {
			// The deferral keeps a message on the host, although the consumer keeps up.
			o.admin.run("nsqctl pub clicks -m deferred --defer=30s --nsqd-http-address=nsq2.example.com:4151")
			o.host(2).run("systemctl stop nsqlookupd nsqd")
		},
		repair: func(o *operation) { o.host(2).run("systemctl start nsqlookupd nsqd") },
	},
	{
		name: "host-unplugged", want: degraded, culprit: `nsq2|\bn2\b`,
		cause:  func(o *operation) { o.shell("ip link set to2 nomaster") },
		repair: func(o *operation) { o.shell("ip link set to2 master site") },
	},
	{
		name: "publisher-permission-removed", stops: outage{TCP: true}, want: down, culprit: "shop|orders",
		cause:  func(o *operation) { o.permit("shop --publish=refunds") },
		repair: func(o *operation) { o.permit("shop --publish=orders") },
	},
	{
		name: "firewall-blocks-replication", stops: outage{TCP: true, HTTP: true, Delivery: true}, want: down, culprit: "replica|copies",
		cause: func(o *operation) {
			for n := 1; n <= 3; n++ {
				o.host(n).iptables("-A INPUT -s 10.0.0.0/30 -p tcp --dport 4150:4152 -j DROP")
			}
		},
		repair: func(o *operation) {
			for n := 1; n <= 3; n++ {
				o.host(n).iptables("-F")
			}
		},
	},
	{
		name: "paused-channel-reaches-its-limit", stops: outage{TCP: true}, want: down, culprit: "queue-full",
		cause: func(o *operation) {
			o.admin.run("nsqctl policy update orders --channel=billing --max-depth=10 --yes && nsqctl channel pause orders billing")
		},
		repair: func(o *operation) {
			o.admin.run("nsqctl policy update orders --channel=billing --max-depth=100000 --yes && nsqctl channel unpause orders billing")
		},
	},
	{
		// The tools report only degraded; see the limitations in docs/reference/health-checks.md.
		name: "release-sends-oversized-messages", stops: outage{TCP: true}, want: down, culprit: "large|size",
		cause:  func(o *operation) { o.apps.startShop(1<<20 + 1) },
		repair: func(o *operation) { o.apps.startShop(smallMessage) },
	},
	{
		// The third nsqd has no replica. The full ones still accept publishes while the consumer keeps up.
		name: "two-disks-full", want: down, culprit: "disk",
		cause: func(o *operation) {
			for n := 2; n <= 3; n++ {
				o.host(n).run("mount -o remount,size=96M /var/lib/nsqd; ! cat /dev/zero >/var/lib/nsqd/core")
			}
		},
		repair: func(o *operation) {
			for n := 2; n <= 3; n++ {
				o.host(n).run("rm /var/lib/nsqd/core; mount -o remount,size=16G /var/lib/nsqd")
			}
		},
	},
	{
		name: "bad-setting-rolled-out-to-all-nsqds", stops: outage{TCP: true, HTTP: true, Delivery: true}, want: down, culprit: "no-nsqd",
		cause: func(o *operation) {
			for n := 1; n <= 3; n++ {
				o.host(n).run("echo NSQD_MSG_TIMEOUT=soon >>/etc/default/nsqd; systemctl restart nsqd")
			}
		},
		repair: func(o *operation) {
			for n := 1; n <= 3; n++ {
				o.host(n).run("sed -i /=soon/d /etc/default/nsqd; systemctl kill --signal=KILL nsqd; systemctl start nsqd")
			}
		},
	},
	{
		name: "leadership-moved-and-proxy-restarted", want: healthy,
		cause: func(o *operation) { o.admin.run("nsqctl cluster transfer && ssh app1 systemctl restart haproxy") },
	},
}
