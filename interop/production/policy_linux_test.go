package production

import "fmt"

// viewerCurl starts a request with the certificate that addViewer issues.
const viewerCurl = "curl -s --fail-with-body --cacert tls/ca.pem --cert tls/auditor.pem --key tls/auditor.key "

// addViewer issues a certificate with the role viewer, and waits until all daemons accept it.
func addViewer(s *site) {
	admin := s.machines["admin"]
	admin.run("nsqctl tls issue auditor --role=viewer --dir=tls")
	for n := 1; n <= 3; n++ {
		admin.run(fmt.Sprintf("scp tls/users.toml nsq%d:/etc/nsq/", n))
	}
	for n := 1; n <= 3; n++ {
		admin.await(viewerCurl+fmt.Sprintf("https://nsq%d.example.com:4161/policies", n), `"policies"`)
		admin.await(viewerCurl+fmt.Sprintf("https://nsq%d.example.com:4152/policies", n), `"policies"`)
	}
}

// policies sets, enforces and removes policies with nsqctl and with nsqadmin, and redrives the
// messages that have expired on two hosts.
func policies(s *site) {
	admin := s.machines["admin"]
	const (
		onNSQ1 = " --nsqd-http-address=nsq1.example.com:4151"
		onNSQ2 = " --nsqd-http-address=nsq2.example.com:4151"
	)
	addViewer(s)
	admin.run("nsqctl channel create tasks work && nsqctl channel create tasks log")
	admin.expect(true, []expectation{
		{"nsqctl policy set tasks --channel=work --max-age=1s --dead-letter-topic=tasks.dead --dry-run", ""},
		{"nsqctl policy ls | grep -c tasks || true", "(?m)^0$"},
		{"nsqctl policy set tasks --channel=work --max-age=1s --dead-letter-topic=tasks.dead --yes", ""},
		{"nsqctl policy ls", `tasks.*work.*tasks\.dead`},
		{"nsqctl policy show tasks --channel=work", `tasks\.dead`},
		{"nsqctl pub tasks -m task1" + onNSQ1 + " && nsqctl pub tasks -m task2" + onNSQ2, ""},
	})
	const queued = " --queued | grep ^task | sort | xargs"
	admin.await("nsqctl peek tasks.dead"+queued, "^task1 task2\n$")
	admin.await(request("GET", "/policies", ""), `tasks\.dead`)
	policyRoles(s)
	admin.expect(true, []expectation{
		{"nsqctl policy rm tasks --channel=work --yes", ""},
		{"nsqctl redrive tasks.dead --to=tasks --channel=work --yes", "2 messages"},
		{"nsqctl peek tasks --channel=work" + queued, "^task1 task2\n$"},
		{"nsqctl peek tasks --channel=log" + queued, "^task1 task2\n$"},
	})

	const enforced = viewerCurl + "https://nsq1.example.com:4152/policies"
	admin.run(request("POST", "/policies", "action=set&topic=tasks&channel=log&max_depth=1&overflow=reject&confirmed=1"))
	admin.await(enforced, `"max_depth":1\b`)
	admin.expect(false, []expectation{{"nsqctl pub tasks -m refused --timeout=5s" + onNSQ1, "QUEUE_FULL"}})
	admin.await(request("GET", "/api/policies", ""), `"max_depth":1\b`)
	admin.run(request("POST", "/policies", "action=delete&topic=tasks&channel=log&confirmed=1"))
	admin.await(enforced, `"policies":\[\]`)
	admin.run("nsqctl pub tasks -m accepted" + onNSQ1)
	admin.run("nsqctl topic delete tasks tasks.dead --yes")
}

// deadLetters lists, returns and deletes dead letters with nsqctl and with nsqadmin.
func deadLetters(s *site) {
	admin := s.machines["admin"]
	admin.run("nsqctl channel create mails send && nsqctl policy set mails --max-age=1s --dead-letter-topic=mails.dead --yes")
	admin.run("seq -f mail%g 1 3 | nsqctl pub mails --nsqd-http-address=nsq1.example.com:4151")
	admin.await("nsqctl dead-letter ls mails.dead", `(?s)(mail\d.*){3}`)
	form := func(action, body string) string {
		const filter = "&confirmed=1&counted=until%3D2100-01-01T00:00:00Z%26contains%3D"
		return request("POST", "/dead-letters?topic=mails.dead", "action="+action+"-all"+filter+body)
	}
	admin.run("nsqctl policy update mails --max-age=1h --yes")
	admin.await(viewerCurl+"https://nsq1.example.com:4152/policies", `"max_age":"1h`)
	admin.await(request("GET", "/dead-letters?topic=mails.dead", ""), "mail3")
	admin.expect(true, []expectation{
		{"nsqctl dead-letter count mails.dead", `mails/send +expired +3`},
		{"nsqctl dead-letter delete mails.dead --contains=mail1 --yes", "1 "},
		{form("delete", "mail2"), ""},
		{form("redrive", "mail3"), ""},
		{"nsqctl peek mails --channel=send --queued | grep ^mail | xargs", "^mail3\n$"},
		{"nsqctl dead-letter ls mails.dead | grep -c 'mail[0-9]' || true", "(?m)^0$"},
	})
	admin.run("nsqctl policy rm mails --yes && nsqctl topic delete mails mails.dead --yes")
}

// policyRoles checks that a viewer can read the policy of tasks/work, but can neither change it nor
// redrive its dead letters.
func policyRoles(s *site) {
	const (
		asViewer = "NSQ_TLS_CERT=tls/auditor.pem NSQ_TLS_KEY=tls/auditor.key "
		curl     = viewerCurl + "-X POST "
		refused  = `role \w+ is required, but auditor has role viewer`
	)
	admin := s.machines["admin"]
	admin.expect(false, []expectation{
		{asViewer + "nsqctl policy set tasks --max-depth=1 --yes", refused},
		{asViewer + "nsqctl policy rm tasks --channel=work --yes", refused},
		{asViewer + "nsqctl redrive tasks.dead --to=tasks --channel=work --yes", refused},
		{curl + `-d '{"topic":"tasks","max_depth":1}' https://nsq2.example.com:4161/policy/set`, refused},
		{curl + "'https://nsq2.example.com:4161/policy/delete?topic=tasks&channel=work'", refused},
		{curl + "'https://nsq1.example.com:4152/messages/redrive?topic=tasks.dead&to=tasks&to_channel=log'", refused},
	})
	admin.expect(true, []expectation{
		{`nsqadmin --http-address=127.0.0.1:5171 --lookupd-http-address=https://nsq1.example.com:4161 --http-client-tls-root-ca-file=tls/ca.pem \
			--http-client-tls-cert=tls/auditor.pem --http-client-tls-key=tls/auditor.key >viewer.log 2>&1 & trap 'kill $!; wait' EXIT
			until curl -s http://127.0.0.1:5171/api/policies | grep -q tasks.dead; do sleep 0.2; done
			curl -s -d 'action=delete&topic=tasks&channel=work&confirmed=1' http://127.0.0.1:5171/policies`, refused},
		{asViewer + "nsqctl policy ls | grep -c ^tasks", "(?m)^1$"},
		{asViewer + "nsqctl policy show tasks --channel=work", `tasks\.dead`},
	})
}
