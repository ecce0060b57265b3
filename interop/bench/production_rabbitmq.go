package main

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nsqio/go-nsq"
	amqp "github.com/rabbitmq/amqp091-go"

	"nsqraft/interop/host"
	"nsqraft/interop/outage"
)

// These files take the paths of the CA, the certificate and its key. The first configures the
// connections of clients, and the second those between nodes.
const (
	rabbitConfig = `listeners.tcp = none
listeners.ssl.default = 5671
ssl_options.cacertfile = %s
ssl_options.certfile = %s
ssl_options.keyfile = %s
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
loopback_users = none
`
	erlangTLSConfig = `[{server, [{cacertfile, %[1]q}, {certfile, %[2]q}, {keyfile, %[3]q}, {verify, verify_peer}, {fail_if_no_peer_cert, true}]},
 {client, [{cacertfile, %[1]q}, {certfile, %[2]q}, {keyfile, %[3]q}, {verify, verify_peer}]}].
`
)

// A rabbitCluster has a RabbitMQ node on each host. A topic is a fanout exchange, and a channel is a
// quorum queue. As with go-nsq, each consumer has its own connection, and each delivery is acknowledged.
type rabbitCluster struct {
	siteRun
	outage.Site
}

// start starts the nodes, connects the consumers of app, and returns the nodes' version.
func (c rabbitCluster) start(app *application) (version string, err error) {
	// Nodes that all start at once can form separate clusters.
	if err := c.startNode(c.Hosts[0]); err != nil {
		return "", err
	}
	joining := c.Hosts[1:]
	if err := each(len(joining), len(joining), func(i int) error { return c.startNode(joining[i]) }); err != nil {
		return "", err
	}

	versions := make([]string, len(c.Hosts))
	err = each(len(c.Hosts), len(c.Hosts), func(n int) (err error) {
		versions[n], err = c.createQueues(app, n)
		return err
	})
	if err != nil {
		return "", err
	}
	if !app.stopped {
		for i, w := range app.addWorkers(app.topics * app.channels) {
			leader := c.Hosts[i/app.channels%len(c.Hosts)]
			if err := c.consume(leader, rabbitQueue(i), w); err != nil {
				return "", err
			}
		}
	}
	app.connect = c.connectPublisher
	return versions[0], c.checkQueues(app.topics * app.channels)
}

