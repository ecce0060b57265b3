// Package tcp serves protocol V2: the commands of publishers and consumers, TLS and compression, and
// the commands with which other nsqds replicate messages. Package queue stores and schedules the messages.
//
// A client is one connection. The goroutine in client.serve reads its commands and buffers their
// responses. It collects the FINs that arrived together, and finishes them in one call. After SUB, the
// goroutine in client.deliver takes batches of messages and writes them; client.end waits for it.
// A consumer's responses pass through its outbox, so that reading never waits for a write.
// With --sync-every=1 or replication, a publisher has a pipeline, whose goroutines wait for the disk and the
// replica while client.serve reads on; client.stopPipeline waits for them.
// Server.Close waits for all connections.
//
// client.writing is held while a frame is written, and its holder blocks only on that client.
package tcp
