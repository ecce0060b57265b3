package testkit

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/nsqdenv"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit/simdisk"
)

// A Lab is a server on an in-memory network, without an HTTP listener, so it can run on synctest's clock. Its
// heartbeat interval is very long unless a client requests another.
type Lab struct {
	*Server
	T       testing.TB
	Network *nsqtest.Network

	// CloseMayFail keeps an error of Close from failing the test at its end.
	CloseMayFail bool
}

// InLab runs a scenario with a new Lab in a synctest bubble.
func InLab(t *testing.T, change func(*options.Options), scenario func(l *Lab)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) { scenario(NewLab(t, change)) })
}

// NewLab returns a Lab that is closed at the end of the test. change may be nil.
func NewLab(t testing.TB, change func(*options.Options)) *Lab {
	t.Helper()
	return NewLabLogging(t, Log(t), change)
}

// NewLabLogging is NewLab with the given logger.
func NewLabLogging(t testing.TB, log hclog.Logger, change func(*options.Options)) *Lab {
	t.Helper()
	return NewLabOn(t, Disk(t), log, change)
}

// Disk returns the real file system. It omits the fsyncs, except in a benchmark.
func Disk(t testing.TB) datadir.FS {
	if _, measured := t.(*testing.B); measured {
		return datadir.OS
	}
	return simdisk.Unsynced
}

// NewLabOn is NewLabLogging with the given file system.
func NewLabOn(t testing.TB, fsys datadir.FS, log hclog.Logger, change func(*options.Options)) *Lab {
	t.Helper()
	o := options.Default()
	o.BroadcastAddress = "nsqd"
	o.ClientTimeout = 30 * 24 * time.Hour // peers answer heartbeats only while they wait for a frame
	if change != nil {
		change(o)
	}
	if o.DataPath == "" {
		o.DataPath = t.TempDir()
	}
	if err := o.Validate(); err != nil {
		t.Fatal(err)
	}

	l := &Lab{Server: NewOn(fsys, o, log, nsqdenv.Env{}), T: t, Network: nsqtest.NewNetwork()}
	t.Cleanup(func() {
		if err := l.Close(); err != nil && !l.CloseMayFail {
			t.Error(err)
		}
	})
	if err := l.OpenDataPath(); err != nil {
		t.Fatal(err)
	}

	l.Lookupd.Dial = func(ctx context.Context, addr string) (net.Conn, error) { return l.Network.Dial(ctx, "nsqd", addr) }
	ln, err := l.Network.Listen("nsqd:4150")
	if err != nil {
		t.Fatal(err)
	}
	l.TCP.Accept(ln)
	l.Lookupd.Open()
	return l
}

// Connect connects to the lab's server and sends nothing.
func (l *Lab) Connect() *Peer {
	l.T.Helper()
	conn, err := l.Network.Dial(context.Background(), "peer", "nsqd:4150")
	if err != nil {
		l.T.Fatal(err)
	}
	l.T.Cleanup(func() { conn.Close() })
	return &Peer{T: l.T, Conn: conn, Reader: bufio.NewReader(conn), Timeout: 24 * time.Hour}
}

// Dial connects to the lab's server, and sends the protocol magic and the commands.
func (l *Lab) Dial(commands ...string) *Peer {
	l.T.Helper()
	p := l.Connect()
	p.Send("  V2" + strings.Join(commands, ""))
	return p
}

// Consumer returns a peer that has subscribed and is ready for n messages.
func (l *Lab) Consumer(topic, channel string, n int) *Peer {
	l.T.Helper()
	p := l.Dial(Sub(topic, channel), fmt.Sprintf("RDY %d\n", n))
	p.Want("OK")
	synctest.Wait()
	return p
}

// Publish publishes the bodies with one MPUB on a new connection, and closes it. It first lets the server execute the
// commands that other peers have sent, because RDY, FIN and REQ have no response that a test could wait for.
func (l *Lab) Publish(topic string, bodies ...string) {
	l.T.Helper()
	synctest.Wait()
	p := l.Dial(MPub(topic, bodies...))
	p.Want("OK")
	p.Conn.Close()
	synctest.Wait()
}

// Channel returns the stats of a channel, which must exist.
func (l *Lab) Channel(topic, channel string) stats.Channel {
	l.T.Helper()
	synctest.Wait()
	for _, t := range l.Stats(stats.Filter{Topic: topic, Channel: channel, Clients: true}).Topics {
		for _, c := range t.Channels {
			return c
		}
	}
	l.T.Fatalf("there is no channel %s:%s", topic, channel)
	return stats.Channel{}
}

// AcceptAsLookupd accepts the lab's link as an upstream nsqlookupd that answers OK to every command.
func (l *Lab) AcceptAsLookupd(addr string) {
	l.T.Helper()
	ln, err := l.Network.Listen(addr)
	if err != nil {
		l.T.Fatal(err)
	}
	conn, err := ln.Accept()
	if err != nil {
		l.T.Fatal(err)
	}

	go func() {
		for r := bufio.NewReader(conn); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			answer := "OK"
			if line == "  V1IDENTIFY\n" {
				wire.ReadBody(r, 1<<16)
				answer = `{"tcp_port":4160,"http_port":4161,"version":"1.3.0","broadcast_address":"lookupd"}`
			}
			conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(answer))), answer...))
		}
	}()
}

// Shutdown closes the lab's server, and fails the test after an error.
func (l *Lab) Shutdown() {
	l.T.Helper()
	if err := l.Close(); err != nil {
		l.T.Fatal(err)
	}
}

// HTTPClient returns a client that calls the lab's routes directly, as if from loopback.
func (l *Lab) HTTPClient() *HTTPClient {
	return &HTTPClient{l.T, "http://nsqd", &http.Client{Transport: directTransport{l.Routes()}}}
}
