// Package logline creates the daemons' hclog loggers. They write one line per message to
// standard error, in upstream NSQ's format or as JSON.
//
// A logger writes synchronously unless its output is a Queue, as in the daemons. A Queue
// buffers lines and writes them in batches. If standard error is blocked, it drops lines
// instead of blocking the caller. The last lines before a kill -9 may also be lost.
//
//	level.go   Level: the value of --log-level
//	logger.go  New, and the logger for both formats
//	queue.go   Queue: a buffer in front of a writer that may be slow
//	stock.go   upstream NSQ's format
//
// The goroutine of a Queue starts with NewQueue and ends with Close.
package logline
