// Package nsqd implements the nsqd server. It accepts messages for topics and delivers them at
// least once to the consumers of each channel. Its protocols, HTTP API and data files are
// compatible with upstream nsqd v1.3.0.
//
// # From PUB to FIN
//
//	client.serve          reads a command (commands.go)
//	client.publish        reads the message bodies (publish.go)
//	Topic.Publish         assigns IDs and gives each channel a copy of the messages
//	Channel.put           queues messages in memory up to the limit and the rest on
//	                      disk, and wakes idle consumers
//	client.deliver        takes a share of the queued messages (Channel.take), marks
//	                      them in flight and writes them (client.send)
//	client.finish         collects the FINs that arrived together
//	Channel.finish        removes the finished messages
//
// Every step works on a batch: the messages of one MPUB, one consumer's share, or the result of
// one socket or disk read. There is no intermediate goroutine. The publisher's goroutine appends
// messages to the channel. The consumer's goroutine removes them, and reads the disk once per
// round. A consumer that finds no message sleeps on its wake channel. An idle topic or channel
// has no goroutine, no timer and no open file.
//
// A topic queues messages itself while it has no channels other than copies from the registry,
// is paused, or is still waiting for the nsqlookupds to report its channels. A pump goroutine
// later moves these messages to the channels, and exits when the topic is empty.
//
// # Memory and disk
//
// A backlog (backlog.go) holds the queued messages of a topic or channel: up to --mem-queue-size
// in memory, and the rest in a store (store.go). A store is a disk queue in upstream's format
// plus the deadlines of its deferred messages. A message on disk stays there until it is
// finished, even after it has been read, and it moves from a topic's disk queue directly to the
// channels' disk queues. It therefore survives any exit of the process. After a crash, some
// finished messages are delivered again.
//
//	--mem-queue-size=0   All messages go to disk. Killing nsqd loses no acknowledged
//	                     message; a power failure loses up to --sync-timeout of writes.
//	--sync-every=1       In addition, a publish is acknowledged only after an fsync, which
//	                     concurrent publishers share. A power failure loses nothing.
//
// Drain and Close write the memory-only messages to disk (Topic.flush) before they wait for
// consumers or for fsyncs. After a restart, these messages keep their attempt counts and
// deferral deadlines.
//
// # Components
//
// Server creates these components, gives each its dependencies, and starts and stops them:
//
//	topicTable     the topics; they and their channels share a queueEnv
//	metadataFile   nsqd.dat
//	diskMonitor    checks of the data directory, whose results go to health
//	drainer        the drain before a shutdown
//	tcpServer      protocol V2; a client is one connection
//	httpServers    the HTTP listeners; httpAPI has the handlers
//	statsSource    the data behind /stats, /metrics and statsd
//	auth.Client    queries of the auth servers (internal/auth)
//	lookup.Client  registration with the nsqlookupds (internal/lookup)
//	replicator     message replication (internal/replication)
//
// # Locks
//
// topicTable.mu guards the map of topics, Topic.mu the channels of a topic, and Channel.mu the
// messages of a channel. They are acquired in this order. None is held during file or socket
// I/O; backlog.lockDisk gives exclusive access to a backlog's disk queue instead.
// client.writing is held while a frame is written, and its holder blocks only on that client.
//
// # Goroutines
//
//	TCP accept, one per client     exit with wire.Server.Close
//	client.deliver                 one per consumer; client.end waits for it
//	Topic.runPump                  exits when the topic is empty or closing; beginClose waits
//	Topic.settleLoans              started by repay; Close waits
//	metadataFile.run, diskMonitor  exit when Close begins
//	lookup.Client                  registration and subscription; its Close waits
//	replication.Node               its steps and links; its Stop waits
//	HTTP, statsd                   their close methods wait
//	Channel.onTimer                run by a timer that is armed while a message is in
//	                               flight or deferred, or compaction is due; closing the
//	                               channel waits for its disk lock
//	enforcer.run                   run by a timer that is armed while a policy has work;
//	                               stopEnforcing waits
//
// # Files
//
//	server.go         Server: Open, Close and the exported methods
//	topic_table.go    creating, finding and deleting topics; queue_env.go what they share
//	topic.go          Topic: publish, pause, close; topic_channels.go creates and deletes its
//	                  channels, topic_pump.go passes its backlog to them
//	channel.go        Channel: put, timeouts, subscriptions; channel_delivery.go take and finish,
//	                  channel_close.go flush, close and delete
//	consumer.go       a client's subscription to a channel
//	coalesce.go       fewer writes to a busy consumer
//	flights.go        in-flight messages
//	backlog.go        queued messages; ring.go in memory, store.go on disk
//	durability.go     the guarantee behind an acknowledged publish
//	rounds.go         fair delivery from memory and disk
//	compact.go        compaction of a channel's disk queue
//	reserve.go        disk space reserved for in-memory messages; reserve_file.go preallocates it
//	rescue.go         the last resort of a shutdown: messages in the reserve's own file
//	loans.go          delivery of a topic's backlog on a full disk
//	held.go           records that were read from disk and not yet released
//	inspect.go        inspecting, deleting and moving queued messages
//	browse*.go        paging through, finding and changing messages without loading the backlog
//	obsolete.go       keeping the IDs of deleted but unread records across a restart
//	policy.go         the enforcer of a queue's policy; policy_limits.go size limits,
//	                  dead_letters.go attempts and expiry, policy_file.go the stored policies
//	policy_queue.go   the size and the oldest messages of a topic or channel
//	recovered.go      messages that size limits ignore after a crash; read_mark.go identifies them
//	move.go           durable moves between queues; redrive.go moves on request
//	deferred.go       deferred messages; deadlines.go persists their deadlines, in a keymap.go
//	parked*.go        deferred messages whose bodies are only on disk
//	message.go        Message, its encoding and its ID
//	chunk.go          packed, undelivered messages; packer.go packs single publishes
//	chunk_pool.go     reuse of the chunks that were written to disk; prefault*.go prepares new ones
//	zone.go           topology-aware consumption
//	latency.go        end-to-end latency percentiles
//	tcp.go            the TCP server; clients.go the set of connected clients
//	client.go         a TCP connection: reading, heartbeats, frames
//	commands.go       the commands of protocol V2; also publish.go, identify.go, auth.go
//	registration.go   what this nsqd reports to the nsqlookupds
//	topic_subscription.go  applies the registry's channels and pauses
//	metadata.go       nsqd.dat; atomicfile.go; datapath_lock*.go locks the data directory
//	http.go           the HTTP API, with http_*.go
//	stats.go          statistics; metrics.go, statsd.go and http_stats.go format them
//	replication.go    starts and stops message replication; replication_log.go reports changes to
//	                  it, and the other replication_*.go implement its interfaces and commands
//	identity.go       the ID of the data directory, and the failure domain
//	drain.go          draining before shutdown; unfinished.go counts the remaining messages
//	health.go         current failures; disk_monitor.go checks the disk
//	options.go        the options; validate.go checks them
//	certificates.go   TLS
package nsqd
