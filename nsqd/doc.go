// Package nsqd is one nsqd: it takes messages for topics and delivers them to the
// consumers of their channels, at least once each. It is stock nsqd v1.3.0 to
// clients, nsqlookupd, nsqadmin and the files on disk.
//
// # From PUB to FIN
//
//	client.serve          reads a command (commands.go)
//	client.publish        reads the bodies (publish.go)
//	Topic.Publish         makes messages of them and gives each channel a copy
//	Channel.put           keeps as many in memory as there is room for, the others
//	                      on disk, and wakes consumers that wait
//	client.deliver        takes a share of what waits (Channel.take), which is in
//	                      flight from then on, and writes it at once (client.send)
//	client.finish         gathers the FINs that have come in one go
//	Channel.finish        ends the messages
//
// Everything goes in batches: what an MPUB brings, what a consumer takes, what one
// read of a socket or of the disk finds. Nothing runs around with messages: the
// publisher's goroutine brings them to the channel, the consumer's fetches them, and
// reads the disk itself, once per round. A consumer that finds nothing waits
// for its wake; an idle topic or channel has no goroutine, no timer and no open file.
//
// What a topic cannot give to its channels, because it has none, is paused, or the
// lookupds have not said yet which it has, waits in the topic. A pump, which lives as
// long as there is something to do, brings it to the channels.
//
// # Memory and disk
//
// A backlog (backlog.go) is what waits in a topic or channel: up to --mem-queue-size
// messages in memory, the others in a store (store.go): a queue on disk in stock's
// format, and until when its messages are deferred. What is on disk stays there until
// it is finished, whoever has read it, and goes from a topic to its channels from disk
// to disk: whatever ends nsqd, it comes back, and some that was finished does too.
//
//	--mem-queue-size=0   everything goes to disk: who kills nsqd loses none that was
//	                     acknowledged, but a power cut the last --sync-timeout
//	--sync-every=1       besides, a publisher is answered after the fsync, which all
//	                     that come at the same time share: nothing loses any
//
// Drain and Close write first of all what is in memory only (Topic.flush), and then
// wait for anybody. It comes back with its attempts, and if deferred not before its time.
//
// # Locks
//
// Server.mu, Topic.mu and Channel.mu guard the maps of topics, the channels of a
// topic, and the messages of a channel. They may be taken in this order. None is
// held while a file or a socket is read or written; who needs the disk of a backlog
// for himself takes backlog.lockDisk. client.writing is held while a frame is
// written, and nothing is waited for under it but the client.
//
// # Goroutines
//
//	TCP accept, one per client     end with wire.Server.Close
//	client.deliver                 one per consumer; client.end waits for it
//	Topic.runPump                  ends when the topic is empty or closing; Topic.shut waits
//	Server.keepMetadata, watchHealth, watchDisk
//	                               end when Close begins
//	lookup.Client                  registration and subscription; its Close waits
//	HTTP, statsd                   closeHTTP, closeStatsd wait
//	Channel.fallDue                by a timer that is armed while something is in
//	                               flight or deferred, or compaction is due; closing the
//	                               channel waits for its disk lock
//
// # Files
//
//	server.go      Server: Open, Close, topics
//	durability.go  what the answer to a publisher promises
//	topic.go       Topic: publish, channels, pause
//	channel.go     Channel: put, take, finish, time-outs
//	consumer.go    a subscription
//	flights.go     what is in flight
//	backlog.go     what waits; ring.go in memory, store.go on disk
//	rounds.go      fair delivery from memory and disk
//	compact.go     compaction of a channel's disk queue
//	reserve.go     disk space reserved for in-memory messages
//	held.go        what was read from disk and is not finished
//	waiting.go     messages that are looked at, deleted or moved where they wait
//	deferred.go    what is not due yet; deadlines.go: over a restart
//	message.go     a message, its forms and its id; parcel.go those that nobody has had yet
//	zone.go        zone-aware consumption
//	latency.go     percentiles of the time from publish to finish
//	client.go      a connection: reading, heartbeats, frames
//	commands.go    the commands of protocol V2; publish.go, identify.go, auth.go
//	clients.go     who is connected
//	links.go       the client of the nsqlookupds: see internal/lookup
//	topic_subscription.go  applies the registry's channels and pauses
//	metadata.go    nsqd.dat; atomicfile.go; datapath_lock*.go: one nsqd a folder
//	http.go        the HTTP API, with http_*.go
//	stats.go       what /stats, metrics.go and statsd.go show; memory.go
//	copied.go      what this nsqd has, told to the one that keeps copies: see copies
//	keepers.go     who is to keep copies of this nsqd's
//	keeping.go     copies of others; taken.go what others have delivered in its place
//	drain.go       a soft end
//	health.go      what is wrong with the disk
//	options.go     all options; validate.go what they may be
//	certificates.go  TLS
package nsqd
