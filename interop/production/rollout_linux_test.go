package production

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestRolloutOfTLSCausesNoFailures secures a cluster under load and rotates its CA, by following
// the manual. No publish or lookup may fail, and no message may be lost.
func TestRolloutOfTLSCausesNoFailures(t *testing.T) {
	isolated(t, func(s *site) {
		s.startUnauthenticated()
		admin, first := s.machines["admin"], s.machines["nsq1"]
		// The channel archive has no consumer until the end, so every nsqd has a backlog.
		l := &ledger{received: map[string]map[string]int{"billing": {}, "archive": {}}}
		for n := 1; n <= 3; n++ {
			for _, request := range []string{"topic/create?", "channel/create?channel=billing&", "channel/create?channel=archive&"} {
				first.run(fmt.Sprintf("curl -sf -X POST 'http://nsq%d.example.com:4151/%stopic=%s'", n, request, topic))
			}
		}
		for n := 1; n <= 3; n++ {
			first.await(fmt.Sprintf("curl -s 'http://nsq%d.example.com:4161/lookup?topic=%s'", n, topic), `(?s)(broadcast_address.*){3}`)
		}
		current := &client{site: s, ledger: l}
		stop := current.start("billing")
		// redeploy replaces the application, starting the new one before it stops the old one.
		redeploy := func(config *tls.Config) {
			current = &client{site: s, ledger: l, tls: config}
			stopOld := stop
			stop = current.start("billing")
			stopOld()
		}

		report, _ := first.try("nsqctl doctor")
		for _, want := range []string{`nsqlookupd \S+ +tcp port 4160, http port 4161: unauthenticated`, `raft port 4162: unauthenticated`, `nsqd nsq3\S+ +tcp port 4150: unauthenticated`, `nsqd nsq3\S+ +http port 4151: unauthenticated`} {
			if !regexp.MustCompile(`warn +access .*` + want).MatchString(report) {
				s.t.Errorf("doctor does not report %q:\n%s", want, report)
			}
		}
		// With the default flags, an nsqd's own host may inspect and drain it, and no other may.
		const drain = "nsqctl --lookupd-http-address=nsq1.example.com:4161 nsqd drain --dry-run "
		first.run(drain + "nsq1.example.com:4151")
		first.run(drain + "127.0.0.1:4151")
		first.await("nsqctl peek orders --channel=archive --queued -n 1", `(?m)^\d+$`)
		if out, err := admin.try(drain + "nsq1.example.com:4151"); err == nil || !strings.Contains(out, "--allow-config-from-cidr") {
			s.t.Errorf("a drain from another host returned %v, want an error that names --allow-config-from-cidr:\n%s", err, out)
		}

		s.followAll("operations/tls-and-access-control.md", "Issue certificates", "Install the files", "1. Enable TLS on the members", "2. Enable TLS on the nsqds", "3. Switch the clients to TLS")
		redeploy(s.clientTLS("tls/ca.pem", "tls/app"))
		s.followAll("operations/tls-and-access-control.md", "4. Require TLS and roles on the members", "5. Require TLS and roles on the nsqds")
		allPortsAuthenticate(s)

		term := func() string {
			return admin.run(`curl -sf --cacert /etc/nsq/ca.pem https://nsq1.example.com:4161/cluster | grep -oE '"term":[0-9]+' | head -1`)
		}
		const bothCAs = "../etc/nsq/ca.pem"
		before := term()
		s.followWithReload("1. Trust both CAs")
		redeploy(s.clientTLS(bothCAs, "tls/app"))
		s.followWithReload("2. Replace the certificates")
		redeploy(s.clientTLS(bothCAs, "new/app"))
		s.followWithReload("3. Remove the old CA")
		redeploy(s.clientTLS("tls/ca.pem", "tls/app"))
		for _, url := range []string{"https://nsq2.example.com:4161/info", "https://nsq2.example.com:4152/info"} {
			admin.run("curl -sf --cacert tls/ca.pem --cert tls/operator.pem --key tls/operator.key " + url)
			if out, err := admin.try("curl -sf --cacert tls/ca.pem --cert old/operator.pem --key old/operator.key " + url); err == nil {
				s.t.Errorf("%s accepts a certificate from the old CA: %s", url, out)
			}
		}
		prometheusTargets(s)
		if after := term(); after != before || !strings.Contains(after, "term") {
			events := admin.run(`cd "$SITE" && grep -E 'raft|leader|reloaded' nsq?/nsqlookupd.log | sort -k2,3 | tail -n 100`)
			s.t.Errorf("the rotation caused an election: %s, then %s\n%s", before, after, events)
		}

		stop()
		current.verify()

		// No daemon has restarted since the rotation, but a revocation must reach its connections.
		admin.run("nsqctl tls revoke tls/queue2.pem tls/lookup2.pem --dir=tls")
		first.run("install -o nsq -m 400 -t /etc/nsq $SITE/admin/root/tls/ca.pem")
		admin.await("cat $SITE/nsq1/nsqlookupd.log", "closing a connection on the raft port.*lookup2 was revoked")
		admin.await("cat $SITE/nsq1/nsqlookupd.log", "queue2 was revoked")
	})
}

// followWithReload follows a step of docs/operations/tls-and-access-control.md that changes files, and waits until every daemon
// has reloaded them without a signal.
func (s *site) followWithReload(heading string) {
	const reloaded = "reloaded the certificates"
	s.follow("operations/tls-and-access-control.md", heading)
	// A daemon may have reloaded between two files. A further change orders the log after all of them.
	before := make(map[string]int)
	for _, m := range s.machines {
		for _, service := range m.services {
			if service.Alive() == nil {
				before[service.Log] = strings.Count(s.read(service.Log), reloaded)
			}
		}
		m.run("touch -c /etc/nsq/ca.pem")
	}
	for log, count := range before {
		harness.Eventually(s.t, limit, "a reload in "+log, func() error {
			if strings.Count(s.read(log), reloaded) == count {
				return fmt.Errorf("it has only %d reloads", count)
			}
			return nil
		})
	}
}
