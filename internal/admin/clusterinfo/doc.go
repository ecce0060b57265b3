// Package clusterinfo is the HTTP client for nsqlookupds and nsqds that nsqadmin, nsqctl and the
// utilities use. It merges the daemons' responses into one view and performs administrative actions.
// It works with nsqraft and with upstream NSQ; for upstream daemons, fields that only nsqraft provides
// are nil or empty.
//
// A Client sends individual queries and actions. An action has one Result per daemon. A Poller polls
// every daemon in a separate goroutine, so that a slow daemon does not delay the others, and merges the
// responses into a View. WatchProducers reports changes, by blocking query if the
// nsqlookupd supports it.
//
// Responses are untrusted. Their size and duration are limited, and a response that cannot be parsed
// is an error of that daemon. Invalid topic and channel names are dropped. A topic without an entry in
// the tombstone list is treated as not tombstoned.
//
// Goroutines: a Client call starts one per daemon and waits for them. Poller.Run starts and waits for
// the Poller's goroutines, and each Watch function does so for its own.
package clusterinfo
