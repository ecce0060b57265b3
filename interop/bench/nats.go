package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nsqio/go-nsq"

	"nsqraft/interop/host"
)

// natsNote describes how the guarantees of the two systems differ.
const natsNote = "JetStream acknowledges each message and nsqd each batch; by default, neither syncs before acknowledging"

// A connection publishes to or consumes from the topic or stream "t", using its project's
// client library.
type connection interface {
	// publish returns when all of the bodies are acknowledged.
	publish(bodies [][]byte) error
	// consume calls finished for each message that it has finished, until close.
	consume(finished func()) error
	close()
}

// buildNATS returns the path of a new nats-server.
func (b *bench) buildNATS() (string, error) {
	server := filepath.Join(b.temp, "nats-server")
	if err := host.Build(".", server, "github.com/nats-io/nats-server/v2"); err != nil {
		return "", fmt.Errorf("build nats-server: %w", err)
	}
	return server, nil
}

// A storage pairs equivalent storage settings of nsqd and JetStream.
type storage struct {
	name, flag string // of nsqd
	of         jetstream.StorageType
}

var storages = []storage{{"memory", inMemory, jetstream.MemoryStorage}, {"disk", onDisk, jetstream.FileStorage}}

// measureNATS compares nsqd with single-replica JetStream, a common alternative.
func measureNATS(b *bench) error {
	server, err := b.buildNATS()
	if err := cmp.Or(err, b.buildNSQDs()); err != nil {
		return err
	}
	sides := [2]side{b.sides()[0], {name: "JetStream-server", bin: server}}
	for _, where := range storages {
		for _, load := range []struct {
			what             string
			batch, producers int
			consumers        int
		}{
			{"Batches of 200 × 200 B", batchSize, 1, 0},
			{"Batches of 200 × 200 B", batchSize, 8, 0},
			{"Single publishes of 200 B", 1, 1, 0},
			{"Single publishes of 200 B", 1, 16, 0},
			{"Batches of 200 × 200 B, finished by one consumer", batchSize, 1, 1},
		} {
			b.duel(duel{
				sides: sides, rounds: 2, note: natsNote,
				what: fmt.Sprintf("%s, %s, %s", load.what, where.name, counted(load.producers, "publisher")), goal: 1,
				measure: func(s side) (float64, error) {
					if s != sides[1] {
						d, err := b.startWithTopic(s, 1, where.flag)
						if err != nil {
							return 0, err
						}
						defer d.end()
						return flow(func() (connection, error) { return connectNSQ(d.tcp) }, load.producers, load.consumers, load.batch, b.window/2)
					}
					addr, end, err := b.startJetStream(s, where.of)
					defer end()
					if err != nil {
						return 0, err
					}
					return flow(func() (connection, error) { return connectNATS(addr) }, load.producers, load.consumers, load.batch, b.window/2)
				},
			})
		}
	}
	return nil
}

// startJetStream starts a nats-server with the stream "t". The caller must call end even after an error.
func (b *bench) startJetStream(s side, storage jetstream.StorageType) (addr string, end func(), err error) {
	if addr, err = host.FreeAddress(); err != nil {
		return "", func() {}, err
	}
	ip, port, _ := net.SplitHostPort(addr) // the address is valid
	data := b.path(s.name + "-data")
	p := b.newProcess(s.name, s.bin, "--addr="+ip, "--port="+port, "--jetstream", "--store_dir="+data)
	end = func() {
		p.Kill()
		os.RemoveAll(data)
	}
	if err := p.Start(); err != nil {
		return "", end, err
	}
	return addr, end, eventually("JetStream has the stream", func() error { return cmp.Or(p.Alive(), makeStream(addr, storage)) })
}

