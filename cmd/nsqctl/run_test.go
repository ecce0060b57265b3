package main

import (
	"context"
	"io"
	"net"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

// newTestProgram returns a program that reaches the daemons of t. In simulated time, it has nsqctl's own
// timeouts. On the real clock, they are too long to expire by accident.
func newTestProgram(t testing.TB, con *console) *program {
	p := newProgram(con)
	if nsqtest.Simulated(t) {
		dial := nsqtest.Dial(t)
		p.daemons.dialTCP = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return delayedConn{conn}, nil
		}
	} else {
		p.daemons.minTimeout = nsqtest.Timeout
	}
	return p
}

// latency is the simulated time that the start of nsqctl and each of its reads take. Without it, round
// trips would take no time, and consecutive events would have the same timestamp.
const latency = time.Millisecond

// A delayedConn does not sleep in Write: Close would wait for the mutex of crypto/tls, which stops the clock.
type delayedConn struct{ net.Conn }

func (c delayedConn) Read(p []byte) (int, error) {
	defer time.Sleep(latency)
	return c.Conn.Read(p)
}

// runInTest is run with the program of newTestProgram.
func runInTest(
	ctx context.Context, t testing.TB, args []string, stdin io.Reader, stdout, stderr io.Writer, env func(string) (string, bool),
) int {
	time.Sleep(latency)
	return newTestProgram(t, &console{stdin: stdin, stdout: stdout, stderr: stderr, env: env}).run(ctx, args)
}

// newTestClient returns a client for the daemons of t.
func newTestClient(t testing.TB) *clusterinfo.Client {
	return clusterinfo.NewClient(clusterinfo.Options{ConnectTimeout: nsqtest.Timeout, RequestTimeout: nsqtest.Timeout, Dial: nsqtest.Dial(t)})
}
