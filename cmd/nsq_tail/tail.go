package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"sync"
	"syscall"
	"unicode/utf8"

	"github.com/nsqio/go-nsq"

	"nsqraft/cmd/internal/consume"
)

// tail prints messages until ctx is canceled, one topic reaches the -n limit, or a write to
// stdout fails. A closed pipe is not an error.
func tail(ctx context.Context, o *options, log *log.Logger, stdout io.Writer) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	out := &printer{opts: o, w: stdout, end: cancel}

	var consumers []*consume.Consumer
	for _, topic := range o.topics {
		log.Printf("tailing topic %s", topic)
		c, err := o.source.Start(topic, o.channel, &tailer{topic: topic, left: o.total, out: out}, 1)
		if err != nil {
			consume.StopAll(consumers)
			return err
		}
		consumers = append(consumers, c)
	}
	<-ctx.Done()
	consume.StopAll(consumers)
	if out.err != nil && !errors.Is(out.err, syscall.EPIPE) {
		return fmt.Errorf("write to stdout: %w", out.err)
	}
	return nil
}

// A tailer handles the messages of one topic, one at a time.
type tailer struct {
	topic string
	left  int // remaining messages; 0 means no limit. Owned by HandleMessage.
	full  bool
	out   *printer
}

// HandleMessage prints m. A message that is not printed is requeued.
func (t *tailer) HandleMessage(m *nsq.Message) error {
	if t.full || t.out.print(t.topic, m) != nil {
		return consume.ErrNoMore
	}
	if t.left > 0 {
		t.left--
		if t.left == 0 {
			t.full = true
			t.out.end()
		}
	}
	return nil
}

// A printer serializes the output of all topics, with one Write per message.
type printer struct {
	opts *options
	end  context.CancelFunc

	mu   sync.Mutex
	w    io.Writer
	err  error // first write error; read it only after the consumers have stopped
	line bytes.Buffer
}

// print writes one message. After a write error it stops the tail and writes nothing more.
func (p *printer) print(topic string, m *nsq.Message) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err != nil {
		return p.err
	}
	p.line.Reset()
	p.opts.render(&p.line, topic, m)
	_, p.err = p.w.Write(p.line.Bytes())
	if p.err != nil {
		p.end()
	}
	return p.err
}

// A record is a message as --json prints it.
type record struct {
	Topic     string  `json:"topic"`
	ID        string  `json:"id"`
	Timestamp int64   `json:"timestamp"` // publish time, in Unix nanoseconds
	Attempts  uint16  `json:"attempts"`
	NSQD      string  `json:"nsqd"` // TCP address
	Body      *string `json:"body,omitempty"`
	Base64    []byte  `json:"body_base64,omitempty"` // instead of body, if that is not UTF-8
}

// render writes the line of one message.
func (o *options) render(line *bytes.Buffer, topic string, m *nsq.Message) {
	if !o.json {
		if o.printTopic {
			line.WriteString(topic + " | ")
		}
		line.Write(m.Body)
		line.WriteByte('\n')
		return
	}
	r := record{Topic: topic, ID: string(m.ID[:]), Timestamp: m.Timestamp, Attempts: m.Attempts, NSQD: m.NSQDAddress}
	if utf8.Valid(m.Body) {
		body := string(m.Body)
		r.Body = &body
	} else {
		r.Base64 = m.Body
	}
	e := json.NewEncoder(line)
	e.SetEscapeHTML(false)
	if err := e.Encode(r); err != nil {
		panic(err) // every field of a record can be encoded
	}
}
