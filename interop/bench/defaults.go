package main

import (
	"bytes"
	"net/http"
)

// defaultFlags compares the durable default of nsqraft with the default of upstream, which loses messages in a crash.
var defaultFlags = configuration{ours: []string{syncEach}, upstream: []string{unsynced}}

// defaultShapes are the variations of the services workload that the group defaults measures.
var defaultShapes = []struct {
	name   string
	change func(*workload)
}{
	{"Separate producers", func(*workload) {}},
	{"One shared producer", func(w *workload) { w.shared = true }},
	{"HTTP publishes", func(w *workload) { w.overHTTP = true }},
	{"16 channels per topic", func(w *workload) { w.topics, w.channels = 12, 16 }},
	{"One channel per topic", func(w *workload) { w.channels = 1 }},
	{"Bodies of 64 KB", func(w *workload) { w.size = 64_000 }},
	{"MPUB of 100 messages, one channel", func(w *workload) { w.topics, w.channels, w.publishers, w.batch = 1, 1, 4, 100 }},
	{"One sequential publisher", func(w *workload) { w.publishers = 1 }},
}

// measureDefaults compares both nsqds with their default flags.
func measureDefaults(b *bench) error {
	if err := b.buildNSQDs(); err != nil {
		return err
	}
	for _, shape := range defaultShapes {
		w := services
		w.name = shape.name
		shape.change(&w)
		amplification := metric{cost("bytes written per published byte", hundredths), func(r workloadResult) float64 {
			return float64(r.stored) / float64(r.publishes*w.size)
		}}
		b.compareWorkload(w, defaultFlags, "", []metric{throughputMetric, cpuMetric, amplification})
	}
	return nil
}

// connectOverHTTP is connectToNSQD for single publishes over HTTP.
func (a *application) connectOverHTTP(i int) (sender, error) {
	own := &http.Client{Transport: new(http.Transport), Timeout: httpTimeout} // keeps one connection
	address := a.nsqds[i%len(a.nsqds)].http
	return sender{close: own.CloseIdleConnections, send: func(topic string, bodies [][]byte) error {
		return wantOK(readAnswer(own.Post(urlOf(address, "/pub?topic="+topic), "application/octet-stream", bytes.NewReader(bodies[0]))))
	}}, nil
}
