// Package nsqd implements the nsqd server. It accepts messages for topics and delivers them at
// least once to the consumers of each channel. Its protocols, HTTP API and data files are
// compatible with upstream nsqd v1.3.0.
//
// To embed an nsqd, call DefaultOptions, Options.Validate, New and Server.Open, and finally
// Server.Close. Topic and Channel publish messages and manage queues in process. Consumers connect over TCP.
//
// # Memory and disk
//
// Each topic and channel queues up to --mem-queue-size messages in memory, and the rest on disk. A
// message on disk stays there until it is finished, so it survives any exit of the process. After a
// crash, some finished messages are delivered again.
//
//	--mem-queue-size=0   All messages go to disk. Killing nsqd loses no acknowledged
//	                     message; a power failure loses up to --sync-timeout of writes.
//	--sync-every=1       In addition, a publish is acknowledged only after an fsync, which
//	                     concurrent publishers share. A power failure loses nothing.
//
// Drain and Close write the memory-only messages to disk before they wait for consumers or for
// fsyncs. After a restart, these messages keep their attempt counts and deferral deadlines.
//
// # Components
//
// This package has the exported API, the certificates and the identity of the data directory. Server
// creates the other components, gives each its dependencies, and starts and stops them. They are in
// the packages below internal:
//
//	queue        topics, channels, consumers, policies and the data directory
//	tcp          protocol V2
//	httpapi      the HTTP API
//	metrics      Prometheus metrics and statsd
//	lookup       registration with the nsqlookupds, and the subscription to their registry
//	replication  message replication; replicator connects it to the other components
//	oldcopies    the migration of the copies that version 0.4.0 stored
//	auth         queries of the auth servers
//
// Server.Close waits for the goroutines of every component.
package nsqd
