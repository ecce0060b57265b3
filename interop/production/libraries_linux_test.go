package production

import (
	"crypto/rsa"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

const (
	librariesPage = "getting-started/clients.md"
	clientFiles   = "production/testdata/clients/"
	// pynsqVariable names a directory with the real pynsq, which then replaces the stand-in.
	pynsqVariable = "NSQRAFT_PYNSQ"
)

// TestClientLibraries checks on the recipe's cluster what the manual says that each client library needs.
func TestClientLibraries(t *testing.T) {
	requireDebianServices(t)
	isolated(t, func(s *site) {
		admin := s.machines["admin"]
		admin.run("touch " + packageFile)
		s.follow(recipePage, recipeSteps[0])
		s.follow(librariesPage, "RSA keys")
		admin.run("/usr/share/nsqraft/production/application.sh reports --publish=orders --subscribe=orders")
		s.followAll(recipePage, recipeSteps[1:4]...)
		s.follow(recipePage, applicationSection)
		admin.run("scp tls/shop.{pem,key} app1.example.com:/etc/nsq/ && nsqctl channel create orders billing")
		for n := 1; n <= 3; n++ {
			s.machines[fmt.Sprint("nsq", n)].run("source /etc/nsq/nsqctl.env")
			admin.run(fmt.Sprintf("nsqctl pub orders -m first --nsqd-http-address=nsq%d.example.com:4151", n))
		}
		admin.await("curl -s --cacert tls/ca.pem https://nsq1.example.com:4161/lookup?topic=orders", `(tcp_port.*){3}`)
		s.machines["app1"].await("curl -sd first "+proxyHTTP+"/pub?topic=orders", "^OK$")

		for _, part := range []func(*site){securedGoExample, securedPythonExample, consumersStartWhileAnyMemberFails, nsqdsAreValidForLocalhost, rsaCertificateIsAccepted, plainLookups} {
			part(s)
		}
	})
}

// securedExample returns the code in the given language of the manual's section on secured clients.
func (s *site) securedExample(language string) string {
	for _, b := range s.blocks(librariesPage, "Secured cluster") {
		if b.target == language {
			return strings.Join(b.lines, "\n") + "\n"
		}
	}
	s.t.Fatalf("the manual has no secured example in %s", language)
	return ""
}

func securedGoExample(s *site) {
	s.machines["app1"].expect(true, []expectation{{s.securedGoCommand("run_example"), "received from Go"}})
}

// securedGoCommand compiles the named program with the manual's function, and returns the command that runs it.
func (s *site) securedGoCommand(name string) string {
	s.write("go/main.go", s.read(clientFiles+name+".go"))
	s.write("go/secured.go", `package main; import ("crypto/tls"; "time"; "github.com/nsqio/go-nsq"); `+s.securedExample("go"))
	harness.BuildExample(s.t, s.dir+"/go/"+name, s.dir+"/go/main.go", s.dir+"/go/secured.go")
	return "SSL_CERT_FILE=/etc/nsq/ca.pem $SITE/go/" + name
}

// pynsqDirectory returns a directory with the Python module nsq.
func (s *site) pynsqDirectory() string {
	if dir := os.Getenv(pynsqVariable); dir != "" {
		return dir
	}
	s.shell(`test -d "$SITE/standin" || cp -r ` + clientFiles + `standin "$SITE/"`)
	return s.dir + "/standin"
}

func securedPythonExample(s *site) {
	s.machines["app1"].expect(true, []expectation{{s.securedPythonCommand(), "received from Python"}})
}

// securedPythonCommand returns a command that publishes and consumes a message with the manual's example.
func (s *site) securedPythonCommand() string {
	s.write("python/example.py", s.securedExample("python"))
	s.write("python/run.py", s.read(clientFiles+"run_example.py"))
	return fmt.Sprintf("SSL_CERT_FILE=/etc/nsq/ca.pem PYTHONPATH=%q python3 -B $SITE/python/{run,example}.py", s.pynsqDirectory())
}

// consumersStartWhileAnyMemberFails runs the secured consumers with each member killed, frozen and empty.
func consumersStartWhileAnyMemberFails(s *site) {
	const within = "timeout 10 env " // as "Client configuration" promises
	const raftRules = "ip rule %[1]s sport 4162 blackhole && ip rule %[1]s dport 4162 blackhole"
	goCommand, pythonCommand := s.securedGoCommand("run_consumer"), s.securedPythonCommand()
	tail := regexp.MustCompile(`nsqctl tail drill.*`).FindString(s.read("../docs/getting-started/cluster-setup.md"))
	admin, app := s.machines["admin"], s.machines["app1"]

	for n := 1; n <= 3; n++ {
		member := s.machines[fmt.Sprint("nsq", n)]
		command := func(text string) func() { return func() { member.run(text) } }
		signal := func(sig syscall.Signal) func() {
			return func() { must(s.t, member.services["nsqlookupd"].Signal(sig)) }
		}
		for _, fault := range []struct {
			name       string
			begin, end func()
		}{
			{"killed", command("systemctl kill --signal=KILL nsqlookupd"), command("systemctl start nsqlookupd")},
			{"frozen", signal(syscall.SIGSTOP), signal(syscall.SIGCONT)},
			// The rules keep the member from catching up.
			{"empty", command("systemctl stop nsqlookupd && rm -rf /var/lib/nsqlookupd/* && " + fmt.Sprintf(raftRules, "add") +
				" && systemctl start nsqlookupd"), command(fmt.Sprintf(raftRules, "del"))},
		} {
			topic := fmt.Sprint("drill-", fault.name, n) // an earlier tail's channel could still take the messages
			admin.run("seq 2 | nsqctl pub " + topic)
			// go-nsq can need another 5 s for each nsqd but the first, so every nsqd gets a message.
			admin.run("for n in 1 2 3; do nsqctl pub orders -m next --nsqd-http-address=nsq$n.example.com:4151; done")
			fault.begin()
			for _, consumer := range []struct {
				on *machine
				expectation
			}{
				{app, expectation{within + goCommand, "received a message"}},
				{app, expectation{within + pythonCommand, "received from Python"}},
				{admin, expectation{within + strings.Replace(tail, "drill", topic, 1), `(?m)^2$`}},
			} {
				begun := time.Now()
				consumer.on.expect(true, []expectation{consumer.expectation})
				s.t.Logf("nsq%d %s: %s took %v", n, fault.name, consumer.command, time.Since(begun).Round(100*time.Millisecond))
			}
			fault.end()
			admin.run("nsqctl cluster wait --members=3 --nsqds=3")
		}
	}
}

// nsqdsAreValidForLocalhost verifies each nsqd as nsqjs does behind HAProxy. nsqjs gives Node.js no server
// name, and Node.js then expects localhost.
func nsqdsAreValidForLocalhost(s *site) {
	config := s.clientTLS("tls/ca.pem", "tls/shop")
	config.ServerName = "localhost"
	for _, address := range []string{proxyTCP, "nsq1.example.com:4150", "nsq2.example.com:4150", "nsq3.example.com:4150"} {
		if err := negotiateTLS(address, config); err != nil {
			s.t.Errorf("TLS with the server name localhost at %s: %v", address, err)
		}
	}
}

// negotiateTLS upgrades a new TCP connection to an nsqd. go-nsq would replace the server name of config.
func negotiateTLS(address string, config *tls.Config) error {
	conn, err := net.DialTimeout("tcp", address, limit)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(limit))

	const identity = `{"feature_negotiation":true,"tls_v1":true}`
	request := binary.BigEndian.AppendUint32([]byte("  V2IDENTIFY\n"), uint32(len(identity)))
	if _, err := conn.Write(append(request, identity...)); err != nil {
		return err
	}
	if _, err := nsq.ReadResponse(conn); err != nil {
		return err
	}
	_, err = nsq.ReadResponse(tls.Client(conn, config))
	return err
}

