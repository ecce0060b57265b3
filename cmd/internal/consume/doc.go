// Package consume provides the go-nsq consumer of the utilities. It is configured from their
// flags, and connects either to given nsqds or to those discovered through nsqlookupd.
//
// go-nsq implements the protocol and distributes max-in-flight. This package manages the
// connections, because go-nsq polls only one nsqlookupd per minute and reconnects forever to
// any nsqd that it was once connected to:
//
//   - Package clusterinfo discovers producers. It queries all nsqlookupds and uses blocking
//     queries where available. One responding nsqlookupd is sufficient.
//   - The consumer connects to each registered nsqd, and reconnects with a backoff that grows
//     to lookupd_poll_interval.
//   - As is usual for NSQ consumers, the connection to an nsqd that is no longer registered
//     stays open, because it may still have queued messages. That connection is not
//     re-established, because subscribing would recreate a deleted topic.
//
// At least one of the nsqds given with --nsqd-tcp-address must be reachable at startup. The
// consumer reconnects to them in the same way.
//
// Besides go-nsq's goroutines, a Consumer runs one that watches the producers and one for each
// nsqd. Consumer.Stop waits for them.
package consume
