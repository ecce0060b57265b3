package ops

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

const neverReached = "If it has exited, start it. If it is running, correct its --broadcast-address or --broadcast-http-port."

func adviceOnNSQDs(o *harness.Operator) {
	o.T.Parallel()
	alone := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{alone.HTTP}
	o.AwaitProblem("One nsqlookupd runs without a cluster.", "To tolerate one failure, run three nsqlookupds with --data-path and --initial-cluster.")
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	o.AwaitHealthy()
	o.AwaitProblem("No nsqd is registered.", "Start nsqd with --lookupd-tcp-address.")
	first := harness.StartNSQDOf(o.T, "ours", harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()

	first.Halt()
	o.AwaitProblem("nsqd "+first.HTTP+" is registered, but does not respond.", "Check whether the process is hung or its host is unreachable. If neither is the case, correct its --broadcast-address or --broadcast-http-port.")
	first.MustSignal(syscall.SIGCONT)
	o.AwaitHealthy()

	first.Restart("--broadcast-address=127.0.0.77")
	o.AwaitProblem("No nsqd responds.", "Restore the nsqds. See the problem reported for each of them.")
	o.AwaitProblem("nsqd 127.0.0.77:"+harness.PortOf(first.HTTP)+" is registered, but does not respond. The connection was refused.", neverReached)
	o.Restart(first.Process, "--broadcast-address=127.0.0.1")
	o.AwaitHealthy()

	wrong := harness.StartNSQDWith(o.T, "ours", []string{"--broadcast-http-port=" + harness.PortOf(c.Nodes[0].HTTP)}, c.Nodes[0].TCP)
	o.AwaitProblem("nsqd "+c.Nodes[0].HTTP+" returns an unexpected response.", "Check its log, and check that the process at this address is an nsqd. If it is not, correct the nsqd's --broadcast-address or --broadcast-http-port.")
	o.Restart(wrong.Process, "--broadcast-http-port=0")
	o.AwaitHealthy()

	wrong.Restart("--broadcast-tcp-port=" + harness.PortOf(harness.FreeAddr(o.T)))
	o.Await("nsqctl doctor reports the unreachable nsqd", func() (string, bool) {
		code, output, _ := harness.NSQCtl(o.T, o.Lookupds, "doctor")
		return output, code == 1 && strings.Contains(output, "consumers are sent to ") && strings.Contains(output, "broadcast, nsqd "+wrong.HTTP+
			": set the nsqd's --broadcast-address to a name or address that consumers can reach, and --broadcast-tcp-port if the port differs")
	})
	o.AwaitProblem("nsqd "+wrong.HTTP+" advertises a TCP address at which nothing is listening.", "Set its --broadcast-address to an address that consumers can reach. If the port differs, also set --broadcast-tcp-port.")
	o.Restart(wrong.Process, "--broadcast-tcp-port=0")
	o.AwaitHealthy()
	o.Await("nsqctl doctor reports no problem", func() (string, bool) {
		code, output, _ := harness.NSQCtl(o.T, o.Lookupds, "doctor")
		return output, code == 0
	})

	lost := harness.StartNSQDWith(o.T, "ours", []string{harness.NoFallback}, harness.FreeAddr(o.T))
	o.Flags = []string{"--nsqd-http-address=" + lost.HTTP}
	o.AwaitProblem("nsqd "+lost.HTTP+" is running, but is not registered with any nsqlookupd.", "Check its log, and check that its --lookupd-tcp-address lists members of the cluster.")
	o.Restart(lost.Process, "--lookupd-tcp-address="+c.Nodes[2].TCP)
	o.AwaitHealthy()

	c.Nodes[2].Kill()
	o.AwaitProblem("nsqd "+lost.HTTP+" is not connected to any running nsqlookupd.", "Give it another --lookupd-tcp-address, or restart the nsqlookupd that it is configured to use.")
	o.Restart(lost.Process, "--lookupd-tcp-address="+c.Nodes[1].TCP)
	o.Await("the nsqd is registered", func() (string, bool) {
		_, output := o.Status()
		return output, !strings.Contains(output, o.Advice)
	})
	c.Nodes[2].MustStart()
	o.AwaitHealthy()

	c.Nodes[1].Kill()
	lost.Kill()
	o.AwaitProblem("nsqd "+lost.HTTP+" is registered, but does not respond. The connection was refused, and it is not connected to any running nsqlookupd.", "The nsqd or its host has probably crashed. Start it again.")
	c.Nodes[1].MustStart()
	lost.MustStart()
	o.AwaitHealthy()

	lost.Kill()
	o.AwaitProblem("nsqd "+lost.HTTP+" does not respond.", "Check that it is running, and that this is its HTTP address.")
	lost.MustStart()
	o.AwaitHealthy()
	lost.MustStop()
	o.Flags = nil

	// A clone of the first nsqd's host, which advertises the same address.
	clone := &harness.NSQD{TCP: "127.0.0.2:" + harness.PortOf(first.TCP), HTTP: "127.0.0.2:" + harness.PortOf(first.HTTP)}
	clone.Process = harness.NewProcess(o.T, "clone", first.Bin, append(harness.RepeatFlag("--lookupd-tcp-address", harness.TCPAddrs(c.Nodes)),
		"--tcp-address="+clone.TCP, "--http-address="+clone.HTTP, "--broadcast-address=127.0.0.1", "--data-path="+o.T.TempDir())...)
	clone.MustStart()
	o.AwaitProblem("Several nsqds advertise the address "+first.HTTP, "Give each nsqd a unique --broadcast-address or unique ports.")
	o.Restart(clone.Process, "--broadcast-address=127.0.0.2")
	o.AwaitHealthy()

	small := harness.StartNSQDWith(o.T, "ours", []string{"--max-connections=1"}, harness.TCPAddrs(c.Nodes)...)
	for range 2 {
		conn, err := net.Dial("tcp", small.TCP)
		if err != nil {
			o.T.Fatal(err)
		}
		defer conn.Close()
	}
	o.AwaitProblem("nsqd "+small.HTTP+" has reached its connection limit.", "Raise its --max-connections and its open file limit, or find the clients that open so many connections.")
	o.Restart(small.Process, "--max-connections=100")
	o.AwaitHealthy()

	old := harness.StartNSQD(o.T, harness.TCPAddrs(c.Nodes)...)
	o.AwaitProblem("The nsqds run different versions.", "This is expected during an upgrade. Upgrade the remaining nsqds.")
	old.MustStop()
	old.Bin = harness.NSQRaftBin("nsqd")
	old.MustStart()
	o.AwaitHealthy()
}

func adviceOnReplication(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	o.Lookupds = harness.HTTPAddrs(c.Nodes)
	kept := []string{"--copies=2", harness.ReplicaOptional, "--takeover-after=1s"}
	primary := harness.StartNSQDWith(o.T, "ours", kept, harness.TCPAddrs(c.Nodes)...)
	problem, advice := "nsqd "+primary.HTTP+" has messages that are not replicated.", "Start an nsqd on another host to act as the replica. If one is already running, check the log of the primary."
	o.AwaitProblem(problem, advice)
	if _, output, _ := harness.NSQCtl(o.T, o.Lookupds, "doctor"); !strings.Contains(output, problem) {
		o.T.Errorf("nsqctl doctor does not report %q:\n%s", problem, output)
	}
	o.Admin = harness.StartNSQRaftAdmin(o.T, o.Lookupds...)
	o.AwaitProblem(problem, advice)
	o.Admin = ""
	replica := harness.StartNSQDWith(o.T, "ours", kept, harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()

	finish := func(*nsq.Message) error { return nil }
	orders := harness.Consumer(o.T, "orders", finish)
	o.Connect(orders, primary)
	o.AwaitHealthy()
	primary.Publish("orders", "x")
	primary.Kill()
	o.AwaitProblem("nsqd "+primary.HTTP+" is down, and nsqd "+replica.HTTP+" has taken over its messages.", "No action is needed. If the primary returns, it delivers only the messages that the replica never received.")
	o.Connect(orders, replica)
	primary.MustStart()
	harness.AwaitPing(o.T, primary.Process, primary.HTTP)
	o.Connect(orders, primary)
	o.AwaitHealthy()
	harness.Eventually(o.T, harness.ReadyTimeout, "the replica is in sync again", primary.ReportsReplication("Own:{Complete:true"))

	primary.Publish("later", "x")
	primary.CreateChannel("later", "c")
	primary.MustStop()
	o.AwaitProblem("nsqd "+primary.HTTP+" is down, and its messages have not failed over yet.", "Start it again. If it is permanently lost, run `nsqctl nsqd failover` with its address to make the replica deliver its messages.")
	o.NSQCtl("nsqd failover " + primary.HTTP + " --yes")
	o.Connect(harness.Consumer(o.T, "later", finish), replica)
	o.AwaitProblem("nsqd "+primary.HTTP+" is down, and nsqd "+replica.HTTP+" has taken over its messages.", "No action is needed. If the primary returns, it delivers only the messages that the replica never received.")
	primary.MustStart()
	harness.AwaitPing(o.T, primary.Process, primary.HTTP)
	o.AwaitHealthy()

	harness.Eventually(o.T, harness.ReadyTimeout, "the replica is in sync again", primary.ReportsReplication("Own:{Complete:true"))
	primary.Publish("last", "x")
	primary.CreateChannel("last", "c")
	primary.Kill()
	replica.Kill()
	o.AwaitProblem("nsqd "+primary.HTTP+" is down, and so is its replica, nsqd "+replica.HTTP+".",
		"Start the primary again. If its disk is lost, start the replica, which then delivers the messages. If both are permanently lost, silence this problem in nsqadmin or with `nsqctl silence`.")
	replica.MustStart()
	harness.AwaitPing(o.T, replica.Process, replica.HTTP)
	// The replica was down, so it cannot know whether the primary continued alone.
	const keepDisk = "Keep the primary's disk, which may hold the only copy of some messages. Start nsqd with that --data-path to deliver them."
	o.AwaitProblem("nsqd "+primary.HTTP+" is down, and nsqd "+replica.HTTP+" has taken over its messages.", keepDisk)
	o.Connect(harness.Consumer(o.T, "last", finish), replica)
	primary.Restart("--takeover-after=5s")
	harness.AwaitPing(o.T, primary.Process, primary.HTTP)
	o.AwaitHealthy()

	harness.Eventually(o.T, harness.ReadyTimeout, "the replica is in sync again", primary.ReportsReplication("Own:{Complete:true"))
	primary.Publish("left", "x")
	primary.CreateChannel("left", "c")
	primary.MustStop() // after a crash, the replica would fail over automatically
	primary.Restart("--copies=1", "--data-path="+o.T.TempDir())
	o.AwaitProblem("The messages of the previous nsqd at "+primary.HTTP+" are not being delivered. Copies of "+replicatedMessages(o.T, replica, primary)+" are stored on nsqd "+replica.HTTP+".",
		"To deliver them, run `nsqctl nsqd failover` with that address. If the new nsqd uses the --data-path of the previous one, that delivers them twice; in that case, silence this problem instead, in nsqadmin or with `nsqctl silence`.")
	o.RunAdvised(primary.HTTP + " --yes")
	o.Connect(harness.Consumer(o.T, "left", finish), replica)
	o.AwaitHealthy()
}

// replicatedMessages returns the number of messages that replica stores for the dead primary, as a
// phrase. It can exceed the number published: a replica has a copy per queue, and can still have
// messages of an earlier failover that the primary has not discarded yet.
func replicatedMessages(t *testing.T, replica, primary *harness.NSQD) string {
	t.Helper()
	type kept struct {
		Owner     string
		Connected bool
		Messages  int
	}
	messages := 0
	harness.Eventually(t, harness.ReadyTimeout, "the replica has lost its primary", func() error {
		var copies struct{ Kept []kept }
		if err := harness.Get(replica.HTTP, "/copies", &copies); err != nil {
			return err
		}
		for _, k := range copies.Kept {
			if k.Owner == primary.HTTP && !k.Connected && k.Messages > 0 {
				messages = k.Messages
				return nil
			}
		}
		return fmt.Errorf("the replica stores %+v", copies.Kept)
	})
	if messages == 1 {
		return "1 message"
	}
	return fmt.Sprint(messages, " messages")
}

func adviceOnAbsentNSQDs(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	o.Admin = harness.StartNSQRaftAdmin(o.T, l.HTTP)

	harness.StartNSQDOf(o.T, "ours", l.TCP) // keeps publishing possible
	inMemory := harness.StartNSQDWith(o.T, "ours", []string{harness.Unsynced}, l.TCP)
	inMemory.Publish("memory", "x")
	inMemory.CreateChannel("memory", "c")
	o.AwaitProblem("Channel memory / c has messages and no consumer.", "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	time.Sleep(5 * time.Second) // nsqadmin must observe that no message is finished
	inMemory.Kill()
	inMemory.MustStart()
	o.AwaitProblem("nsqd "+inMemory.HTTP+" restarted and lost messages.", "Check that it uses the same --data-path as before. To keep messages across a crash, run nsqraft's nsqd with --sync-every=1, which is its default. This problem is reported for a day unless you silence it in nsqadmin or with `nsqctl silence`.")
	o.Await("nsqctl reports the loss without having observed it", func() (string, bool) {
		code, output := o.Status()
		return output, code == 1 && strings.HasPrefix(output, "Degraded: nsqd "+inMemory.HTTP+" restarted and lost messages\n")
	})
	o.Admin = harness.StartNSQRaftAdmin(o.T, l.HTTP) // a new nsqadmin has not observed the loss either
	o.AwaitProblem("nsqd "+inMemory.HTTP+" restarted and lost messages.", o.Advice)
	o.Silence("messages-lost")
	o.AwaitSilenced("nsqd " + inMemory.HTTP + " restarted and lost messages")
	inMemory.MustStop()

	d := harness.StartNSQDWith(o.T, "ours", []string{"--mem-queue-size=0"}, l.TCP)
	d.CreateTopic("orders")
	harness.Eventually(o.T, harness.PropagationTimeout, "the nsqd is listed", harness.Listed([]string{l.HTTP}, "orders", d.HTTP))
	d.Kill()
	o.AwaitProblem("nsqd "+d.HTTP+" disconnected unexpectedly.", "Start it again. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl silence`.")
	d.MustStart()
	harness.AwaitPing(o.T, d.Process, d.HTTP)
	o.AwaitHealthy()
	d.Restart() // a graceful exit, so that the later kills are no crash loop
	harness.AwaitPing(o.T, d.Process, d.HTTP)

	d.Publish("orders", "x")
	d.CreateChannel("orders", "c")
	release := make(chan struct{})
	hold := func() { // connects a consumer that keeps the message in flight until release is closed
		o.T.Helper()
		harness.AwaitPing(o.T, d.Process, d.HTTP)
		o.Connect(harness.Consumer(o.T, "orders", func(*nsq.Message) error {
			<-release
			return nil
		}), d)
	}
	hold()
	harness.Eventually(o.T, harness.AdviceLimit, "nsqadmin shows the message in flight", func() error {
		a, err := harness.Request("GET", o.Admin, "/api/topics/orders/c", "")
		if err == nil && !strings.Contains(string(a.Body), `"in_flight_count":1,`) {
			err = errors.New(string(a.Body))
		}
		return err
	})

	d.Halt()
	o.AwaitProblem("nsqd "+d.HTTP+" does not respond.", "Check its process and its log.")
	d.MustSignal(syscall.SIGCONT)
	o.AwaitHealthy()

	const gone = "Start it again to deliver its messages. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl silence`."
	d.Kill()
	o.AwaitProblem("nsqd "+d.HTTP+" is down and holds undelivered messages.", gone)
	d.MustStart()
	hold()
	o.AwaitHealthy()

	d.Kill()
	o.AwaitProblem("nsqd "+d.HTTP+" is down and holds undelivered messages.", gone)
	o.Silence("nsqd-gone")
	o.AwaitSilenced("nsqd " + d.HTTP + " ")
	d.MustStart()
	hold()
	o.AwaitHealthy()

	l.Kill()
	o.AwaitProblem("No nsqlookupd responds.", "Start an nsqlookupd.")
	l.MustStart()
	o.AwaitHealthy()

	// An nsqd that was never reachable reports its backlog through the registry.
	d.Restart("--broadcast-address=127.0.0.77")
	unreached := "nsqd 127.0.0.77:" + harness.PortOf(d.HTTP)
	o.AwaitProblem(unreached+" is registered, but does not respond.", neverReached)
	time.Sleep(7 * time.Second) // two PING intervals
	d.Kill()
	o.AwaitProblem(unreached+" is down and holds undelivered messages.", gone)
	d.MustStart()
	o.AwaitProblem(unreached+" is registered, but does not respond.", neverReached)
	o.Restart(d.Process, "--broadcast-address=127.0.0.1")
	hold()
	o.AwaitHealthy()

	d.Restart("--broadcast-address=localhost") // the same nsqd, with its messages
	hold()
	o.Await("nsqadmin shows the new address", func() (string, bool) {
		a, err := harness.Request("GET", o.Admin, "/api/nodes", "")
		return fmt.Sprintf("%s %v", a.Body, err), strings.Contains(string(a.Body), `"localhost"`)
	})
	o.AwaitHealthy()

	harness.MustSend(o.T, "PUT", d.HTTP, "/config/drain", "true")
	o.AwaitProblem("nsqd localhost:"+harness.PortOf(d.HTTP)+" is draining.", "No action is needed. It rejects publishes, and exits when consumers have finished its messages.")
	close(release)
	d.WantExit(0)
	o.AwaitHealthy()
}

// drainSlowly starts a drain of d, which lasts until finish is called or the test ends.
func drainSlowly(t *testing.T, d *harness.NSQD) (finish func()) {
	t.Helper()
	ctx, finish := context.WithCancel(t.Context())
	worker := harness.Consumer(t, "slow", func(*nsq.Message) error { <-ctx.Done(); return nil })
	if err := worker.ConnectToNSQD(d.TCP); err != nil {
		t.Fatal(err)
	}
	d.Publish("slow", "x")
	harness.Eventually(t, harness.PropagationTimeout, "the message is in flight", d.Channel("slow", "c", "in flight", func(c harness.ChannelState) bool { return c.InFlight == 1 }))
	harness.MustSend(t, "PUT", d.HTTP, "/config/drain", "true")
	return finish
}

func adviceOnCrashAndDrain(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	d := harness.StartNSQDWith(o.T, "ours", []string{harness.Unsynced}, l.TCP)
	d.Kill()
	d.MustStart()
	o.AwaitProblem("nsqd "+d.HTTP+" restarted after a crash.", "Check its log for the cause. To keep messages across a crash, run nsqraft's nsqd with --sync-every=1, which is its default.")
	d.Restart("--sync-every=1")
	harness.AwaitPing(o.T, d.Process, d.HTTP)
	o.AwaitHealthy()
	d.Kill()
	d.MustStart()
	o.AwaitProblem("nsqd "+d.HTTP+" restarted after a crash.", "Check its log for the cause.")
	d.Restart()
	harness.AwaitPing(o.T, d.Process, d.HTTP)
	o.AwaitHealthy()

	finish := drainSlowly(o.T, d)
	o.AwaitProblem("No nsqd accepts publishes.", "Start another nsqd, unless the whole deployment is being shut down.")
	harness.StartNSQDOf(o.T, "ours", l.TCP)
	o.AwaitHealthy()
	finish()
	d.WantExit(0)
}

func adviceOnConsumers(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	d := harness.StartNSQDWith(o.T, "ours", []string{"--msg-timeout=100ms"}, l.TCP)
	finish := func(*nsq.Message) error { return nil }
	var fixed atomic.Bool

	d.Publish("unread", "x")
	d.Publish("unsubscribed", "x")
	d.CreateTopic("paused")
	d.CreateTopic("held")
	d.CreateChannel("held", "c")
	o.NSQCtl("topic pause paused")
	o.NSQCtl("channel pause held c")
	later := harness.StartNSQDOf(o.T, "ours", l.TCP)
	later.CreateTopic("paused")
	later.CreateTopic("held")
	later.CreateChannel("held", "c")
	o.Connect(harness.Consumer(o.T, "failing", func(*nsq.Message) error {
		if fixed.Load() {
			return nil
		}
		return errors.New("the handler fails")
	}), d)
	d.Publish("failing", "x")
	slow := harness.Consumer(o.T, "late", func(*nsq.Message) error {
		<-o.T.Context().Done()
		return nil
	})
	o.Connect(slow, d)
	d.Publish("late", "x")

	o.AwaitProblem("Topic unsubscribed has messages and no channel.", "Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes.")
	o.Connect(harness.Consumer(o.T, "unsubscribed", finish), d)
	o.AwaitProblem("Topic unread has messages and no channel.", "Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes.")
	d.CreateChannel("unread", "c")
	d.CreateChannel("unread", "unwanted")
	o.AwaitProblem("Channel unread / c has messages and no consumer.", "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	subscriber := harness.Consumer(o.T, "unread", finish)
	o.Connect(subscriber, d)
	o.NSQCtl("channel delete unread unwanted --yes")
	harness.MustSend(o.T, "POST", later.HTTP, "/topic/unpause?topic=paused", "")
	harness.MustSend(o.T, "POST", later.HTTP, "/channel/unpause?topic=held&channel=c", "")
	o.AwaitProblem("Topic paused is paused on 1 of 2 nsqds.", "Pause or unpause it on all nsqds.")
	o.NSQCtl("topic unpause paused")
	o.AwaitProblem("Channel held / c is paused on only some nsqds.", "Pause or unpause it on all nsqds.")
	o.NSQCtl("channel pause held c")
	o.AwaitProblem("The consumers of channel failing / c are failing.", "Check the consumers' logs for the cause; adding consumers does not help. By default, client libraries discard a message after 5 attempts. To keep such messages, set a policy with --max-attempts and --dead-letter-topic. The limit in the client (MaxAttempts, max_tries) must not be lower.")
	fixed.Store(true)
	o.AwaitProblem("Messages of channel late / c are timing out.", "The consumers are hung, or take longer than their message timeout. Check their logs. For slow messages, send TOUCH or raise msg_timeout.")
	slow.Stop()
	o.Connect(harness.Consumer(o.T, "late", finish, "msg_timeout=10s"), d)
	o.AwaitHealthy()

	const findIt = "Consumers normally discover an nsqd within two minutes. If they do not, they query nsqlookupds that do not list it, or cannot reach it at its --broadcast-address."
	later.Publish("unread", "x")
	o.AwaitProblem("Channel unread / c has no consumer on nsqd "+later.HTTP+".", findIt)
	if err := subscriber.ConnectToNSQLookupd(l.HTTP); err != nil {
		o.T.Fatal(err)
	}
	o.AwaitHealthy()

	idle := harness.Consumer(o.T, "idle", finish)
	idle.ChangeMaxInFlight(0)
	o.Connect(idle, d)
	d.Publish("idle", "x")
	o.Admin = harness.StartNSQRaftAdmin(o.T, l.HTTP)
	o.AwaitProblem("The consumers of channel idle / c are not ready to receive messages.", "The consumers are probably backing off after failures, or are blocked on a dependency. Check their logs.")
	idle.ChangeMaxInFlight(1)
	o.AwaitHealthy()

	d.CreateChannel("idle", "archive")
	d.Publish("idle", "x")
	o.AwaitProblem("Channel idle / archive has messages and no consumer.", "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic.")
	o.Silence("no-consumer") // the backlog is intended
	o.AwaitSilenced("Channel idle / archive has messages and no consumer\n")
	o.NSQCtl("doctor") // must respect the silence too
}

func adviceOnCertificates(o *harness.Operator) {
	o.T.Parallel()
	l := harness.StartSubject(o.T, "ours", harness.Reachable)
	o.Lookupds = []string{l.HTTP}
	cert, key := harness.Certificate(o.T)
	d := harness.NewProcess(o.T, "nsqd", harness.NSQRaftBin("nsqd"), "--lookupd-tcp-address="+l.TCP, "--tcp-address="+harness.FreeAddr(o.T), "--http-address="+harness.FreeAddr(o.T), "--https-address="+harness.FreeAddr(o.T),
		"--broadcast-address=localhost", "--data-path="+o.T.TempDir(), "--tls-required=true", "--tls-cert="+cert, "--tls-key="+key)
	d.MustStart()
	o.AwaitProblem("does not respond. Its certificate failed verification", "The daemon may be running normally. Give it a certificate that is currently valid and includes this host name.")
	cert, key = harness.Certificate(o.T, "localhost")
	d.Restart("--tls-cert="+cert, "--tls-key="+key)
	o.AwaitProblem("does not respond. Its certificate failed verification", "The daemon may be running normally. Specify the CA that signed its certificate: use --tls-root-ca-file for nsqctl, and --http-client-tls-root-ca-file for nsqadmin.")
	o.Flags = []string{"--tls-root-ca-file=" + cert}
	o.WantNamed(o.Flags...)
	o.AwaitHealthy()

	cert, key = harness.CertificateUntil(o.T, time.Now().AddDate(0, 0, 20), "localhost")
	d.Restart("--tls-cert="+cert, "--tls-key="+key)
	o.Flags = []string{"--tls-root-ca-file=" + cert}
	o.AwaitProblem("A certificate of nsqd localhost:", "Replace the certificate, for example with one from `nsqctl tls issue`. Then send SIGHUP to the daemon to reload it.")
	next, nextKey := harness.Certificate(o.T, "localhost")
	if err := errors.Join(os.Rename(next, cert), os.Rename(nextKey, key)); err != nil {
		o.T.Fatal(err)
	}
	d.MustSignal(syscall.SIGHUP)
	o.AwaitHealthy()
}

func adviceOnDependentNSQDs(o *harness.Operator) {
	o.T.Parallel()
	c := harness.StartMemoryCluster(o.T)
	named, rest := c.Nodes[0], c.Nodes[1:]
	o.Lookupds = harness.HTTPAddrs(rest)
	upstream, current := harness.StartNSQD(o.T, named.TCP), harness.StartNSQDOf(o.T, "ours", named.TCP)
	for _, o.Admin = range []string{harness.StartNSQRaftAdmin(o.T, o.Lookupds...), ""} {
		o.AwaitProblem("Some nsqds depend on one member. If "+named.ID+" fails, consumers cannot discover "+upstream.HTTP+".",
			"Give each of them a --lookupd-tcp-address for every member.")
	}
	for _, command := range []string{"status", "doctor"} {
		if code, output, _ := harness.NSQCtl(o.T, o.Lookupds, command); code != 0 || !strings.Contains(output, "depend on one member") {
			o.T.Errorf("nsqctl %s exited with %d, want 0 and the note:\n%s", command, code, output)
		}
	}
	upstream.UseLookupds(harness.TCPAddrs(c.Nodes)...)
	o.AwaitHealthy()

	c.MustNSQCtl("cluster remove " + named.ID + " --yes")
	o.AwaitProblem("nsqd "+current.HTTP+" is registered only through its fallback.", "Set its --lookupd-tcp-address to the current members.")
	current.UseLookupds(harness.TCPAddrs(rest)...)
	o.Await("the note is gone", func() (string, bool) {
		_, output := o.Status()
		return output, !strings.Contains(output, o.Advice)
	})
}
