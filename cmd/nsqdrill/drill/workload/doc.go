// Package workload runs the clients of a cluster during drills. It records each call in a
// history, with its start time, its return time and the outcome known to the client. It
// neither checks the history nor injects faults.
//
// Names are chosen so that each topic has a short but informative history. All names of a
// Workload share a unique prefix. Topics are grouped in generations: clients use the
// topics of the current generation and never use them again, except for clients that stay
// connected. A unique producer is a simulated nsqd whose address is used for only one
// session.
//
//	workload.go   Options, Workload: starting and stopping the clients
//	names.go      topic names, and the choice of topics to look up
//	session.go    an nsqd's connection to an nsqlookupd
//	nsqd.go       long-lived simulated nsqds, upstream and nsqraft; reconnect storms
//	unique.go     unique producers
//	listed.go     checking that all long-lived nsqds are listed
//	mutator.go    clients that concurrently change a few topics, over TCP and HTTP
//	crowd.go      topics that enlarge the registry
//	tombstones.go tombstoning live nsqds
//	topics.go     creating and deleting topics on real nsqds
//	discovery.go  new topics and nsqds, and waiting until a member lists them
//	poison.go     a backlog behind a message that is always requeued
//	api.go        HTTP requests, and the classification of their outcomes
//	reader.go     lookups
//	sampler.go    sampling each member's status
//	queue.go      a connection to an nsqd
//	publisher.go  publishing messages
//	consumer.go   consuming messages
//	preflight.go  checking that the nsqds accept the workload
//	final.go      final reads and cleanup
//	progress.go   statistics for the progress output
//
// A caller starts Run in a goroutine, optionally calls Storm, calls LastReads while the
// sessions are still open, and then cancels Run's context. The seed determines each
// client's choices independently, but not the names.
//
// Simulated upstream nsqds send one command at a time. The others pipeline their commands,
// like nsqraft's nsqd.
//
// Goroutines: Run starts all clients and waits for them. A client that calls at a fixed
// rate, whether or not earlier calls have returned, starts one goroutine per call, up to a
// limit. Storm adds clients to Run. No goroutine outlives Run.
package workload