// startNode starts the node of h, and waits until it has joined that of the first host.
func (c rabbitCluster) startNode(h outage.Host) error {
	config := fmt.Appendf(nil, rabbitConfig, c.CA, h.Cert, h.Key)
	if h != c.Hosts[0] {
		config = fmt.Appendf(config, "cluster_formation.classic_config.nodes.1 = rabbit@%s\n", c.Hosts[0].Name)
	}
	dir := filepath.Join(h.Disk, h.Name)
	err := cmp.Or(os.Mkdir(dir, 0o700),
		os.WriteFile(dir+"/rabbitmq.conf", config, 0o600),
		os.WriteFile(dir+"/tls.config", fmt.Appendf(nil, erlangTLSConfig, c.CA, h.Cert, h.Key), 0o600),
		os.WriteFile(dir+"/.erlang.cookie", []byte("bench"), 0o600))
	if err != nil {
		return err
	}

	node := c.command(h, c.Server)
	if err := cmp.Or(c.process(h, "epmd", "epmd").Start(), node.Start()); err != nil {
		return err
	}
	err = host.Eventually(3*readyTimeout, node.Name+" accepts connections", func() error {
		if node.Alive() != nil {
			return nil // reported below
		}
		time.Sleep(100 * time.Millisecond)
		conn, err := c.dial(h)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	return cmp.Or(node.Alive(), err)
}

// command prepares one of RabbitMQ's scripts on h. It ignores the machine's configuration.
func (c rabbitCluster) command(h outage.Host, script string, args ...string) *host.Process {
	dir := filepath.Join(h.Disk, h.Name)
	// A node needs more file descriptors than the usual soft limit.
	return c.process(h, filepath.Base(script), append([]string{"sh", "-c", `ulimit -n "$(ulimit -Hn)"; exec env -i "$@"`, "sh",
		"PATH=" + os.Getenv("PATH"), "HOME=" + dir, "LANG=C.UTF-8",
		"RUNNING_UNDER_SYSTEMD=true", // the script then becomes the node instead of forking it
		"ERL_CRASH_DUMP_SECONDS=0", "ERL_FLAGS=-start_epmd false -proto_dist inet_tls -ssl_dist_optfile " + dir + "/tls.config",
		"RABBITMQ_NODENAME=rabbit@" + h.Name, "RABBITMQ_USE_LONGNAME=true", "RABBITMQ_LOGS=-", "RABBITMQ_LOG_BASE=" + dir,
		"RABBITMQ_MNESIA_BASE=" + dir, "RABBITMQ_CONFIG_FILE=" + dir + "/rabbitmq.conf", "RABBITMQ_CONFIG_FILES=" + dir + "/conf.d",
		"RABBITMQ_ADVANCED_CONFIG_FILE=" + dir + "/advanced.config", "RABBITMQ_CONF_ENV_FILE=" + dir + "/env", "RABBITMQ_ENABLED_PLUGINS_FILE=" + dir + "/plugins",
		script}, args...)...)
}

// checkQueues fails unless the cluster has that many quorum queues, each with peerCopies running members.
// rabbitmqctl connects with TLS as another node, so its success also confirms that setting.
func (c rabbitCluster) checkQueues(want int) error {
	var out bytes.Buffer
	ctl := c.command(c.Hosts[0], filepath.Join(filepath.Dir(c.Server), "rabbitmqctl"), "list_queues", "--formatter=json", "name", "type", "online")
	ctl.Out = &out
	if err := ctl.Start(); err != nil {
		return err
	}
	if _, err := ctl.Wait(2 * readyTimeout); err != nil {
		return err
	}

	var queues []struct {
		Name, Type string
		Online     []string
	}
	if err := json.Unmarshal(out.Bytes(), &queues); err != nil {
		return fmt.Errorf("list the queues: %w: %.500s%s", err, &out, host.Tail(ctl.Log, 20))
	}
	if len(queues) != want {
		return fmt.Errorf("the cluster has %d of %d queues", len(queues), want)
	}
	for _, q := range queues {
		if q.Type != amqp.QueueTypeQuorum || len(q.Online) != peerCopies {
			return fmt.Errorf("%+v is not a quorum queue with %d members", q, peerCopies)
		}
	}
	return nil
}

func (c rabbitCluster) dial(h outage.Host) (*amqp.Connection, error) {
	return amqp.DialTLS("amqps://"+h.Name, c.Client.Clone()) // the library sets the server's name in it
}

func rabbitQueue(i int) string { return fmt.Sprint("queue-", i) }

// createQueues creates the share of host n of the exchanges and queues, and returns the node's version.
// The node that creates a queue leads it.
func (c rabbitCluster) createQueues(app *application, n int) (version string, err error) {
	conn, err := c.dial(c.Hosts[n])
	if err != nil {
		return "", err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		return "", err
	}

	const durable = true
	for topic := n; topic < app.topics; topic += len(c.Hosts) {
		exchange := app.topic(topic)
		if err := ch.ExchangeDeclare(exchange, amqp.ExchangeFanout, durable, false, false, false, nil); err != nil {
			return "", fmt.Errorf("create %s: %w", exchange, err)
		}
		for i := range app.channels {
			queue := rabbitQueue(topic*app.channels + i)
			_, err := ch.QueueDeclare(queue, durable, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
			if err := cmp.Or(err, ch.QueueBind(queue, "", exchange, false, nil)); err != nil {
				return "", fmt.Errorf("create %s: %w", queue, err)
			}
		}
	}
	return fmt.Sprint(conn.Properties["version"]), nil
}

// consume connects w to a queue through the node of h.
func (c rabbitCluster) consume(h outage.Host, queue string, w *worker) error {
	conn, err := c.dial(h)
	if err != nil {
		return err
	}
	ch, err := conn.Channel()
	if err != nil {
		return err
	}
	if err := ch.Qos(w.app.maxInFlight, 0, false); err != nil {
		return err
	}
	deliveries, err := ch.Consume(queue, "", false, false, false, false, nil)
	if err != nil {
		return fmt.Errorf("consume %s: %w", queue, err)
	}

	go func() {
		for d := range deliveries {
			if w.HandleMessage(&nsq.Message{Body: d.Body}) != nil || d.Ack(false) != nil {
				return // awaitDeliveries reports the missing messages
			}
		}
	}()
	return nil
}

// connectPublisher spreads the publishers over the nodes. Each waits for the confirm of each message.
func (c rabbitCluster) connectPublisher(i int) (sender, error) {
	conn, err := c.dial(c.Hosts[i%len(c.Hosts)])
	if err != nil {
		return sender{}, err
	}
	ch, err := conn.Channel()
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		conn.Close()
		return sender{}, err
	}
	disconnect := func() { conn.CloseDeadline(time.Now().Add(readyTimeout)) } // no publish is outstanding, so an error is harmless
	return sender{close: disconnect, send: func(exchange string, bodies [][]byte) error {
		for _, body := range bodies {
			confirm, err := ch.PublishWithDeferredConfirm(exchange, "", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: body})
			if err != nil {
				return err
			}
			select {
			case <-confirm.Done():
			case <-time.After(readyTimeout): // a memory or disk alarm blocks publishers
			}
			if !confirm.Acked() {
				return fmt.Errorf("a publish to %s was not confirmed", exchange)
			}
		}
		return nil
	}}, nil
}
