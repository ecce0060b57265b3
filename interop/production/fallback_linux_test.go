package production

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

const (
	membersFile = "nsqd.members.json"
	// returnLimit is the time after an nsqd's start within which a new consumer must receive its messages.
	returnLimit = 10 * time.Second
)

func TestNSQDReturnsWithoutItsMember(t *testing.T) {
	isolated(t, func(s *site) {
		s.startUnauthenticated()
		s.returnWithoutMembers(&client{site: s})
	})
}

func TestSecuredNSQDReturnsWithoutItsMember(t *testing.T) {
	isolated(t, func(s *site) {
		s.startWithoutFailover()
		s.awaitNSQDs()
		s.machines["admin"].run("install -D -t /etc/nsq tls/ca.pem tls/app.{pem,key}")
		s.returnWithoutMembers(&client{site: s, tls: s.clientTLS("tls/ca.pem", "tls/app")})
	})
}

// returnWithoutMembers makes each nsqd name only its own host's member. Each host then fails in turn, and
// only its nsqd returns.
func (s *site) returnWithoutMembers(c *client) {
	consumer := s.buildManualConsumer(c)
	hosts := machineNames[:3]
	for _, name := range hosts {
		m := s.machines[name]
		m.run("test ! -e /var/lib/nsqd/" + membersFile) // it names all members
		m.appendTo("/etc/default/nsqd", "NSQD_LOOKUPD_TCP_ADDRESS="+name+".example.com:4160\n")
		m.run("systemctl restart nsqd")
		m.await("cat /var/lib/nsqd/"+membersFile, `"clusters".*nsq1\.example.*nsq2\.example.*nsq3\.example`)
	}

	for _, name := range hosts {
		lost := s.machines[name]
		lost.run("nsqctl cluster wait --members=3 --nsqds=3")
		lost.run("ip link set eth0 down")
		lost.run("systemctl kill --signal=KILL nsqlookupd nsqd")
		lost.run("ip link set eth0 up")
		begun := time.Now()
		lost.run("systemctl start nsqd")

		// The topic is new, because the survivors list the topics of the killed process for a while.
		topic := "after-" + name
		p := s.startConsumer(consumer, topic)
		for _, nsqd := range hosts {
			c.publishTo(nsqd, topic, "message of "+nsqd)
		}
		for i, member := range c.members() {
			if hosts[i] != name {
				s.machines["admin"].await("CURL_CA_BUNDLE=/etc/nsq/ca.pem curl -s "+member+"/lookup?topic="+topic, `(tcp_port.*){3}`)
			}
		}
		listed := time.Since(begun)
		s.awaitMessagesOf(hosts, p)
		received := time.Since(begun)
		p.Kill()

		s.t.Logf("%s: listed after %v, consumed after %v", name, listed.Round(time.Millisecond), received.Round(time.Millisecond))
		if received > returnLimit {
			s.t.Errorf("%s: the consumer had all messages after %v, want at most %v", name, received, returnLimit)
		}
		lost.run("systemctl start nsqlookupd")
	}
}

// buildManualConsumer compiles the manual's Go consumer for c's cluster, and returns the program's path. Its
// argument is the topic.
func (s *site) buildManualConsumer(c *client) string {
	source := strings.Join(s.blocks(librariesPage, "Go")[1].lines, "\n") + "\n"
	replace := func(old, with string) {
		if strings.Count(source, old) != 1 {
			s.t.Fatalf("the manual's consumer does not contain %s exactly once:\n%s", old, source)
		}
		source = strings.Replace(source, old, with, 1)
	}
	replace(`"orders"`, "os.Args[1]")
	for i, member := range c.members() {
		replace(fmt.Sprintf("127.0.0.1:4%d61", i+1), member)
	}
	if c.tls != nil {
		replace("nsq.NewConfig()", `secured("app")`)
		replace(`"fmt"`, `"crypto/tls"; "fmt"`)
		source += s.securedExample("go")
	}

	s.write("consumer/main.go", source)
	program := s.dir + "/consumer/consumer"
	harness.BuildExample(s.t, program, s.dir+"/consumer/main.go")
	return program
}

// publishTo publishes to the nsqd on a host, as soon as that accepts the message.
func (c *client) publishTo(name, topic, body string) {
	producer, err := nsq.NewProducer(name+".example.com:4150", c.config())
	must(c.t, err)
	producer.SetLogger(nil, nsq.LogLevelError)
	defer producer.Stop()
	harness.Eventually(c.t, limit, name+" accepts a message", func() error { return producer.Publish(topic, []byte(body)) })
}

// startConsumer starts a program of buildManualConsumer on the host admin.
func (s *site) startConsumer(consumer, topic string) *host.Process {
	p := &host.Process{
		Name: "consumer", Bin: "nsenter", Log: s.dir + "/consumer/" + topic + ".log",
		Args: s.machines["admin"].enter("SSL_CERT_FILE=/etc/nsq/ca.pem exec " + consumer + " " + topic),
	}
	must(s.t, p.Start())
	s.t.Cleanup(p.Kill)
	return p
}

// awaitMessagesOf waits until the consumer p has printed the message of each host. go-nsq sometimes gives a
// new connection its share of MaxInFlight only after 5 s.
func (s *site) awaitMessagesOf(hosts []string, p *host.Process) {
	harness.Eventually(s.t, limit, "the consumer receives from each nsqd", func() error {
		output := s.read(p.Log)
		for _, name := range hosts {
			if !strings.Contains(output, "message of "+name) {
				return errors.New("its output is:\n" + output)
			}
		}
		return nil
	})
}

func TestPreviousAndUpstreamNSQDOpenADataPathWithStoredMembers(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	others := []string{harness.ReleasedBin(t, releases.Previous().Commit, "nsqd"), harness.NSQDBin("stock")}
	c := harness.StartCluster(t)
	c.WaitFallbackReady()
	named, data := c.Nodes[0], t.TempDir()
	d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + data}, named.TCP)
	harness.Eventually(t, limit, "the nsqd stores the members", func() error {
		_, err := os.Stat(filepath.Join(data, membersFile))
		return err
	})
	restartAs := func(bin string) {
		d.Bin = bin
		d.Restart()
		harness.AwaitPing(t, d.Process, d.HTTP)
	}

	d.CreateTopic("orders")
	d.CreateChannel("orders", "billing")
	for i, bin := range others {
		d.Publish("orders", "kept")
		restartAs(bin)
		harness.Eventually(t, limit, bin+" is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), "orders", d.HTTP))
		d.AwaitOrders(i+1, "billing")
	}

	// The file still applies after the next upgrade.
	d.MustStop()
	named.Kill()
	restartAs(harness.NSQDBin("ours"))
	d.CreateTopic("new")
	harness.Eventually(t, limit, "the other members list the nsqd", harness.Listed(harness.HTTPAddrs(c.Without(named)), "new", d.HTTP))
}
