package main

import (
	"net"
	"os"

	"nsqraft/interop/host"
)

// bareSide is the bareNSQD in a comparison.
var bareSide = side{name: "bare server", overhead: true}

// measureFloor compares nsqd with a bareNSQD under the go-nsq workload. The bare server shows the
// limit that the machine, the Go runtime and the client set.
func measureFloor(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	const what = "go-nsq end to end, without TLS: "
	b.duels(func(s side) ([]float64, error) {
		start := func() (*daemon, error) { return b.startWithTopic(s, 1) }
		if s == bareSide {
			start = b.startBareNSQD
		}
		d, err := start()
		if err != nil {
			return nil, err
		}
		defer d.end()
		// The first run faults in the heap, which a long-running server does only once.
		if _, err := runApplication(d, nil, 0, b.window); err != nil {
			return nil, err
		}
		r, err := runApplication(d, nil, 0, 2*b.window)
		return []float64{r.rate, r.cpuPerMillion}, err
	}, duel{
		sides: [2]side{b.sides()[0], bareSide}, rounds: b.turns, what: what + "throughput",
	}, duel{
		what: what + "CPU per million messages", goal: 1.1, smaller: true, show: seconds,
	})
	return nil
}

// startBareNSQD starts a bareNSQD as a separate process. It has no HTTP address.
func (b *bench) startBareNSQD() (*daemon, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	addr, err := host.FreeAddress()
	if err != nil {
		return nil, err
	}
	d := &daemon{Process: b.newProcess("bare-nsqd", self, "-bare-nsqd="+addr), tcp: addr}
	if err := d.Start(); err != nil {
		return nil, err
	}
	return d, eventually("the bare server responds", func() error {
		if err := d.Alive(); err != nil {
			return err
		}
		c, err := dialV2(addr, "{}")
		if err != nil {
			return err
		}
		return c.conn.Close()
	})
}

// serveBareNSQD runs a bareNSQD at addr.
func serveBareNSQD(addr string) error {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	return new(bareNSQD).serve(l)
}
