// Package queue implements nsqd's topics and channels. It has no listener: the packages tcp, httpapi and
// metrics call it. It opens no file either: the packages in its directory internal do, and they know neither
// topics nor channels.
//
// A Broker owns the topics. Its callers do four things:
//
//	publish      Broker.Topic, then Topic.PublishBatch with a Batch, or its stages in publish.go
//	subscribe    Broker.Subscribe, then the methods of Consumer
//	inspect      Broker.QueueStats and Broker.Health; Ref lists the messages of one queue
//	administer   create, pause, empty and delete topics and channels; delete, hurry, move and
//	             redrive messages; Broker.Drain
//
// # From publish to finish
//
//	Topic.Store          assigns IDs and gives each channel a copy of the messages
//	Channel.putNew       queues messages in memory up to the limit and the rest on disk, and
//	                     wakes idle consumers
//	Consumer.Take        takes a share of the queued messages and marks them in flight
//	Consumer.Finish      removes the finished messages
//
// Every step works on a batch: the messages of one MPUB, one consumer's share, or the result of
// one disk read. There is no intermediate goroutine. The publisher's goroutine appends messages to
// the channel. The consumer's goroutine removes them, and reads the disk once per round. An idle
// topic or channel has no goroutine, no timer and no open file.
//
// A topic queues messages itself while it has no channels other than copies from the registry,
// is paused, or is still waiting for the nsqlookupds to report its channels. A pump goroutine
// later moves these messages to the channels, and exits when the topic is empty. New messages queue behind them.
// A dead-letter topic
// without a durable channel also keeps its messages, and gives copies to its ephemeral channels.
//
// A backlog holds the queued messages of a topic or channel: in memory up to --mem-queue-size and its part of
// --mem-queue-bytes or until memory is short, and the rest in a store.
// A store is a disk queue in upstream's format plus the deadlines of its
// deferred messages. A message on disk stays there until it is finished, even after it has been
// read, and it moves from a topic's disk queue directly to the channels' disk queues.
//
// # Locks
//
// topicTable.mu guards the map of topics, Topic.mu the channels of a topic, and Channel.mu the
// messages of a channel. They are acquired in this order. None is held during file or socket
// I/O; backlog.acquireDisk gives exclusive access to a backlog's disk queue instead.
//
// A function's suffix states what it requires of the mutex that guards its receiver:
//
//	Locked      the caller holds the mutex, and the function keeps it
//	Unlocking   the caller holds the mutex, and the function may release it during I/O or a wait;
//	            it is held again on return, but the guarded state may have changed
//
// Comments omit these suffixes. TestLockSuffixes checks that each caller has such a suffix or takes
// a lock, but not which lock or when. Types that are only parts of a queue, such as ring and
// flights, omit Locked: their owner's mutex guards all their methods.
//
// # Counters
//
// Counters that must change together belong to one type, such as unreadRewrites, deferredSet or
// outgoingMoves. Other code may read its fields, but only its methods change them, which
// TestOnlyOwnersChangeCounters enforces. The type's comment states its invariant. With the build tag
// "invariants", a queue checks the invariants when its mutex is released.
//
// # Goroutines
//
//	Topic.runPump        exits when the topic is empty or closing; beginClose waits
//	retention.run        exits when the retention ends or the topic closes; beginClose waits
//	backfill.run         exits when its channel has the retained messages; retention.run waits
//	Topic.settleLoans    started by repay; Broker.Release waits
//	datapath.Directory.Run, diskspace.Trend.Run, idleReporter.run, topicTable.sweepOrigins
//	                     exit with Config.Stopping; Broker.Release waits
//	recount.run          exits when a reopened store is read; closing the store waits
//	Channel.onTimer      run by a timer that is armed while a message is in flight or deferred,
//	                     or compaction is due; closing the channel waits for its disk lock
//	enforcer.run         run by a timer that is armed while a policy has work; stopEnforcing waits
//
// # Files
//
// The prefix of a file's name is its part:
//
//	broker       the set of topics, drain and registration
//	topic        channel creation, the pump, the registry's channels and the retention of the first messages
//	channel      delivery, timeouts, deferral, compaction and the stored state
//	consumer     subscriptions, write coalescing, the pause after a requeue, and zones
//	publish      the stages of a publish, batches, their disk space and refusals
//	message      the encoding of messages, and packed chunks
//	backlog      the queued messages of one topic or channel, in memory and on disk, and their places
//	store        the disk queue of one topic or channel, which no other file uses
//	memory       the reactions to the memory use of the process
//	browse       listing and changing queued messages
//	move         durable moves between queues
//	origin       the origins of dead letters, and their selection, redrive and deletion
//	policy       size limits, expiry, dead letters and idle channels
//	replication  the changes and snapshots that message replication reads
//	stats        counters, progress and latency
//	invariants   the checks that the build tag "invariants" enables
package queue