// rsaCertificateIsAccepted publishes with the only kind of key that nsq-ruby can load.
func rsaCertificateIsAccepted(s *site) {
	config := s.clientTLS("tls/ca.pem", "tls/reports")
	pair := config.Certificates[0]
	if _, ok := pair.PrivateKey.(*rsa.PrivateKey); !ok || pair.Leaf.IsCA {
		s.t.Fatalf("the key is a %T and IsCA is %t, want an RSA key and no CA", pair.PrivateKey, pair.Leaf.IsCA)
	}

	producer := s.proxiedProducer(config)
	defer producer.Stop()
	must(s.t, producer.Publish(topic, []byte("rsa")))
}

// plainLookups looks up a topic as nsq-j does, which has no HTTPS. Status must name the remedy, and the
// remedy must open nothing but the anonymous role.
func plainLookups(s *site) {
	const lookUp = "curl -s http://nsq1.example.com:4161/lookup?topic=orders"
	admin := s.machines["admin"]
	admin.await(lookUp+"; nsqctl status", `(?s)TLS_REQUIRED.*A lookup used plain HTTP.*\(topic orders\).*--tls-required=false`)

	s.follow(librariesPage, "Lookups without TLS")
	admin.await(lookUp, `(tcp_port.*){3}`)
	admin.expect(true, []expectation{{"curl -s -X POST http://nsq1.example.com:4161/topic/delete?topic=orders", "UNAUTHORIZED"}})
	allPortsAuthenticate(s)
}
