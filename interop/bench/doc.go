// Bench compares nsqraft with upstream NSQ v1.3.0, running both as processes on loopback. It
// prints a table with each case, both results, their ratio, the goal and whether the goal was
// met.
//
//	make bench                                  all groups: 15 to 20 minutes on two cores
//	go run -C interop ./bench -rows=lookup      one group of rows
//	go run -C interop ./bench -list             the groups
//	go run -C interop ./bench -publish          copy the last results into docs/figures.md
//
// Bench is not a test: on a slow machine it prints worse numbers but does not fail. It exits
// with status 1 only if a measurement could not be taken.
//
// In a comparison, the two sides run alternately several times, on the same machine and within
// the same minute. A ratio is the median of the ratios of those runs, and its range shows how
// noisy the machine was. All daemons use their default flags, except for addresses, and write
// their default logs to files. Unless a row states otherwise, nsqraft runs as three members
// that sync their Raft logs to disk.
//
// A registration is one REGISTER command. The registry benchmarks simulate nsqds. Each is a
// connection that sends the same commands as upstream nsqd v1.3.0, one at a time unless stated
// otherwise, with the same 1 s timeout.
//
//	main.go        flags, the groups in order
//	report.go      rows, medians, the table in Markdown and JSON
//	page.go        the tables of docs/figures.md
//	process.go     daemons, ports, directories
//	usage*.go      resource usage of a process: CPU, memory, I/O
//	cluster.go     three nsqraft members, or three upstream nsqlookupds
//	nsqd.go        simulated nsqds
//	query.go       HTTP: single requests, and load over keep-alive connections
//	bare.go        a bare net/http handler, in a process of its own
//	etcd.go        three etcd members, and keys put into them
//	reads.go       rows: /lookup, /nodes
//	writes.go      rows: registrations, latency, the reconnect storm
//	failover.go    rows: the leader killed, stopped, paused
//	hang.go        rows: the leader's disk hung; file systems to hang
//	million.go     rows: a million registrations: lookup, memory, restart, unit costs
//	v2.go          connections to an nsqd
//	daemon.go      nsqds as processes, nsqraft's and upstream's
//	certificate.go a TLS certificate for nsqd
//	duel.go        a row that compares two sides in alternating runs
//	messages.go    rows: nsqd throughput compared with upstream
//	latencies.go   rows: from PUB to delivery
//	waiting.go     rows: the cost of queued messages and idle topics
//	workloads.go   rows: a large memory queue, deferred messages, shutdown
//	gonsq.go       rows: an application that uses go-nsq
//	policies.go    rows: queue policies that are not triggered
//	nats.go        rows: nsqd compared with NATS JetStream
//	copies.go      rows: --copies=2
//	growth.go      rows: connections and PINGs; log and snapshots under a day's mutations
//	tenfold.go     rows: costs at 1, 10 and 100 times the workload size
package main
