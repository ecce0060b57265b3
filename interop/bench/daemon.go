package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"nsqraft/interop/host"
)

// A daemon is one nsqd, from nsqraft or upstream.
type daemon struct {
	*host.Process
	tcp, http string
	data      string
	keeper    *daemon // its replica, or nil
}

// sides returns nsqraft's nsqd and upstream's.
func (b *bench) sides() [2]side {
	return [2]side{{name: "nsqraft-nsqd", bin: b.nsqdBinary}, {name: "upstream-nsqd", bin: b.stockNSQD}}
}

// buildNSQDs builds both nsqds, unless flags provide them.
func (b *bench) buildNSQDs() error {
	return errors.Join(b.buildProgram(&b.nsqdBinary, "nsqd", "..", "./cmd/nsqd"),
		b.buildProgram(&b.stockNSQD, "stock-nsqd", ".", "github.com/nsqio/nsq/apps/nsqd"))
}

// buildNSQCtl builds nsqctl, unless a flag provides it.
func (b *bench) buildNSQCtl() error { return b.buildProgram(&b.nsqctl, "nsqctl", "..", "./cmd/nsqctl") }

// buildNSQDsAndClients is buildNSQDs, and also builds upstream's bench_writer and bench_reader.
func (b *bench) buildNSQDsAndClients() error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	for _, name := range []string{"bench_writer", "bench_reader"} {
		if err := host.Build(".", filepath.Join(b.temp, name), "github.com/nsqio/nsq/bench/"+name); err != nil {
			return fmt.Errorf("build upstream %s: %w", name, err)
		}
	}
	return nil
}

// startNSQD starts an nsqd in the directory data, or in a new directory if data is empty.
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
	return d, d.startAndWait()
}

// runningNSQD returns the nsqd with the given HTTP address. It has no Process.
func runningNSQD(address string) (*daemon, error) {
	name, _, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	var info struct {
		Port int `json:"tcp_port"`
	}
	if err := getJSON(address, "/info", &info); err != nil {
		return nil, err
	}
	if info.Port <= 0 {
		return nil, fmt.Errorf("%s is not an nsqd with a TCP port", address)
	}
	return &daemon{http: address, tcp: net.JoinHostPort(name, strconv.Itoa(info.Port))}, nil
}

// restart stops the nsqd gracefully, starts it with args, and waits until any replica is in sync.
func (d *daemon) restart(args []string) error {
	if err := d.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	status, err := d.Wait(readyTimeout)
	if err != nil {
		return err
	}
	if status != 0 {
		return fmt.Errorf("%s exited with status %d", d.Name, status)
	}
	d.Args = args
	err = d.startAndWait()
	if err != nil || d.keeper == nil {
		return err
	}
	return d.awaitSync()
}

// startAndWait starts the process, and waits until it responds.
func (d *daemon) startAndWait() error {
	if err := d.Start(); err != nil {
		return err
	}
	return awaitPing(d.Process, d.http)
}

// awaitPing waits until the daemon p responds at its HTTP address.
func awaitPing(p *host.Process, http string) error {
	return eventually(p.Name+" responds", func() error {
		if err := p.Alive(); err != nil {
			return err
		}
		return wantOK(get(http, "/ping"))
	})
}

// dataWithTopics returns a new data directory with empty topics, each with that many channels.
func (b *bench) dataWithTopics(topics, channels int) (string, error) {
	data := b.path("topics-data")
	if err := os.Mkdir(data, 0o755); err != nil {
		return "", err
	}
	return data, os.WriteFile(filepath.Join(data, "nsqd.dat"), idleMetadata(topics, channels), 0o600)
}

// end kills the nsqd and its replica, and deletes their data.
func (d *daemon) end() {
	if d.keeper != nil {
		d.keeper.end()
	}
	d.Kill()
	os.RemoveAll(d.data)
}

// cpu returns the total CPU time of the nsqd and its replica.
func (d *daemon) cpu() (time.Duration, error) {
	used, err := usageOf(d.Process)
	if err != nil || d.keeper == nil {
		return used.cpu, err
	}
	kept, err := d.keeper.cpu()
	return used.cpu + kept, err
}

// topic creates a topic with the given number of channels, named c0, c1, ...
func (d *daemon) topic(name string, channels int) error {
	targets := []string{"/topic/create?topic=" + name}
	for i := range channels {
		targets = append(targets, fmt.Sprintf("/channel/create?topic=%s&channel=c%d", name, i))
	}
	for _, target := range targets {
		if err := wantOK(post(d.http, target, "")); err != nil {
			return fmt.Errorf("%s: %w", target, err)
		}
	}
	return nil
}

// startWithTopic starts an nsqd with topic t and the given number of channels.
func (b *bench) startWithTopic(s side, channels int, flags ...string) (*daemon, error) {
	d, err := b.startNSQD(s, "", flags...)
	if err != nil {
		return nil, err
	}
	return d, d.topic("t", channels)
}

// settled waits until the topic is empty and each of its channels has the given depth.
func (d *daemon) settled(topic string, messages int) error {
	return d.awaitChannels(topic, channelStats{Depth: messages})
}

// channelStats holds the message counts of a channel in /stats.
type channelStats struct {
	Depth    int `json:"depth"`
	Deferred int `json:"deferred_count"`
}

// awaitChannels waits until the topic is empty and each of its channels has the given counts.
func (d *daemon) awaitChannels(topic string, want channelStats) error {
	return eventually("all messages are in the channels", func() error {
		var v struct {
			Topics []struct {
				Depth    int            `json:"depth"`
				Channels []channelStats `json:"channels"`
			} `json:"topics"`
		}
		if err := getJSON(d.http, "/stats?format=json&include_mem=false&include_clients=false&topic="+topic, &v); err != nil {
			return err
		}
		if len(v.Topics) != 1 || len(v.Topics[0].Channels) == 0 {
			return fmt.Errorf("topic %s has no channels", topic)
		}
		t := v.Topics[0]
		for _, c := range t.Channels {
			if t.Depth != 0 || c != want {
				return fmt.Errorf("the topic has depth %d and a channel has %+v; want 0 and %+v", t.Depth, c, want)
			}
		}
		return nil
	})
}
