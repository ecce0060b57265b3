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
// There are two groups of clients. Registry clients simulate nsqds, change and look up topics, and
// sample each member's status. Message clients publish to real nsqds and consume from them. A call
// whose effect the client cannot know, for example after a timeout, is recorded with the outcome
// Unknown.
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
