package production

import (
	"crypto/tls"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// TestSecuredCluster runs the tools, probes and runbooks on a cluster that the manual secured from
// its first start. Each part leaves a complete cluster for the next, until revokedDaemons.
func TestSecuredCluster(t *testing.T) {
	isolated(t, func(s *site) {
		s.startWithoutFailover()
		s.awaitNSQDs()
		s.machines["admin"].await("curl -s http://127.0.0.1:4171/livez", "(?i)^ok")
		s.machines["admin"].run("nsqctl doctor --nsqadmin-http-address=127.0.0.1:4171")
		for _, part := range []func(*site){
			allPortsAuthenticate, probes, prometheusTargets, nsqctlCommands, publishers, queuedMessages, policies, deadLetters, silences, importRegistry, nsqadminActions, failover, removeCopy,
			roles, renewal, revocation, runbooks, addWaitingMember, checkCoverage, revokedDaemons,
		} {
			part(s)
		}
	})
}

// startWithoutFailover starts the recipe's cluster. An automatic failover would precede nsqctl nsqd failover.
func (s *site) startWithoutFailover() {
	s.machines["admin"].run("echo NSQD_TAKEOVER_AFTER=0 >> /usr/share/nsqraft/production/nsqd.default && touch " + packageFile)
	s.followAll(recipePage, recipeSteps[:2]...)
	for n := 1; n <= 3; n++ {
		s.machines[fmt.Sprint("nsq", n)].run("source /etc/nsq/nsqctl.env")
	}
}

// An expectation is a command and a pattern for its output.
type expectation struct{ command, output string }

// expect runs commands that must all succeed, or all fail.
func (m *machine) expect(succeed bool, all []expectation) {
	m.t.Helper()
	for _, e := range all {
		if out, err := m.try(e.command); (err == nil) != succeed || !regexp.MustCompile(e.output).MatchString(out) {
			m.t.Errorf("%s# %s: %v; want success %t and output %q, got:\n%s", m.holder.Name, e.command, err, succeed, e.output, out)
		}
	}
}

func allPortsAuthenticate(s *site) {
	report, _ := s.machines["admin"].try("nsqctl doctor") // also fails for a channel without a consumer
	if regexp.MustCompile(`(warn|fail) +access`).MatchString(report) || strings.Count(report, "all ports authenticate") != 6 {
		s.t.Errorf("on the secured cluster, doctor does not report that all six daemons authenticate:\n%s", report)
	}
}

func probes(s *site) {
	for _, path := range []string{"/ping", "/livez", "/readyz"} {
		s.machines["admin"].run("curl -sf http://nsq1.example.com:4161" + path)
		s.machines["admin"].run("curl -sf http://nsq1.example.com:4151" + path)
		s.machines["admin"].await("nsqadmin --check-health=http://127.0.0.1:4171"+path+" && echo healthy", "healthy")
	}
	s.machines["nsq1"].run("nsqd --check-health='http://127.0.0.1:4151/readyz?publish=true'")
	s.machines["nsq1"].run("nsqlookupd --check-health=http://127.0.0.1:4161/readyz")
}

func nsqctlCommands(s *site) {
	admin := s.machines["admin"]
	admin.await("nsqctl status && echo exit code 0", "exit code 0") // before a channel lacks a consumer
	admin.expect(true, []expectation{
		{"nsqctl topic create orders", ""},
		{"nsqctl channel create orders billing", ""},
		{"seq 1 9 | nsqctl pub orders", "published 9 messages"},
	})
	admin.await("nsqctl channel ls orders", `billing.* 9 `)
	admin.await("nsqctl nsqd replication", `(?s)nsq1.*nsq2.*nsq3`)
	admin.await("nsqctl status", "nsq1|3 nsqds")
	admin.expect(true, []expectation{
		{"nsqctl version", "raft"},
		{"nsqctl topic ls", "orders"},
		{"nsqctl topic describe orders", "billing"},
		{"nsqctl channel describe orders billing", "billing"},
		{"nsqctl peek orders --channel=billing --queued", `(?m)^5$`},
		{"nsqctl nsqd ls", "nsq3.example.com:4151"},
		{"nsqctl nsqd describe nsq1.example.com:4151", "nsq1"},
		{"nsqctl nsqd drain nsq1.example.com:4151 --dry-run", "nothing was changed"},
		{"nsqctl top --count=1", `orders`},
		{"nsqctl config example nsqd > nsqd.cfg && echo 'mem_queue_size = 77' >> nsqd.cfg && nsqctl config check nsqd.cfg", ""},
		{"nsqctl config show nsqd.cfg", `mem.queue.size +77`},
		{"for shell in bash fish powershell zsh; do nsqctl completion $shell; done", "nsqctl"},
		{"nsqctl topic pause orders", ""},
		{"nsqctl topic unpause orders", ""},
		{"nsqctl channel pause orders billing", ""},
		{"nsqctl channel unpause orders billing", ""},
		{"(while sleep 0.3; do nsqctl pub orders -m live; done >/dev/null 2>&1 & trap 'kill $!' EXIT; nsqctl tail orders -n 1; nsqctl peek orders -n 1)", "(?s)live.*live"},
		{"nsqctl topic empty orders --yes", ""},
		{"nsqctl channel empty orders billing --yes", ""},
		{"nsqctl channel delete orders billing --yes", ""},
		{"nsqctl topic delete orders --yes", ""},
		{"nsqctl cluster status", "3 of 3 voters"},
		{"nsqctl cluster members", "n3"},
		{"nsqctl cluster snapshot", ""},
		{"nsqctl cluster transfer", "is now the leader"},
		{"nsqctl cluster wait", ""},
		{"nsqctl cluster stepdown", ""},
		{"nsqctl cluster wait", ""},
		{"nsqctl tls show tls/queue1.pem", "nsq1.example.com"},
		{"nsqctl debug bundle -f bundle.tar.gz && tar tzf bundle.tar.gz", `(?s)nsq1\S+goroutine`},
	})
}

// publishers finds a connected TCP publisher by its address.
func publishers(s *site) {
	producer, err := nsq.NewProducer("nsq1.example.com:4150", (&client{tls: s.clientTLS("tls/ca.pem", "tls/app")}).config())
	must(s.t, err)
	producer.SetLogger(nil, nsq.LogLevelError)
	defer producer.Stop()
	must(s.t, producer.Publish("flood", []byte("drop")))
	s.machines["admin"].await("nsqctl topic publishers flood", `10\.0\.0\.254:\d+ +nsq1`)
	s.machines["admin"].run("nsqctl topic delete flood --yes")
}

// failover moves the message of a crashed nsqd to its replica.
func failover(s *site) {
	admin, lost := s.machines["admin"], s.machines["nsq3"]
	admin.run("nsqctl channel create invoices print")
	admin.run("nsqctl pub invoices -m unpaid --nsqd-http-address=nsq3.example.com:4151")
	lost.await("curl -s http://127.0.0.1:4151/readyz", "^OK$") // the text mentions incomplete replication
	lost.services["nsqd"].Kill()
	admin.await("nsqctl nsqd failover nsq3.example.com:4151 --yes && echo succeeded", "succeeded") // refused while nsq3 is registered
	admin.await("nsqctl peek invoices --channel=print", "unpaid")
	lost.run("systemctl start nsqd")
	lost.await("curl -s http://127.0.0.1:4151/readyz", "^OK")
}

// removeCopy deletes the copy of a stopped nsqd, which then returns with its own message.
func removeCopy(s *site) {
	admin, stopped := s.machines["admin"], s.machines["nsq2"]
	admin.run("nsqctl channel create notes read && nsqctl pub notes -m kept --nsqd-http-address=nsq2.example.com:4151")
	stopped.await("curl -s http://127.0.0.1:4151/readyz", "^OK$")
	stopped.run("systemctl stop nsqd")
	admin.await("nsqctl nsqd remove-copy nsq2.example.com:4151 --yes && echo succeeded", "succeeded")
	stopped.run("systemctl start nsqd")
	admin.await("nsqctl peek notes --channel=read", "kept")
	admin.run("nsqctl topic delete notes --yes")
}

// request returns a command that sends a request to nsqadmin. A body that is not JSON is a form.
func request(method, path, body string) string {
	return fmt.Sprintf("curl -s --fail-with-body -X %s -d '%s' 'http://127.0.0.1:4171%s'", method, body, path)
}

// queuedMessages lists, prioritizes, moves and deletes messages with nsqctl and with nsqadmin.
func queuedMessages(s *site) {
	admin := s.machines["admin"]
	admin.run("nsqctl channel create jobs work && nsqctl channel create failed retry")
	admin.run("seq -f job%g 0 5 | nsqctl pub jobs --nsqd-http-address=nsq1.example.com:4151")
	admin.await("nsqctl message ls jobs work", `(?s)(job\d.*){6}`)
	ids := s.names("", `\b([0-9a-f]{16})\b.*job\d`, admin.run("nsqctl message ls jobs work"))
	admin.await(request("GET", "/waiting?topic=jobs&channel=work", ""), "job5")
	const changedOne = `nsq1\S+ +1 +1\n`
	form := func(action, id string) string {
		return request("POST", "/waiting", "topic=jobs&channel=work&confirmed=1&to=failed&action="+action+"&message=nsq1.example.com:4151+"+id)
	}
	admin.expect(true, []expectation{
		{"nsqctl message get jobs work " + ids[0], "^job0$"},
		{"nsqctl message move jobs work --to=failed --yes " + ids[0], changedOne},
		{"nsqctl message delete jobs work --yes " + ids[1], changedOne},
		{form("move", ids[2]), ""},
		{form("delete", ids[3]), ""},
		{"nsqctl message prioritize jobs work " + ids[4], changedOne},
		{form("hurry", ids[5]), ""},
		{"nsqctl peek jobs --channel=work --queued | grep ^job | sort | xargs", "^job4 job5\n$"},
	})
	admin.await("nsqctl peek failed --channel=retry --queued | grep ^job | sort | xargs", "^job0 job2\n$")
	admin.run("nsqctl topic delete jobs failed --yes")
}

// silences adds and removes a silence with each tool, and looks at it with the other.
func silences(s *site) {
	admin := s.machines["admin"]
	const problem = "id=no-channel|stray|||"
	admin.run("nsqctl pub stray -m unread")
	admin.await("nsqctl status", "Topic stray has messages and no channel")
	admin.run("nsqctl silence topic stray --reason=expected-by-nsqctl")
	admin.await(request("GET", "/", ""), "expected-by-nsqctl")
	admin.run(request("POST", "/known", "action=withdraw&"+problem))
	admin.await("nsqctl silence | grep -c stray", "(?m)^0$")
	admin.run(request("POST", "/known", "for=a+day&why=expected-by-nsqadmin&"+problem))
	admin.await("nsqctl silence ls", "expected-by-nsqadmin")
	admin.run("nsqctl silence delete topic stray && nsqctl topic delete stray --yes")
	admin.await("nsqctl audit ls", "deleted topic stray")
}

// importRegistry copies a channel from an upstream nsqlookupd, which has no TLS.
func importRegistry(s *site) {
	s.shell(`cp ` + harness.UpstreamBin("nsqlookupd") + ` "$SITE/tools/upstream-nsqlookupd"`)
	s.machines["admin"].expect(true, []expectation{
		{`upstream-nsqlookupd --tcp-address=127.0.0.1:5160 --http-address=127.0.0.1:5161 >upstream.log 2>&1 & trap 'kill $!; wait' EXIT
			until curl -sf -X POST 'http://127.0.0.1:5161/channel/create?topic=legacy&channel=early'; do sleep 0.2; done
			nsqctl cluster import 127.0.0.1:5161 --yes`, "imported"},
		{"curl -sf --cacert tls/ca.pem 'https://nsq2.example.com:4161/channels?topic=legacy&consistent=true'", "early"},
	})
}

func nsqadminActions(s *site) {
	admin := s.machines["admin"]
	done := func(method, path, body string) expectation {
		return expectation{request(method, path, body), `^\{"message":""`}
	}
	admin.await(request("GET", "/api/nodes", ""), `(?s)nsq1.*nsq2.*nsq3.*"message":""`)
	admin.expect(true, []expectation{
		done("POST", "/api/topics", `{"topic":"drafts"}`),
		done("POST", "/api/topics", `{"topic":"mail","channel":"send","nodes":["nsq1.example.com:4151"]}`),
		done("POST", "/api/topics/mail", `{"action":"publish","body":"first letter"}`),
	})
	admin.await(request("GET", "/waiting?topic=mail&channel=send", ""), "first letter")
	admin.expect(true, []expectation{
		{"(while sleep 0.3; do nsqctl pub mail -m live; done >/dev/null 2>&1 & trap 'kill $!' EXIT; " + request("GET", "/api/topics/mail/peek?n=1&wait=10s", "") + ")", `"body":"live"`},
		done("POST", "/api/topics/mail", `{"action":"pause"}`),
		done("POST", "/api/topics/mail", `{"action":"unpause"}`),
		done("POST", "/api/topics/mail/send", `{"action":"pause"}`),
		done("POST", "/api/topics/mail/send", `{"action":"unpause"}`),
		done("POST", "/api/topics/mail", `{"action":"empty"}`),
		done("POST", "/api/topics/mail/send", `{"action":"empty"}`),
		done("DELETE", "/api/topics/mail/send", ""),
		done("DELETE", "/api/nodes/nsq1.example.com:4151", `{"topic":"mail"}`),
		done("DELETE", "/api/topics/mail", ""),
		done("POST", "/api/cluster", `{"action":"snapshot","node":"n2"}`),
		done("POST", "/api/cluster", `{"action":"transfer_leadership"}`),
		done("POST", "/api/nodes/nsq2.example.com:4151", `{"action":"drain"}`),
	})
	s.machines["nsq2"].run("systemctl restart nsqd")
	admin.await("curl -s http://nsq2.example.com:4151/readyz", "^OK")
	admin.run("nsqctl cluster wait --members=3")
}

// roles checks that the daemons themselves reject a certificate with a lesser role.
func roles(s *site) {
	admin := s.machines["admin"]
	const as = "NSQ_TLS_CERT=tls/app.pem NSQ_TLS_KEY=tls/app.key "
	const curl = "curl -s --fail-with-body --cacert tls/ca.pem --cert tls/app.pem --key tls/app.key "
	admin.expect(true, []expectation{
		{as + "nsqctl pub orders -m hello --nsqd-http-address=nsq1.example.com:4151", "published 1 message"},
		{as + "nsqctl nsqd ls", "nsq1"},
	})
	admin.await("nsqctl topic ls", "orders")
	admin.expect(false, []expectation{
		{as + "nsqctl nsqd drain nsq1.example.com:4151 --yes", "role admin is required, but app has role publisher"},
		{as + "nsqctl peek orders --queued", "role operator is required"},
		{as + "nsqctl cluster remove n3 --yes", "role admin is required"},
		{curl + "-X POST 'https://nsq1.example.com:4152/topic/empty?topic=orders'", "role operator is required"},
		{curl + "-X POST 'https://nsq1.example.com:4152/copies/take?id=x'", "role admin is required"},
		{curl + "-X POST 'http://nsq1.example.com:4151/topic/empty?topic=orders'", "TLS_REQUIRED"},
	})

	// An nsqd's certificate is valid for its host, and must still not join the cluster.
	const files = "--raft-tls-cert=/etc/nsq/queue1.pem --raft-tls-key=/etc/nsq/queue1.key --raft-tls-ca=/etc/nsq/ca.pem"
	s.machines["nsq1"].expect(true, []expectation{{
		"nsqlookupd --node-id=n9 --data-path=$(mktemp -d -p /var/lib) --tcp-address=:0 --http-address=:0 --raft-address=:5162 " +
			"--broadcast-address=nsq1.example.com --join=nsq2.example.com:4162 " + files + " >join.log 2>&1 & trap 'kill $!; wait' EXIT\n" +
			"until grep -s \"rejected this member's certificate\" join.log; do sleep 0.2; done",
		"rejected",
	}})
	admin.await("cat $SITE/nsq2/nsqlookupd.log", `WARNING: .*raft port.*role member is required, but queue1 has role nsqd`)
	if members := admin.run("nsqctl cluster members"); strings.Contains(members, "n9") {
		s.t.Errorf("an nsqd's certificate has joined the cluster:\n%s", members)
	}
}

// renewal checks that an nsqd presents its renewed certificate without a restart.
func renewal(s *site) {
	s.followWithReload("Renew a certificate")
	renewed := s.clientTLS("tls/ca.pem", "tls/queue1").Certificates[0].Leaf
	conn, err := tls.Dial("tcp", "nsq1.example.com:4152", s.clientTLS("tls/ca.pem", "tls/app"))
	must(s.t, err)
	defer conn.Close()
	if presented := conn.ConnectionState().PeerCertificates[0]; !presented.Equal(renewed) {
		s.t.Errorf("nsq1 presents the certificate %x, want %x", presented.SerialNumber, renewed.SerialNumber)
	}
}

// revocation checks that a connected consumer is disconnected, and cannot return.
func revocation(s *site) {
	config := (&client{tls: s.clientTLS("tls/ca.pem", "tls/app")}).config()
	consumer, err := nsq.NewConsumer(topic, "revoked", config)
	must(s.t, err)
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { return nil }))
	defer consumer.Stop()
	must(s.t, consumer.ConnectToNSQD("nsq1.example.com:4150"))
	s.followWithReload("Revoke a certificate")
	s.machines["admin"].await("cat $SITE/nsq1/nsqd.log", `closing a TLS connection.*the certificate of app was revoked`)
	for deadline := time.Now().Add(limit); consumer.Stats().Connections > 0; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatal("the revoked consumer is still connected")
		}
	}
	producer, err := nsq.NewProducer("nsq1.example.com:4150", config)
	must(s.t, err)
	producer.SetLogger(nil, nsq.LogLevelError)
	defer producer.Stop()
	if producer.Publish(topic, []byte("revoked")) == nil {
		s.t.Error("a revoked certificate can publish")
	}
}