// flow returns the number of messages finished per second or, without consumers, acknowledged
// per second.
func flow(connect func() (connection, error), producers, consumers, batch int, during time.Duration) (float64, error) {
	var published, finished atomic.Int64
	for range consumers {
		c, err := connect()
		if err != nil {
			return 0, err
		}
		defer c.close()
		if err := c.consume(func() { finished.Add(1) }); err != nil {
			return 0, err
		}
	}
	bodies := make([][]byte, batch)
	for i := range bodies {
		bodies[i] = make([]byte, messageSize)
	}
	begun := time.Now()
	err := each(producers, producers, func(int) error {
		c, err := connect()
		if err != nil {
			return err
		}
		defer c.close()
		for time.Since(begun) < during {
			if consumers > 0 && published.Load()-finished.Load() > 50_000 {
				time.Sleep(time.Millisecond) // so that no backlog grows
				continue
			}
			if err := c.publish(bodies); err != nil {
				return err
			}
			published.Add(int64(batch))
		}
		return nil
	})
	if consumers > 0 {
		return perSecond(int(finished.Load()), time.Since(begun)), err
	}
	return perSecond(int(published.Load()), time.Since(begun)), err
}

type nsqConnection struct {
	addr     string
	producer *nsq.Producer
	consumer *nsq.Consumer
}

func connectNSQ(addr string) (connection, error) {
	p, err := nsq.NewProducer(addr, nsq.NewConfig())
	if err != nil {
		return nil, err
	}
	p.SetLogger(log.New(io.Discard, "", 0), nsq.LogLevelError)
	return &nsqConnection{addr: addr, producer: p}, nil
}

func (c *nsqConnection) publish(bodies [][]byte) error {
	if len(bodies) == 1 {
		return c.producer.Publish("t", bodies[0])
	}
	return c.producer.MultiPublish("t", bodies)
}

func (c *nsqConnection) consume(finished func()) (err error) {
	cfg := nsq.NewConfig()
	cfg.MaxInFlight = readyCount
	if c.consumer, err = nsq.NewConsumer("t", "c0", cfg); err != nil {
		return err
	}
	c.consumer.SetLogger(log.New(io.Discard, "", 0), nsq.LogLevelError)
	c.consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error {
		finished()
		return nil
	}))
	return c.consumer.ConnectToNSQD(c.addr)
}

func (c *nsqConnection) close() {
	if c.consumer != nil {
		c.consumer.Stop()
		<-c.consumer.StopChan
	}
	c.producer.Stop()
}

type natsConnection struct {
	*nats.Conn
	stream jetstream.JetStream
	taking jetstream.ConsumeContext
}

func connectNATS(addr string) (connection, error) {
	c, err := nats.Connect("nats://" + addr)
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(c)
	return &natsConnection{Conn: c, stream: js}, err
}

// makeStream creates the stream "t" and its consumer.
func makeStream(addr string, storage jetstream.StorageType) error {
	c, err := nats.Connect("nats://" + addr)
	if err != nil {
		return err
	}
	defer c.Close()
	js, err := jetstream.New(c)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	if _, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: "t", Subjects: []string{"t"}, Storage: storage}); err != nil {
		return err
	}
	_, err = js.CreateOrUpdateConsumer(ctx, "t", jetstream.ConsumerConfig{Durable: "c0", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: readyCount})
	return err
}

func (c *natsConnection) publish(bodies [][]byte) error {
	acks := make([]jetstream.PubAckFuture, len(bodies))
	for i, b := range bodies {
		ack, err := c.stream.PublishAsync("t", b)
		if err != nil {
			return err
		}
		acks[i] = ack
	}
	for _, ack := range acks {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			return err
		}
	}
	return nil
}

func (c *natsConnection) consume(finished func()) error {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	consumer, err := c.stream.Consumer(ctx, "t", "c0")
	if err != nil {
		return err
	}
	c.taking, err = consumer.Consume(func(m jetstream.Msg) {
		if m.Ack() == nil {
			finished()
		}
	}, jetstream.PullMaxMessages(readyCount))
	return err
}

func (c *natsConnection) close() {
	if c.taking != nil {
		c.taking.Stop()
	}
	c.Conn.Close()
}
