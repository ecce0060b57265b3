package interop

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

const neverReached = "If it has exited, start it. If it is running, correct its --broadcast-address or --broadcast-http-port."

func adviceOnNSQDs(o *operator) {
	o.t.Parallel()
	alone := startSubject(o.t, "ours", reachable)
	o.lookupds = []string{alone.http}
	o.sees("One nsqlookupd runs without a cluster.", "To tolerate one failure, run three nsqlookupds with --data-path and --initial-cluster.")
	c := startSwiftCluster(o.t)
	o.lookupds = httpAddrs(c.nodes)
	o.well()
	o.sees("No nsqd is registered.", "Start nsqd with --lookupd-tcp-address.")
	first := startNSQDOf(o.t, "ours", tcpAddrs(c.nodes)...)
	o.well()

	first.signal(syscall.SIGSTOP)
	o.sees("nsqd "+first.http+" is registered, but does not respond.", "Check whether the process is hung or its host is unreachable. If neither is the case, correct its --broadcast-address or --broadcast-http-port.")
	first.signal(syscall.SIGCONT)
	o.well()

	first.restart("--broadcast-address=127.0.0.77")
	o.sees("No nsqd responds.", "Restore the nsqds. See the problem reported for each of them.")
	o.sees("nsqd 127.0.0.77:"+portOf(first.http)+" is registered, but does not respond. The connection was refused.", neverReached)
	o.restarts(first.process, "--broadcast-address=127.0.0.1")
	o.well()

	wrong := startNSQDWith(o.t, "ours", []string{"--broadcast-http-port=" + portOf(c.nodes[0].http)}, c.nodes[0].tcp)
	o.sees("nsqd "+c.nodes[0].http+" returns an unexpected response.", "Check its log, and check that the process at this address is an nsqd. If it is not, correct the nsqd's --broadcast-address or --broadcast-http-port.")
	o.restarts(wrong.process, "--broadcast-http-port=0")
	o.well()

	wrong.restart("--broadcast-tcp-port=" + portOf(freeAddr(o.t)))
	o.await("doctor cannot reach it", func() (string, bool) {
		code, said, _ := nsqctl(o.t, o.lookupds, "doctor")
		return said, code == 1 && strings.Contains(said, "consumers are sent to ") && strings.Contains(said, "broadcast, nsqd "+wrong.http+
			": set the nsqd's --broadcast-address to a name or address that consumers can reach, and --broadcast-tcp-port if the port differs")
	})
	o.sees("nsqd "+wrong.http+" advertises a TCP address at which nothing is listening.", "Set its --broadcast-address to an address that consumers can reach. If the port differs, also set --broadcast-tcp-port.")
	o.restarts(wrong.process, "--broadcast-tcp-port=0")
	o.well()
	o.await("doctor reaches it", func() (string, bool) {
		code, said, _ := nsqctl(o.t, o.lookupds, "doctor")
		return said, code == 0
	})

	lost := startNSQDOf(o.t, "ours", freeAddr(o.t))
	o.flags = []string{"--nsqd-http-address=" + lost.http}
	o.sees("nsqd "+lost.http+" is running, but is not registered with any nsqlookupd.", "Check its log, and check that its --lookupd-tcp-address lists members of the cluster.")
	o.restarts(lost.process, "--lookupd-tcp-address="+c.nodes[2].tcp)
	o.well()

	c.nodes[2].Kill()
	o.sees("nsqd "+lost.http+" is not connected to any running nsqlookupd.", "Give it another --lookupd-tcp-address, or restart the nsqlookupd that it is configured to use.")
	o.restarts(lost.process, "--lookupd-tcp-address="+c.nodes[1].tcp)
	o.await("it is registered", func() (string, bool) {
		_, said := o.status()
		return said, !strings.Contains(said, o.advice)
	})
	c.nodes[2].start()
	o.well()

	c.nodes[1].Kill()
	lost.Kill()
	o.sees("nsqd "+lost.http+" is registered, but does not respond. The connection was refused, and it is not connected to any running nsqlookupd.", "The nsqd or its host has probably crashed. Start it again.")
	c.nodes[1].start()
	lost.start()
	o.well()

	lost.Kill()
	o.sees("nsqd "+lost.http+" does not respond.", "Check that it is running, and that this is its HTTP address.")
	lost.start()
	o.well()
	lost.stop()
	o.flags = nil

	// A clone of the first one's host, with the address that was told of that.
	clone := &nsqd{tcp: "127.0.0.2:" + portOf(first.tcp), http: "127.0.0.2:" + portOf(first.http)}
	clone.process = newProcess(o.t, "clone", first.Bin, append(each("--lookupd-tcp-address", tcpAddrs(c.nodes)),
		"--tcp-address="+clone.tcp, "--http-address="+clone.http, "--broadcast-address=127.0.0.1", "--data-path="+o.t.TempDir())...)
	clone.start()
	o.sees("Several nsqds advertise the address "+first.http, "Give each nsqd a unique --broadcast-address or unique ports.")
	o.restarts(clone.process, "--broadcast-address=127.0.0.2")
	o.well()

	small := startNSQDWith(o.t, "ours", []string{"--max-connections=1"}, tcpAddrs(c.nodes)...)
	for range 2 {
		conn, err := net.Dial("tcp", small.tcp)
		if err != nil {
			o.t.Fatal(err)
		}
		defer conn.Close()
	}
	o.sees("nsqd "+small.http+" has reached its connection limit.", "Raise its --max-connections, or find the clients that open so many connections.")
	o.restarts(small.process, "--max-connections=100")
	o.well()

	old := startNSQD(o.t, tcpAddrs(c.nodes)...)
	o.sees("The nsqds run different versions.", "This is expected during an upgrade. Upgrade the remaining nsqds.")
	old.stop()
	old.Bin = ourBin("nsqd")
	old.start()
	o.well()
}

