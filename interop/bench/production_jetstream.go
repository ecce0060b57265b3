package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nsqio/go-nsq"

	"nsqraft/interop/host"
	"nsqraft/interop/outage"
)

// natsStreams is the number of streams that the topics share. Only publishes to the same stream can
// share an fsync, so a stream for each topic would put JetStream at a disadvantage.
const natsStreams = 3

// natsConfig takes the server's name, its directory, its TLS settings and its routes.
const natsConfig = `server_name: %q
http_port: 8222
jetstream { store_dir: %q, sync_interval: always }
tls { %[3]s }
cluster {
  name: bench
  port: 6222
  tls { %[3]s }
  routes: [%[4]s]
}
`

// A natsCluster has a JetStream server on each host. A topic is a subject, and a channel is a durable
// pull consumer. As with go-nsq, each consumer has its own connection, and each delivery is acknowledged.
type natsCluster struct {
	siteRun
	outage.Site
}

// buildNATS returns the path of a new nats-server.
func (b *bench) buildNATS() (string, error) {
	server := filepath.Join(b.temp, "nats-server")
	if err := host.Build(".", server, "github.com/nats-io/nats-server/v2"); err != nil {
		return "", fmt.Errorf("build nats-server: %w", err)
	}
	return server, nil
}

// start starts the servers, connects the consumers of app, and returns the servers' version.
func (c natsCluster) start(app *application) (version string, err error) {
	for _, h := range c.Hosts {
		server, err := c.startServer(h)
		if err != nil {
			return "", err
		}
		err = eventually(server.Name+" has its settings", func() (err error) {
			version, err = checkNATSSettings(h)
			return cmp.Or(server.Alive(), err)
		})
		if err != nil {
			return "", err
		}
	}

	admin, err := c.dial(c.Hosts[0].Name)
	if err != nil {
		return "", err
	}
	defer admin.Conn().Close()
	for n := range natsStreams {
		var topics []string
		for i := n; i < app.topics; i += natsStreams {
			topics = append(topics, app.topic(i))
		}
		stream := fmt.Sprint("stream-", n)
		if err := createReplicatedStream(admin, stream, topics); err != nil {
			return "", err
		}
		workers := app.addWorkers(len(topics) * app.channels)
		err := each(len(workers), 8, func(i int) error {
			return c.consume(admin, stream, fmt.Sprint("channel-", i), topics[i/app.channels], workers[i])
		})
		if err != nil {
			return "", err
		}
	}
	app.connect = c.connectPublisher
	return version, nil
}

func (c natsCluster) startServer(h outage.Host) (*host.Process, error) {
	routes := ""
	for _, other := range c.Hosts {
		routes += fmt.Sprintf("%q\n", "nats://"+other.Name+":6222")
	}
	secure := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q, verify: true, timeout: 30", h.Cert, h.Key, c.CA)
	data := filepath.Join(h.Disk, h.Name)
	if err := os.WriteFile(data+".conf", fmt.Appendf(nil, natsConfig, h.Name, data, secure, routes), 0o600); err != nil {
		return nil, err
	}
	server := c.process(h, "nats-server", c.Server, "--config="+data+".conf")
	return server, server.Start()
}

// checkNATSSettings fails unless the server on h reports mutual TLS and an fsync for each write.
func checkNATSSettings(h outage.Host) (version string, err error) {
	type listener struct {
		Required bool `json:"tls_required"`
		Verify   bool `json:"tls_verify"`
	}
	var state struct {
		Version string
		listener
		Cluster listener
	}
	// /varz has this too, but keeps it empty if the first request precedes the start of JetStream.
	var storage struct {
		Config struct {
			SyncAlways bool `json:"sync_always"`
		}
	}
	monitor := h.Name + ":8222"
	if err := cmp.Or(getJSON(monitor, "/varz", &state), getJSON(monitor, "/jsz", &storage)); err != nil {
		return "", err
	}
	mutual := listener{true, true}
	if state.listener != mutual || state.Cluster != mutual || !storage.Config.SyncAlways {
		return "", fmt.Errorf("it reports %+v and %+v", state, storage)
	}
	return state.Version, nil
}

func (c natsCluster) dial(name string) (jetstream.JetStream, error) {
	conn, err := nats.Connect("tls://"+name, nats.Secure(c.Client), nats.Timeout(readyTimeout), nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	return jetstream.New(conn, jetstream.WithDefaultTimeout(readyTimeout))
}

// awaitReplicated calls create until it reports a Raft group with peerCopies members, and returns the
// name of the leader. A server does not answer during an election, so each call has a short timeout.
func awaitReplicated(name string, create func(context.Context) (*jetstream.ClusterInfo, error)) (leader string, err error) {
	err = eventually(name+" is replicated", func() error {
		ctx, cancel := context.WithTimeout(context.Background(), 3*time.Second)
		defer cancel()
		group, err := create(ctx)
		if err != nil {
			return err
		}
		if group == nil || group.Leader == "" || 1+len(group.Replicas) != peerCopies {
			return fmt.Errorf("its group is %+v", group)
		}
		leader = group.Leader
		return nil
	})
	return leader, err
}

// createReplicatedStream creates a stream that keeps acknowledged messages, which saves it their removal.
func createReplicatedStream(admin jetstream.JetStream, name string, subjects []string) error {
	_, err := awaitReplicated(name, func(ctx context.Context) (*jetstream.ClusterInfo, error) {
		stream, err := admin.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: subjects, Storage: jetstream.FileStorage, Replicas: peerCopies})
		if err != nil {
			return nil, err
		}
		return stream.CachedInfo().Cluster, nil
	})
	return err
}

// consume creates a consumer, and connects w to its leader unless the workload is stopped. The
// consumer's state is replicated in memory. On disk, it would need fsyncs for each delivery, which
// nsqd does not promise either.
func (c natsCluster) consume(admin jetstream.JetStream, stream, name, subject string, w *worker) error {
	leader, err := awaitReplicated(name+" of "+stream, func(ctx context.Context) (*jetstream.ClusterInfo, error) {
		consumer, err := admin.CreateConsumer(ctx, stream, jetstream.ConsumerConfig{
			Durable: name, FilterSubject: subject, MemoryStorage: true,
			AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Minute, MaxAckPending: w.app.maxInFlight,
		})
		if err != nil {
			return nil, err
		}
		return consumer.CachedInfo().Cluster, nil
	})
	if err != nil || w.app.stopped {
		return err
	}

	js, err := c.dial(leader)
	if err != nil {
		return err
	}
	consumer, err := js.Consumer(context.Background(), stream, name)
	if err != nil {
		return err
	}
	_, err = consumer.Consume(func(m jetstream.Msg) {
		if w.HandleMessage(&nsq.Message{Body: m.Data()}) == nil {
			m.Ack() // fails only without a connection, and awaitDeliveries then reports the missing messages
		}
	}, jetstream.PullMaxMessages(w.app.maxInFlight))
	return err
}

// connectPublisher spreads the publishers over the servers.
func (c natsCluster) connectPublisher(i int) (sender, error) {
	js, err := c.dial(c.Hosts[i%len(c.Hosts)].Name)
	if err != nil {
		return sender{}, err
	}
	return sender{close: js.Conn().Close, send: func(subject string, bodies [][]byte) error {
		for _, body := range bodies {
			if _, err := js.Publish(context.Background(), subject, body); err != nil {
				return fmt.Errorf("publish to %s: %w", subject, err)
			}
		}
		return nil
	}}, nil
}
