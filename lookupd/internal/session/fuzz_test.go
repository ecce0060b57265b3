package session

import (
	"bytes"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

// scriptedConn is a connection with fixed input.
type scriptedConn struct {
	in  io.Reader
	out bytes.Buffer
}

func (c *scriptedConn) Read(p []byte) (int, error)       { return c.in.Read(p) }
func (c *scriptedConn) Write(p []byte) (int, error)      { return c.out.Write(p) }
func (c *scriptedConn) Close() error                     { return nil }
func (c *scriptedConn) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (c *scriptedConn) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c *scriptedConn) SetDeadline(time.Time) error      { return nil }
func (c *scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (c *scriptedConn) SetWriteDeadline(time.Time) error { return nil }

// For any input, all replies are complete frames, and only the last may be an error. No invalid name
// reaches the log, and the session ends with the connection.
func FuzzSession(f *testing.F) {
	id := testkit.IdentifyAs(0)
	for _, in := range []string{
		"PING\n", id, id + "REGISTER t c\r\nREGISTER t c\nUNREGISTER t\nPING\n", id + id,
		"IDENTIFY\n\xff\xff\xff\xff", "IDENTIFY\n\x7f\xff\xff\xff{", "REGISTER *\n", id + "UNREGISTER *\n", id + "REGISTER t  c\n",
		strings.Repeat("x", maxLine+1), "\n", " ", id + "REGISTER t#ephemeral c#ephemeral\n",
	} {
		f.Add([]byte(in))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		synctest.Test(t, func(t *testing.T) {
			reg := testkit.NewRegistry()
			v := newTestServer(reg)
			conn := &scriptedConn{in: io.MultiReader(strings.NewReader(magicV1), bytes.NewReader(in))}
			v.Handle(conn)

			replies, err := testkit.SplitFrames(conn.out.Bytes())
			if err != nil {
				t.Fatalf("%v in %q", err, conn.out.Bytes())
			}
			for i, reply := range replies {
				if reply == "OK" || reply == testkit.IdentifyResponse {
					continue
				}
				if !strings.HasPrefix(reply, "E_") || i != len(replies)-1 {
					t.Errorf("reply %d of %d is %q, want OK, the IDENTIFY response or a final error", i+1, len(replies), reply)
				}
			}
			view := reg.View()
			if n := view.Counts().Sessions; n != 0 || v.sessions.Len() != 0 {
				t.Errorf("%d sessions in the registry and %d live after the close, want none", n, v.sessions.Len())
			}
			for _, topic := range view.TopicNames() {
				if !wire.ValidTopic(topic) {
					t.Errorf("the invalid topic %q was registered", topic)
				}
				for _, channel := range view.Topic(topic).Channels() {
					if !wire.ValidChannel(channel) {
						t.Errorf("the invalid channel %q was registered", channel)
					}
				}
			}
		})
	})
}