func adviceOnCopies(o *operator) {
	o.t.Parallel()
	c := startSwiftCluster(o.t)
	o.lookupds = httpAddrs(c.nodes)
	kept := []string{"--copies=2", "--takeover-after=1s"}
	owner := startNSQDWith(o.t, "ours", kept, tcpAddrs(c.nodes)...)
	problem, advice := "nsqd "+owner.http+" has messages that are not replicated.", "Start an nsqd on another host to act as the replica. If one is already running, check the log of the primary."
	o.sees(problem, advice)
	if _, said, _ := nsqctl(o.t, o.lookupds, "doctor"); !strings.Contains(said, problem) {
		o.t.Errorf("nsqctl doctor says\n%s", said)
	}
	o.admin = startOurAdmin(o.t, o.lookupds...)
	o.sees(problem, advice)
	o.admin = ""
	keeper := startNSQDWith(o.t, "ours", kept, tcpAddrs(c.nodes)...)
	o.well()

	fine := func(*nsq.Message) error { return nil }
	orders := consumer(o.t, "orders", fine)
	o.connect(orders, owner)
	o.well()
	owner.publish("orders", "x")
	owner.Kill()
	o.sees("nsqd "+owner.http+" is down, and nsqd "+keeper.http+" has taken over its messages.", "No action is needed. If the primary returns, it delivers only the messages that the replica never received.")
	o.connect(orders, keeper)
	owner.start()
	awaitPing(o.t, owner.process, owner.http)
	o.connect(orders, owner)
	o.well()
	eventually(o.t, readyTimeout, "there are copies again", owner.saysOfCopies("Complete:true"))

	owner.publish("later", "x")
	owner.createChannel("later", "c")
	owner.stop()
	o.sees("nsqd "+owner.http+" is down, and its messages have not failed over yet.", "Start it again. If it is permanently lost, run `nsqctl nsqd takeover` with its address to make the replica deliver its messages.")
	o.nsqctl("nsqd takeover " + owner.http + " --yes")
	o.connect(consumer(o.t, "later", fine), keeper)
	o.sees("nsqd "+owner.http+" is down, and nsqd "+keeper.http+" has taken over its messages.", "No action is needed. If the primary returns, it delivers only the messages that the replica never received.")
	owner.start()
	awaitPing(o.t, owner.process, owner.http)
	o.well()

	eventually(o.t, readyTimeout, "there are copies again", owner.saysOfCopies("Complete:true"))
	owner.publish("last", "x")
	owner.createChannel("last", "c")
	owner.Kill()
	keeper.Kill()
	o.sees("nsqd "+owner.http+" is down, and so is its replica, nsqd "+keeper.http+".",
		"Start the primary again. If its disk is lost, start the replica, which then delivers the messages. If both are permanently lost, silence this problem in nsqadmin or with `nsqctl known`.")
	keeper.start()
	awaitPing(o.t, keeper.process, keeper.http)
	o.sees("nsqd "+owner.http+" is down, and nsqd "+keeper.http+" has taken over its messages.", "No action is needed. If the primary returns, it delivers only the messages that the replica never received.")
	o.connect(consumer(o.t, "last", fine), keeper)
	owner.restart("--takeover-after=5s")
	awaitPing(o.t, owner.process, owner.http)
	o.well()

	eventually(o.t, readyTimeout, "there are copies again", owner.saysOfCopies("Complete:true"))
	owner.publish("left", "x")
	owner.createChannel("left", "c")
	owner.Kill()
	owner.restart("--copies=1", "--data-path="+o.t.TempDir())
	o.sees("The messages of the previous nsqd at "+owner.http+" are not being delivered.",
		"To deliver them, run `nsqctl nsqd takeover` with that address. If the new nsqd uses the --data-path of the previous one, that delivers them twice; in that case, silence this problem instead, in nsqadmin or with `nsqctl known`.")
	o.types(owner.http + " --yes")
	o.connect(consumer(o.t, "left", fine), keeper)
	o.well()
}

