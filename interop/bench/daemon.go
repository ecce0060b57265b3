package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"nsqraft/interop/host"
)

// A daemon is one nsqd, ours or stock.
type daemon struct {
	*host.Process
	tcp, http string
	data      string
	keeper    *daemon // of copies; nil: none
}

// A side is whose nsqd takes its turn.
type side struct {
	name, bin string
}

// sides are ours and stock's.
func (b *bench) sides() [2]side {
	return [2]side{{"nsqraft-nsqd", b.nsqdBinary}, {"upstream-nsqd", b.stockNSQD}}
}

// buildNSQDs makes the nsqds, unless they were given, and stock's two benchmarks.
func (b *bench) buildNSQDs() error {
	if b.nsqdBinary == "" {
		b.nsqdBinary = filepath.Join(b.temp, "nsqd")
		if err := host.Build("..", b.nsqdBinary, "./cmd/nsqd"); err != nil {
			return fmt.Errorf("build nsqraft's nsqd: %w", err)
		}
	}
	if b.stockNSQD == "" {
		b.stockNSQD = filepath.Join(b.temp, "stock-nsqd")
		if err := host.Build(".", b.stockNSQD, "github.com/nsqio/nsq/apps/nsqd"); err != nil {
			return fmt.Errorf("build upstream nsqd: %w", err)
		}
	}
	for _, name := range []string{"bench_writer", "bench_reader"} {
		if err := host.Build(".", filepath.Join(b.temp, name), "github.com/nsqio/nsq/bench/"+name); err != nil {
			return fmt.Errorf("build upstream %s: %w", name, err)
		}
	}
	return nil
}

// startNSQD starts an nsqd over its own data, or over given data.
func (b *bench) startNSQD(s side, data string, flags ...string) (*daemon, error) {
	addrs, err := freeAddrs(2)
	if err != nil {
		return nil, err
	}
	d := &daemon{tcp: addrs[0], http: addrs[1], data: data}
	if data == "" {
		d.data = b.path(s.name + "-data")
		if err := os.Mkdir(d.data, 0o755); err != nil {
			return nil, err
		}
	}
	d.Process = b.newProcess(s.name, s.bin, append([]string{
		"--tcp-address=" + d.tcp, "--http-address=" + d.http, "--broadcast-address=127.0.0.1", "--data-path=" + d.data}, flags...)...)
	if err := d.Start(); err != nil {
		return nil, err
	}
	return d, eventually(s.name+" responds", func() error {
		if err := d.Alive(); err != nil {
			return err
		}
		return wantOK(get(d.http, "/ping"))
	})
}

// end kills the nsqd and forgets its data: a turn is over.
func (d *daemon) end() {
	if d.keeper != nil {
		d.keeper.end()
	}
	d.Kill()
	os.RemoveAll(d.data)
}

// cpu returns what the nsqd and its keeper have used.
func (d *daemon) cpu() (time.Duration, error) {
	used, err := usageOf(d.Process)
	if err != nil || d.keeper == nil {
		return used.cpu, err
	}
	kept, err := d.keeper.cpu()
	return used.cpu + kept, err
}

// topic creates a topic with so many channels, c0 and on.
func (d *daemon) topic(name string, channels int) error {
	targets := []string{"/topic/create?topic=" + name}
	for i := range channels {
		targets = append(targets, fmt.Sprintf("/channel/create?topic=%s&channel=c%d", name, i))
	}
	for _, target := range targets {
		resp, err := client.Post("http://"+d.http+target, "", nil)
		if err != nil {
			return err
		}
		resp.Body.Close()
		if resp.StatusCode != 200 {
			return fmt.Errorf("%s: %s", target, resp.Status)
		}
	}
	return nil
}

// startWithTopic starts an nsqd with the topic t of so many channels.
func (b *bench) startWithTopic(s side, channels int, flags ...string) (*daemon, error) {
	d, err := b.startNSQD(s, "", flags...)
	if err != nil {
		return nil, err
	}
	return d, d.topic("t", channels)
}

// settled waits until a topic has handed all of so many messages to its channels.
func (d *daemon) settled(topic string, messages int) error {
	return eventually("all messages are in the channels", func() error {
		a, err := get(d.http, "/stats?format=json&include_mem=false&include_clients=false&topic="+topic)
		if err := wantOK(a, err); err != nil {
			return err
		}
		var v struct {
			Topics []struct {
				Depth    int `json:"depth"`
				Channels []struct {
					Depth int `json:"depth"`
				} `json:"channels"`
			} `json:"topics"`
		}
		if err := json.Unmarshal(a.body, &v); err != nil {
			return err
		}
		for _, t := range v.Topics {
			for _, c := range t.Channels {
				if t.Depth != 0 || c.Depth != messages {
					return fmt.Errorf("%s", a.body)
				}
			}
		}
		return nil
	})
}
