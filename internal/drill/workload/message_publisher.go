package workload

import (
	"context"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// Each nsqd has two publishers, one using TCP and one HTTP. Each alternates between single
	// messages and batches.
	publishers = 2
	batch      = 5
	// perRound is the number of messages in one single publish plus one batch.
	perRound = 1 + batch

	maxPadding = 400 // maximum bytes in a body after the name
)

// The channels of the message topic, which exists on each nsqd.
const (
	ownChannel   = "drill"  // consumed by this package's client
	gonsqChannel = "go-nsq" // consumed by go-nsq
)

// messageBody returns the unique, deterministic body of the named message.
func messageBody(name string) []byte {
	h := fnv.New64a()
	h.Write([]byte(name))
	seed := h.Sum64()
	rng := rand.New(rand.NewPCG(seed, 0))
	body := append([]byte(name), ' ')
	for range rng.IntN(maxPadding) {
		body = append(body, byte('!'+rng.IntN(90)))
	}
	return body
}

// messageName extracts the message name from body. wrong describes how body differs from the
// published body, or is "" if they are equal.
func messageName(body []byte) (name, wrong string) {
	name, _, _ = strings.Cut(string(body[:min(len(body), 100)]), " ")
	if string(messageBody(name)) != string(body) {
		wrong = fmt.Sprintf("the body differs from the published one: it has %d bytes and starts with %.40q", len(body), body)
	}
	return name, wrong
}

// startMessages starts the publishers and consumers.
func (w *Workload) startMessages() {
	if w.opts.Messages == 0 || len(w.nsqds) == 0 {
		return
	}
	// A round consists of two calls: a single publish and a batch.
	interval := time.Second * publishers * perRound / time.Duration(2*w.opts.Messages)
	for i, n := range w.nsqds {
		w.goLoad(func() {
			if !w.makeChannels(n) {
				return
			}
			for k := range publishers {
				p := w.newPublisher(n, w.names.messages(), fmt.Sprintf("%s%c", n.Name, 'a'+k))
				delay := time.Duration(w.rng(kindPublisher, i*publishers+k).Int64N(int64(interval)))
				w.goLoad(func() { p.run(w.load, delay, interval, k == 0) })
			}
		})
	}
	w.goRun(w.consumeAll)
	w.goRun(func() {
		defer w.startGoNSQ(w.names.messages(), gonsqChannel, findInterval)()
		<-w.run.Done()
	})
}

// makeChannels creates both channels on n, so that every later message must be delivered on
// both. It retries until it succeeds, and returns false if the load stops first.
func (w *Workload) makeChannels(n *daemon) bool {
	for w.reach.learn(w.run, n) != nil {
		if !ctxtime.Sleep(w.load, time.Second) {
			return false
		}
	}
	op := history.Op{Kind: history.CreateChannel, Client: w.rec.Client(), Topic: w.names.messages()}
	for _, op.Channel = range []string{ownChannel, gonsqChannel} {
		for !w.makeChannel(n, op) {
			if !ctxtime.Sleep(w.load, time.Second) {
				return false
			}
		}
	}
	return true
}

// makeChannel creates a channel and its topic, and reports whether both are confirmed.
func (w *Workload) makeChannel(n *daemon, op history.Op) bool {
	w.names.useOnNSQD(op.Topic)
	r, err := n.api.do(w.run, http.MethodPost, "/topic/create?topic="+url.QueryEscape(op.Topic), "")
	if err != nil || r.Status != http.StatusOK {
		return false
	}
	op = w.post(w.run, n, "/channel/create", op, "")
	return op.Outcome == history.Done && op.Status == http.StatusOK
}

// A publisher publishes to one nsqd. It never retries a message.
type publisher struct {
	w       *Workload
	nsqd    *daemon
	clients [batch]int // one client ID per message of a batch, because a client makes one call at a time
	topic   string
	name    string // prefix of the messages' names; see publishedTo

	count int
	queue *queueConn // nil while disconnected
}

func (w *Workload) newPublisher(nsqd *daemon, topic, name string) *publisher {
	p := &publisher{w: w, nsqd: nsqd, topic: topic, name: name}
	for place := range p.clients {
		p.clients[place] = w.rec.Client()
	}
	return p
}

// run waits for delay, and then publishes by TCP or HTTP at each interval until ctx is done.
func (p *publisher) run(ctx context.Context, delay, interval time.Duration, tcp bool) {
	defer p.disconnect()
	if !ctxtime.Sleep(ctx, delay) {
		return
	}
	single := false
	every(ctx, interval, func() {
		n := batch
		single = !single
		if single {
			n = 1
		}
		if tcp {
			p.publish(n, p.byTCP)
		} else {
			p.publish(n, p.byHTTP)
		}
	})
}

func (p *publisher) disconnect() {
	if p.queue != nil {
		p.queue.close()
		p.queue = nil
	}
}

// publish publishes n new messages at once and records them.
func (p *publisher) publish(n int, by func(op *history.Op, bodies [][]byte)) {
	names := make([]string, n)
	bodies := make([][]byte, n)
	for i := range n {
		p.count++
		names[i] = fmt.Sprintf("%s-%d", p.name, p.count)
		bodies[i] = messageBody(names[i])
	}
	op := history.Op{Kind: history.Publish, Node: p.nsqd.Name, Topic: p.topic, Call: p.w.rec.Now()}
	by(&op, bodies)
	op.Return = p.w.rec.Now()
	for i, name := range names {
		op.Client = p.clients[i]
		op.Message = name
		p.w.record(op)
	}
}

// byTCP sends PUB or MPUB. The connection is closed if it fails.
func (p *publisher) byTCP(op *history.Op, bodies [][]byte) {
	err := p.dial()
	op.Outcome = history.Done
	if err != nil {
		op.Outcome, op.Error = history.Refused, err.Error()
		return
	}
	command := nsq.Publish(op.Topic, bodies[0])
	if len(bodies) > 1 {
		command, err = nsq.MultiPublish(op.Topic, bodies)
	}
	if err == nil {
		err = p.queue.do(command)
	}
	if err != nil {
		op.Outcome, op.Error = history.Unknown, err.Error()
		p.disconnect()
	}
}

func (p *publisher) dial() (err error) {
	if p.queue == nil {
		p.queue, err = p.w.dialQueue(p.w.run, p.nsqd.TCP, false, p.nsqd.Shown.TLS)
	}
	return err
}

// byHTTP posts to /pub or /mpub.
func (p *publisher) byHTTP(op *history.Op, bodies [][]byte) {
	path, body := "/pub?topic=", string(bodies[0])
	if len(bodies) > 1 {
		path = "/mpub?topic="
		for _, b := range bodies[1:] {
			body += "\n" + string(b) // bodies contain no newlines
		}
	}
	r, err := p.nsqd.api.do(p.w.run, http.MethodPost, path+url.QueryEscape(op.Topic), body)
	setOutcome(op, r, err)
	switch {
	case op.Outcome == history.Done && op.Status != http.StatusOK:
		op.Outcome = history.Refused // 404 is not a success for a publish
	case strings.Contains(op.Error, "WRITE_FAILED"):
		op.Outcome = history.Unknown // the message may be in a channel, or on the primary but not the replica
	}
}