func adviceOnGone(o *operator) {
	o.t.Parallel()
	l := startSubject(o.t, "ours", reachable)
	o.lookupds = []string{l.http}
	o.admin = startOurAdmin(o.t, l.http)

	forgets := startNSQDOf(o.t, "ours", l.tcp)
	forgets.publish("memory", "x")
	forgets.createChannel("memory", "c")
	o.sees("Channel memory / c has messages and no consumer.", "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	time.Sleep(5 * time.Second) // so that nsqadmin knows that nobody finishes anything
	forgets.Kill()
	forgets.start()
	o.sees("nsqd "+forgets.http+" restarted and lost messages.", "Check that it uses the same --data-path as before. To keep all messages on disk, set --mem-queue-size=0. This problem is reported for a day unless you silence it in nsqadmin or with `nsqctl known`.")
	o.await("nsqctl, which has not seen it, says so too", func() (string, bool) {
		code, said := o.status()
		return said, code == 1 && strings.HasPrefix(said, "Degraded: nsqd "+forgets.http+" restarted and lost messages\n")
	})
	o.admin = startOurAdmin(o.t, l.http) // nor has this one
	o.sees("nsqd "+forgets.http+" restarted and lost messages.", o.advice)
	o.knows("messages-lost")
	o.calm("nsqd " + forgets.http + " restarted and lost messages")
	forgets.stop()

	d := startNSQDWith(o.t, "ours", []string{"--mem-queue-size=0"}, l.tcp)
	d.publish("orders", "x")
	d.createChannel("orders", "c")
	goOn := make(chan struct{})
	hold := func() { // has a consumer work on the message, until all go on
		o.t.Helper()
		awaitPing(o.t, d.process, d.http)
		o.connect(consumer(o.t, "orders", func(*nsq.Message) error {
			<-goOn
			return nil
		}), d)
	}
	hold()
	eventually(o.t, adviceLimit, "its message is in nsqadmin", func() error {
		a, err := request("GET", o.admin, "/api/topics/orders/c", "")
		if err == nil && !strings.Contains(string(a.body), `"in_flight_count":1,`) {
			err = errors.New(string(a.body))
		}
		return err
	})

	d.signal(syscall.SIGSTOP)
	o.sees("nsqd "+d.http+" does not respond.", "Check its process and its log.")
	d.signal(syscall.SIGCONT)
	o.well()

	const gone = "Start it again to deliver its messages. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl known`."
	d.Kill()
	o.sees("nsqd "+d.http+" is down and holds undelivered messages.", gone)
	d.start()
	hold()
	o.well()

	d.Kill()
	o.sees("nsqd "+d.http+" is down and holds undelivered messages.", gone)
	o.knows("nsqd-gone")
	o.calm("nsqd " + d.http + " ")
	d.start()
	hold()
	o.well()

	l.Kill()
	o.sees("No nsqlookupd responds.", "Start an nsqlookupd.")
	l.start()
	o.well()

	// One that nobody has reached, so that nobody knows what it had.
	d.restart("--broadcast-address=127.0.0.77")
	unreached := "nsqd 127.0.0.77:" + portOf(d.http)
	o.sees(unreached+" is registered, but does not respond.", neverReached)
	d.Kill()
	o.sees(unreached+" disconnected unexpectedly.", "Start it again. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl known`.")
	d.start()
	o.sees(unreached+" is registered, but does not respond.", neverReached)
	o.restarts(d.process, "--broadcast-address=127.0.0.1")
	hold()
	o.well()

	d.restart("--broadcast-address=localhost") // the same nsqd, with its messages
	hold()
	o.await("nsqadmin knows its new address", func() (string, bool) {
		a, err := request("GET", o.admin, "/api/nodes", "")
		return fmt.Sprintf("%s %v", a.body, err), strings.Contains(string(a.body), `"localhost"`)
	})
	o.well()

	mustSend(o.t, "PUT", d.http, "/config/drain", "true")
	o.sees("nsqd localhost:"+portOf(d.http)+" is draining.", "No action is needed. It rejects publishes, and exits when consumers have finished its messages.")
	close(goOn)
	d.ends(0)
	o.well()
}

// startOurAdmin starts our nsqadmin and returns its HTTP address.
func startOurAdmin(t *testing.T, lookupds ...string) string {
	t.Helper()
	addr := freeAddr(t)
	p := newProcess(t, "our-nsqadmin", ourBin("nsqadmin"), append(each("--lookupd-http-address", lookupds), "--http-address="+addr)...)
	p.start()
	awaitPing(t, p, addr)
	return addr
}

func adviceOnConsumers(o *operator) {
	o.t.Parallel()
	l := startSubject(o.t, "ours", reachable)
	o.lookupds = []string{l.http}
	d := startNSQDWith(o.t, "ours", []string{"--msg-timeout=100ms"}, l.tcp)
	fine := func(*nsq.Message) error { return nil }
	var mended atomic.Bool

	d.publish("unread", "x")
	d.publish("unsubscribed", "x")
	d.createTopic("paused")
	d.createTopic("held")
	d.createChannel("held", "c")
	o.nsqctl("topic pause paused")
	o.nsqctl("channel pause held c")
	later := startNSQDOf(o.t, "ours", l.tcp)
	later.createTopic("paused")
	later.createTopic("held")
	later.createChannel("held", "c")
	o.connect(consumer(o.t, "failing", func(*nsq.Message) error {
		if mended.Load() {
			return nil
		}
		return errors.New("out of order")
	}), d)
	d.publish("failing", "x")
	slow := consumer(o.t, "late", func(*nsq.Message) error {
		<-o.t.Context().Done()
		return nil
	})
	o.connect(slow, d)
	d.publish("late", "x")

	o.sees("Topic unsubscribed has messages and no channel.", "Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes.")
	o.connect(consumer(o.t, "unsubscribed", fine), d)
	o.sees("Topic unread has messages and no channel.", "Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes.")
	d.createChannel("unread", "c")
	d.createChannel("unread", "unwanted")
	o.sees("Channel unread / c has messages and no consumer.", "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	reader := consumer(o.t, "unread", fine)
	o.connect(reader, d)
	o.nsqctl("channel delete unread unwanted --yes")
	mustSend(o.t, "POST", later.http, "/topic/unpause?topic=paused", "")
	mustSend(o.t, "POST", later.http, "/channel/unpause?topic=held&channel=c", "")
	o.sees("Topic paused is paused on 1 of 2 nsqds.", "Pause or unpause it on all nsqds.")
	o.nsqctl("topic unpause paused")
	o.sees("Channel held / c is paused on only some nsqds.", "Pause or unpause it on all nsqds.")
	o.nsqctl("channel pause held c")
	o.sees("The consumers of channel failing / c are failing.", "The consumers requeue most messages, which are then redelivered. Check their logs for the cause; adding consumers does not help.")
	mended.Store(true)
	o.sees("Messages of channel late / c are timing out.", "The consumers are hung, or take longer than their message timeout. Check their logs. For slow messages, send TOUCH or raise msg_timeout.")
	slow.Stop()
	o.connect(consumer(o.t, "late", fine, "msg_timeout=10s"), d)
	o.well()

	const findIt = "Consumers normally discover an nsqd within two minutes. If they do not, they query nsqlookupds that do not list it, or cannot reach it at its --broadcast-address."
	later.publish("unread", "x")
	o.sees("Channel unread / c has no consumer on nsqd "+later.http+".", findIt)
	if err := reader.ConnectToNSQLookupd(l.http); err != nil {
		o.t.Fatal(err)
	}
	o.well()

	idle := consumer(o.t, "idle", fine)
	idle.ChangeMaxInFlight(0)
	o.connect(idle, d)
	d.publish("idle", "x")
	o.admin = startOurAdmin(o.t, l.http)
	o.sees("The consumers of channel idle / c are not ready to receive messages.", "The consumers are probably backing off after failures, or are blocked on a dependency. Check their logs.")
	idle.ChangeMaxInFlight(1)
	o.well()

	d.createChannel("idle", "archive")
	d.publish("idle", "x")
	o.sees("Channel idle / archive has messages and no consumer.", "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	o.knows("no-consumer") // it is meant to be so
	o.calm("Channel idle / archive has messages and no consumer\n")
	o.nsqctl("doctor") // has no other opinion
}

// consumer returns one of channel c of topic that never gives up a message, nor pauses after failures, but
// for what settings say, each as key=value.
func consumer(t *testing.T, topic string, handle nsq.HandlerFunc, settings ...string) *nsq.Consumer {
	t.Helper()
	config := nsq.NewConfig()
	config.MaxAttempts, config.MaxBackoffDuration, config.DefaultRequeueDelay = 0, 0, 0
	config.LookupdPollInterval = 100 * time.Millisecond // of reconnects, too
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		if err := config.Set(key, value); err != nil {
			t.Fatal(err)
		}
	}
	c, err := nsq.NewConsumer(topic, "c", config)
	if err != nil {
		t.Fatal(err)
	}
	c.SetLogger(log.New(io.Discard, "", 0), nsq.LogLevelError)
	c.AddHandler(handle)
	t.Cleanup(c.Stop)
	return c
}

func (o *operator) connect(c *nsq.Consumer, d *nsqd) {
	o.t.Helper()
	if err := c.ConnectToNSQD(d.tcp); err != nil && !errors.Is(err, nsq.ErrAlreadyConnected) { // it comes back by itself, too
		o.t.Fatal(err)
	}
}

func adviceOnCertificates(o *operator) {
	o.t.Parallel()
	l := startSubject(o.t, "ours", reachable)
	o.lookupds = []string{l.http}
	cert, key := certificate(o.t)
	d := newProcess(o.t, "nsqd", ourBin("nsqd"), "--lookupd-tcp-address="+l.tcp, "--tcp-address="+freeAddr(o.t), "--http-address="+freeAddr(o.t), "--https-address="+freeAddr(o.t),
		"--broadcast-address=localhost", "--data-path="+o.t.TempDir(), "--tls-required=true", "--tls-cert="+cert, "--tls-key="+key)
	d.start()
	o.sees("does not respond. Its certificate failed verification", "The daemon may be running normally. Give it a certificate that is currently valid and includes this host name.")
	cert, key = certificate(o.t, "localhost")
	d.restart("--tls-cert="+cert, "--tls-key="+key)
	o.sees("does not respond. Its certificate failed verification", "The daemon may be running normally. Specify the CA that signed its certificate: use --tls-root-ca-file for nsqctl, and --http-client-tls-root-ca-file for nsqadmin.")
	o.flags = []string{"--tls-root-ca-file=" + cert}
	o.wantNamed(o.flags...)
	o.well()

	cert, key = certificateUntil(o.t, time.Now().AddDate(0, 0, 20), "localhost")
	d.restart("--tls-cert="+cert, "--tls-key="+key)
	o.flags = []string{"--tls-root-ca-file=" + cert}
	o.sees("A certificate of nsqd localhost:", "Replace the certificate, for example with one from `nsqctl tls issue`. Then send SIGHUP to the daemon to reload it.")
	next, nextKey := certificate(o.t, "localhost")
	if err := errors.Join(os.Rename(next, cert), os.Rename(nextKey, key)); err != nil {
		o.t.Fatal(err)
	}
	d.signal(syscall.SIGHUP)
	o.well()
}
