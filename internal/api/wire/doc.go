// Package wire holds the protocol code that the daemons share: name validation, size-limited
// reading and writing of lines, bodies and replies, protocol errors, the accept loop, and the
// JSON types that nsqd exchanges with other programs.
//
// The protocol implementations interpret commands and manage deadlines. A caller must set its
// connection's deadline before it reads or writes with this package.
//
// Server.Serve runs on its caller's goroutine and starts one goroutine for each
// connection; Server.Close waits for those.
package wire