func runbooks(s *site) {
	s.prepareMember(4)
	// The manual says to omit this command on a secured cluster.
	s.follow("operations/cluster-operations.md", "Add or remove a member", "nsq1# nsqctl cluster add nsq4.example.com:4162")
	s.followAll(backupsPage, "Back up the registry", "Restore the registry")
	admin := s.machines["admin"]
	admin.run("nsqctl channel create parcels send")
	admin.run("nsqctl pub parcels -m archived --nsqd-http-address=nsq1.example.com:4151")
	s.followAll(backupsPage, "Back up an nsqd", "Restore or move an nsqd")
	s.follow("operations/cluster-operations.md", "Stop and start the whole cluster")
	admin.await("nsqctl peek parcels --channel=send --queued", "archived")
	admin.await("nsqctl nsqd replication", `(?m)^nsq1\S+ .* in sync`)
	s.machines["nsq2"].services["nsqlookupd"].Kill()
	s.machines["nsq3"].services["nsqlookupd"].Kill()
	s.machines["nsq1"].await("nsqctl cluster status", "lost its quorum|[Nn]o leader")
	s.follow("operations/cluster-operations.md", "Disaster recovery")
	s.follow("operations/cluster-operations.md", "Change a member's address")
	s.machines["admin"].await("nsqctl nsqd ls", `(?s)nsq1.*nsq2.*nsq3`)
}

