// Package clusterinfo is the HTTP client for nsqlookupds and nsqds that nsqadmin, nsqctl and the
// utilities use. It merges the daemons' responses into one view and performs administrative actions.
// It works with nsqraft and with upstream NSQ; for upstream daemons, fields that only nsqraft provides
// are nil or empty.
//
// A Client sends individual queries and actions. A Poller polls every daemon in a separate goroutine,
// so that a slow daemon does not delay the others, and keeps the latest View.
//
// Responses are untrusted. Their size and duration are limited, and a response that cannot be parsed
// is an error of that daemon. Invalid topic and channel names are dropped. A topic without an entry in
// the tombstone list is treated as not tombstoned.
//
//	client.go   Client: one HTTP request to one or several daemons; error types
//	fallback.go reaching daemons whose host names do not resolve, such as containers
//	secure.go   using TLS for members whose addresses have no scheme
//	response.go reading responses, and their limits
//	lookupd.go  nsqlookupd queries
//	nsqd.go     nsqd queries
//	action.go   create, pause, empty, delete, tombstone, with one Result per daemon
//	audit.go    the audit log and silences stored by nsqraft's nsqlookupd
//	backup.go   registry backup and restore
//	watch.go    WatchTopics, WatchProducers: change notification, by blocking query if supported
//	view.go     View, Node, Topic, Channel: the Poller's merged results
//	poller.go   Poller: scheduling
//	rounds.go   the requests of one polling round
//	channels.go reading the registered channels of many topics
//	registry_only.go finding the channels that only a registry has
//	enforcement.go polling the policies and their enforcement
//	build.go    the set of polled nsqds, and building a View
//
// Goroutines: a Client call starts one per daemon and waits for them. Poller.Run starts and waits for
// the Poller's goroutines, and each Watch function does so for its own.
package clusterinfo
