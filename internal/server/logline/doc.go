// Package logline creates the daemons' hclog loggers. They write one line per message to
// standard error, in upstream NSQ's format or as JSON.
//
// A logger writes synchronously unless its output is a Queue, as in the daemons. A Queue
// buffers lines and writes them in batches. If standard error is blocked, it drops lines
// instead of blocking the caller. The last lines before a kill -9 may also be lost.
//
// The goroutine of a Queue starts with NewQueue and ends with Close.
package logline