// addWaitingMember adds nsq4 again with nsqctl, and removes it with nsqadmin.
func addWaitingMember(s *site) {
	admin, added := s.machines["admin"], s.machines["nsq4"]
	added.appendTo("/etc/default/nsqlookupd", "NSQLOOKUPD_NODE_ID=n5\nNSQLOOKUPD_JOIN=wait\n")
	added.run("rm -rf /var/lib/nsqlookupd/*")
	added.run("systemctl start nsqlookupd")
	added.await("curl -s http://127.0.0.1:4161/livez", "^OK")
	admin.run("nsqctl cluster add nsq4.example.com:4162 && nsqctl cluster wait --members=4")
	admin.await(request("GET", "/api/cluster", ""), `"n5"`)
	admin.expect(true, []expectation{{request("POST", "/api/cluster", `{"action":"remove_member","node":"n5"}`), `^\{"message":""`}})
	admin.await("nsqctl cluster status", "3 of 3 voters")
	added.run("systemctl stop nsqlookupd")
}

// revokedDaemons revokes the nsqd and the member on the host of nsq1's replica. That host keeps
// its old CA file, so the others must close the connections.
func revokedDaemons(s *site) {
	admin, primary := s.machines["admin"], s.machines["nsq1"]
	const row = `(?m)^nsq1\S+ +nsq(%s)\S+ .* in sync`
	admin.run("nsqctl channel create secrets vault")
	admin.await("nsqctl nsqd replication", fmt.Sprintf(row, "[23]"))
	revoked := s.names("", fmt.Sprintf(row, "[23]"), admin.run("nsqctl nsqd replication"))[0]
	other := map[string]string{"2": "3", "3": "2"}[revoked]
	const stored = "grep -rqs %s /var/lib/nsqd && echo stored || echo absent"
	publish := func(body, replica string) {
		admin.run("nsqctl pub secrets --nsqd-http-address=nsq1.example.com:4151 -m " + body)
		s.machines["nsq"+replica].await(fmt.Sprintf(stored, body), "stored")
	}
	publish("before-revocation", revoked)

	admin.run(fmt.Sprintf("nsqctl tls revoke tls/queue%s.pem tls/lookup%[1]s.pem --dir=tls", revoked))
	for _, name := range []string{"admin", "nsq" + other, "nsq1"} {
		s.machines[name].run("install -o nsq -m 400 -t /etc/nsq $SITE/admin/root/tls/ca.pem")
	}
	primary.await("cat $SITE/nsq1/nsqd.log", "closing a TLS connection to an nsqlookupd.*lookup"+revoked+" was revoked")
	admin.await("nsqctl nsqd replication", fmt.Sprintf(row, other))
	publish("after-revocation", other)
	s.machines["nsq"+revoked].expect(true, []expectation{{fmt.Sprintf(stored, "after-revocation"), "absent"}})
	admin.await(request("GET", "/api/overview", ""), "lookup"+revoked+" was revoked")
}

// prepareMember gives the host nsqN the certificate and settings of a secured member, and
// installs the new roles on the other members.
func (s *site) prepareMember(n int) {
	s.runBlock(block{lines: []string{
		"admin# nsqctl tls issue lookupN nsqN.example.com 127.0.0.1 --role=member --dir=tls",
		"admin# scp tls/ca.pem tls/users.toml tls/lookupN.pem tls/lookupN.key nsqN:",
		"nsqN# install -D -o nsq -m 400 -t /etc/nsq ca.pem users.toml lookupN.pem lookupN.key",
		"admin# for host in $HOSTS; do scp tls/users.toml $host:/etc/nsq/; done",
	}}.on(n))
	s.runBlock(block{"nsqN:/etc/default/nsqlookupd", []string{s.read("../deploy/production/nsqlookupd.default")}}.on(n))
	s.runBlock(block{lines: []string{"nsqN# sed -i /^NSQLOOKUPD_INITIAL_CLUSTER=/d /etc/default/nsqlookupd"}}.on(n))
}
