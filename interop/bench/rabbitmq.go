package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"
	amqp "github.com/rabbitmq/amqp091-go"

	"nsqraft/interop/host"
)

// measureRabbitMQ compares the services workload on one node of each broker. Both acknowledge a publish
// after its fsync.
func measureRabbitMQ(b *bench) error {
	const what = "Services, `" + syncEach + "`: "
	if _, err := exec.LookPath(b.rabbitMQ); err != nil {
		note := fmt.Sprintf("%s was not found; install Debian's rabbitmq-server, or set -rabbitmq", b.rabbitMQ)
		b.report.add(row{Group: b.group, What: what + "comparison with RabbitMQ", Verdict: notMeasured, Note: note})
		return nil
	}
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	peer := side{name: "RabbitMQ"}
	b.duels(func(s side) (results []float64, err error) {
		var r workloadResult
		if s == peer {
			r.traffic, err = b.runOnRabbitMQ(services)
		} else {
			r, err = b.runWorkload(services, configuration{ours: []string{syncEach}}, s)
		}
		if err != nil {
			return nil, err
		}
		return []float64{perSecond(r.deliveries(), r.took), r.latencies.quantile(.99).Seconds()}, nil
	}, duel{what: what + "throughput", goal: 3, sides: [2]side{b.sides()[0], peer}}, duel{what: what + "delivery latency, p99", smaller: true, show: milliseconds})
	return nil
}

// runOnRabbitMQ runs w, which has no backlog, on a new node. A topic is a fanout exchange, and a channel is
// a quorum queue. As with go-nsq, each client has its own connection, and each delivery is acknowledged.
func (b *bench) runOnRabbitMQ(w workload) (t traffic, err error) {
	defer b.scope()()
	dir := b.path("rabbitmq-data")
	defer os.RemoveAll(dir)
	node, url, err := b.startRabbitMQ(dir)
	if err != nil {
		return t, err
	}
	var consumers sync.WaitGroup
	defer consumers.Wait()
	defer node.Kill() // closes the consumers' connections
	app := newApplication(w, "topic-", nil)
	app.connect = func(int) (sender, error) { return connectToRabbitMQ(url) }
	for i := range w.topics * w.channels {
		deliveries, err := consumeQuorumQueue(url, app.topic(i/w.channels), fmt.Sprint("queue-", i), w.maxInFlight)
		if err != nil {
			return t, err
		}
		handler := &worker{app: app}
		app.workers = append(app.workers, handler)
		consumers.Go(func() {
			for d := range deliveries {
				if handler.HandleMessage(&nsq.Message{Body: d.Body}) != nil || d.Ack(false) != nil {
					return // awaitDeliveries reports the missing messages
				}
			}
		})
	}
	app.startPublishers()
	time.Sleep(2 * b.window) // Erlang loads code on its first use
	t, err = app.measure(time.Duration(w.windows) * b.window)
	if err := cmp.Or(err, app.stopPublishers()); err != nil {
		return t, err
	}
	if t.deliveries() == 0 {
		return t, errors.New("no message was delivered")
	}
	return t, app.awaitDeliveries()
}

// startRabbitMQ starts a node with default settings and its own port mapper, on loopback. It ignores the
// host's configuration, and keeps all files in dir.
func (b *bench) startRabbitMQ(dir string) (node *host.Process, url string, err error) {
	addrs, err := freeAddrs(3)
	if err != nil {
		return nil, "", err
	}
	_, mapperPort, _ := net.SplitHostPort(addrs[1])
	_, clusterPort, _ := net.SplitHostPort(addrs[2])
	config := filepath.Join(dir, "rabbitmq.conf")
	if err := cmp.Or(os.Mkdir(dir, 0o700), os.WriteFile(config, []byte("listeners.tcp.1 = "+addrs[0]+"\n"), 0o600)); err != nil {
		return nil, "", err
	}
	if err := b.newProcess("epmd", "epmd", "-address", "127.0.0.1", "-port", mapperPort).Start(); err != nil {
		return nil, "", err
	}
	// The node needs more file descriptors than the usual soft limit.
	node = b.newProcess("rabbitmq", "sh", "-c", `ulimit -n "$(ulimit -Hn)"; exec env -i "$@"`, "sh",
		"PATH="+os.Getenv("PATH"), "HOME="+dir, "LANG=C.UTF-8",
		"RUNNING_UNDER_SYSTEMD=true", // the script then becomes the node instead of forking it
		"ERL_EPMD_ADDRESS=127.0.0.1", "ERL_EPMD_PORT="+mapperPort, "ERL_CRASH_DUMP_SECONDS=0",
		"ERL_FLAGS=-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
		"RABBITMQ_NODENAME=bench@localhost", "RABBITMQ_DIST_PORT="+clusterPort, "RABBITMQ_LOGS=-", "RABBITMQ_LOG_BASE="+dir,
		"RABBITMQ_MNESIA_BASE="+dir, "RABBITMQ_CONFIG_FILE="+config, "RABBITMQ_CONFIG_FILES="+dir+"/conf.d",
		"RABBITMQ_ADVANCED_CONFIG_FILE="+dir+"/advanced.config", "RABBITMQ_CONF_ENV_FILE="+dir+"/env", "RABBITMQ_ENABLED_PLUGINS_FILE="+dir+"/plugins",
		b.rabbitMQ)
	if err := node.Start(); err != nil {
		return nil, "", err
	}
	url = "amqp://" + addrs[0]
	return node, url, host.Eventually(3*readyTimeout, "RabbitMQ accepts connections", func() error {
		conn, err := amqp.Dial(url)
		if err != nil {
			return cmp.Or(node.Alive(), err)
		}
		return conn.Close()
	})
}

// consumeQuorumQueue creates a queue that receives all messages of exchange. Its connection lasts as long as the node.
func consumeQuorumQueue(url, exchange, queue string, prefetch int) (<-chan amqp.Delivery, error) {
	conn, err := amqp.Dial(url)
	if err != nil {
		return nil, err
	}
	ch, err := conn.Channel()
	if err != nil {
		return nil, err
	}
	const durable = true
	_, err = ch.QueueDeclare(queue, durable, false, false, false, amqp.Table{amqp.QueueTypeArg: amqp.QueueTypeQuorum})
	err = cmp.Or(err,
		ch.ExchangeDeclare(exchange, amqp.ExchangeFanout, durable, false, false, false, nil),
		ch.QueueBind(queue, "", exchange, false, nil),
		ch.Qos(prefetch, 0, false))
	if err != nil {
		return nil, fmt.Errorf("create %s: %w", queue, err)
	}
	return ch.Consume(queue, "", false, false, false, false, nil)
}

// connectToRabbitMQ returns a publisher that waits for the confirm of each message.
func connectToRabbitMQ(url string) (sender, error) {
	conn, err := amqp.Dial(url)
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
