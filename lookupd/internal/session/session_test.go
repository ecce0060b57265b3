package session

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/testkit"
)

func size32(n int32) string { return string(binary.BigEndian.AppendUint32(nil, uint32(n))) }

// The expected replies are those of upstream nsqlookupd.
func TestV1ProtocolReplies(t *testing.T) {
	const v1 = "  V1"
	id := testkit.IdentifyAs(0)
	long := strings.Repeat("n", 65)
	tests := []struct {
		name   string
		in     string
		want   []string
		closed bool
		log    []string // without the "open" entry of hosta
	}{
		{"bad magic", "  V2", []string{"E_BAD_PROTOCOL"}, true, nil},
		{"no input", "", nil, false, nil},
		{"PING before IDENTIFY", v1 + "PING\n", []string{"OK"}, false, nil},
		{"CRLF and white space", v1 + " \tPING \r\n", []string{"OK"}, false, nil},
		{"IDENTIFY", v1 + id, []string{testkit.IdentifyResponse}, false, nil},
		{"IDENTIFY with arguments", v1 + strings.Replace(id, "IDENTIFY\n", "IDENTIFY x y\r\n", 1), []string{testkit.IdentifyResponse}, false, nil},
		{"second IDENTIFY", v1 + id + id, []string{testkit.IdentifyResponse, "E_INVALID cannot IDENTIFY again"}, true, []string{"end"}},
		{"first PING ends the replay", v1 + id + "PING\nPING\n", []string{testkit.IdentifyResponse, "OK", "OK"}, false, []string{"replayed"}},
		{
			"REGISTER and UNREGISTER", v1 + id + "REGISTER t\nREGISTER t c\r\nUNREGISTER t c\nUNREGISTER t\n",
			[]string{testkit.IdentifyResponse, "OK", "OK", "OK", "OK"}, false,
			[]string{"register t", "register t/c", "withdraw t/c", "withdraw t"},
		},
		{"two spaces enclose an empty channel", v1 + id + "REGISTER t  c\n", []string{testkit.IdentifyResponse, "OK"}, false, []string{"register t"}},
		{"ephemeral names", v1 + id + "REGISTER t#ephemeral c#ephemeral\n", []string{testkit.IdentifyResponse, "OK"}, false, []string{"register t#ephemeral/c#ephemeral"}},
		{"REGISTER before IDENTIFY", v1 + "REGISTER t\n", []string{"E_INVALID client must IDENTIFY"}, true, nil},
		{"UNREGISTER before IDENTIFY", v1 + "UNREGISTER\n", []string{"E_INVALID client must IDENTIFY"}, true, nil},
		{"REGISTER without arguments", v1 + id + "REGISTER\n", []string{testkit.IdentifyResponse, "E_INVALID REGISTER insufficient number of params"}, true, []string{"end"}},
		{"UNREGISTER without arguments", v1 + id + "UNREGISTER\n", []string{testkit.IdentifyResponse, "E_INVALID UNREGISTER insufficient number of params"}, true, []string{"end"}},
		{"bad topic", v1 + id + "REGISTER x!\n", []string{testkit.IdentifyResponse, "E_BAD_TOPIC REGISTER topic name 'x!' is not valid"}, true, []string{"end"}},
		{"wildcard topic", v1 + id + "UNREGISTER *\n", []string{testkit.IdentifyResponse, "E_BAD_TOPIC UNREGISTER topic name '*' is not valid"}, true, []string{"end"}},
		{"long topic", v1 + id + "REGISTER " + long + "\n", []string{testkit.IdentifyResponse, "E_BAD_TOPIC REGISTER topic name '" + long + "' is not valid"}, true, []string{"end"}},
		{"bad channel", v1 + id + "REGISTER t x!\n", []string{testkit.IdentifyResponse, "E_BAD_CHANNEL REGISTER channel name 'x!' is not valid"}, true, []string{"end"}},
		{"wildcard channel", v1 + id + "UNREGISTER t *\n", []string{testkit.IdentifyResponse, "E_BAD_CHANNEL UNREGISTER channel name '*' is not valid"}, true, []string{"end"}},
		{"commands before an error take effect", v1 + id + "REGISTER t\nNOPE\nREGISTER u\n", []string{testkit.IdentifyResponse, "OK", "E_INVALID invalid command NOPE"}, true, []string{"register t", "end"}},
		{"empty line", v1 + "\n", []string{"E_INVALID invalid command "}, true, nil},
		{"lower case", v1 + "ping\n", []string{"E_INVALID invalid command ping"}, true, nil},
		{"longest line", v1 + "PING" + strings.Repeat(" ", maxLine-5) + "\n", []string{"OK"}, false, nil},
		{"line too long", v1 + strings.Repeat("x", maxLine), []string{"E_INVALID line longer than 4096 bytes"}, true, nil},

		{"body size -1", v1 + "IDENTIFY\n" + size32(-1), []string{"E_BAD_BODY IDENTIFY invalid body size -1"}, true, nil},
		{"body size 0", v1 + "IDENTIFY\n" + size32(0), []string{"E_BAD_BODY IDENTIFY failed to decode JSON body"}, true, nil},
		{"body size 2^31-1", v1 + "IDENTIFY\n" + size32(1<<31-1), []string{"E_BAD_BODY IDENTIFY body too big 2147483647 > 65536"}, true, nil},
		{"body size 64 KiB + 1", v1 + "IDENTIFY\n" + size32(64<<10+1), []string{"E_BAD_BODY IDENTIFY body too big 65537 > 65536"}, true, nil},
		{"longest body", v1 + testkit.Identify(`{"broadcast_address":"b","tcp_port":1,"http_port":2,"version":"v"}`+strings.Repeat(" ", 64<<10-66)), []string{testkit.IdentifyResponse}, false, []string{"open b:1:2"}},
		{"body is not JSON", v1 + testkit.Identify("x"), []string{"E_BAD_BODY IDENTIFY failed to decode JSON body"}, true, nil},
		{"JSON field of the wrong type", v1 + testkit.Identify(`{"tcp_port":"1"}`), []string{"E_BAD_BODY IDENTIFY failed to decode JSON body"}, true, nil},
		{"invalid UTF-8", v1 + testkit.Identify("{\"broadcast_address\":\"\xff\",\"tcp_port\":1,\"http_port\":2,\"version\":\"v\"}"), []string{testkit.IdentifyResponse}, false, []string{"open \ufffd:1:2"}},
		{"missing fields", v1 + testkit.Identify(`{"broadcast_address":"b","tcp_port":1,"version":"v"}`), []string{"E_BAD_BODY IDENTIFY missing fields"}, true, nil},
		{"zero port", v1 + testkit.Identify(`{"broadcast_address":"b","tcp_port":0,"http_port":2,"version":"v"}`), []string{"E_BAD_BODY IDENTIFY missing fields"}, true, nil},
		{"negative port", v1 + testkit.Identify(`{"broadcast_address":"b","tcp_port":-1,"http_port":2,"version":"v"}`), []string{"E_BAD_BODY IDENTIFY invalid tcp_port"}, true, nil},
		{"port too large", v1 + testkit.Identify(`{"broadcast_address":"b","tcp_port":1,"http_port":65536,"version":"v"}`), []string{"E_BAD_BODY IDENTIFY invalid http_port"}, true, nil},
		{"long host name", v1 + testkit.Identify(`{"broadcast_address":"b","hostname":"`+strings.Repeat("h", 256)+`","tcp_port":1,"http_port":2,"version":"v"}`), []string{"E_BAD_BODY IDENTIFY invalid hostname"}, true, nil},
		{"control character", v1 + testkit.Identify(`{"broadcast_address":"b\u0007","tcp_port":1,"http_port":2,"version":"v"}`), []string{"E_BAD_BODY IDENTIFY invalid broadcast_address"}, true, nil},
		{"unknown fields", v1 + testkit.Identify(`{"x":[{}],"broadcast_address":"b","tcp_port":1,"http_port":2,"version":"v"}`), []string{testkit.IdentifyResponse}, false, []string{"open b:1:2"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dial(t, newTestServer(testkit.NewRegistry()))
				c.Want(c.Send(tt.in), tt.want...)
				if got := c.Closed(); got != tt.closed {
					t.Errorf("closed: %v, want %v", got, tt.closed)
				}
				log := c.reg.Log()
				if len(log) > 0 && log[0] == "open hosta:4150:4151" {
					log = log[1:]
				}
				if !slices.Equal(log, tt.log) {
					t.Errorf("log entries are %q, want %q", log, tt.log)
				}
				c.Close()
			})
		})
	}
}

func TestIdentifyOpensASession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, newTestServer(testkit.NewRegistry()))
		c.Want(c.Send("  V1"+testkit.Identify(`{"broadcast_address":"b","hostname":"h","http_port":2,"tcp_port":1,"version":"1.2.3",
			"topology_zone":"z","topology_region":"r","remote_address":"forged"}`)), testkit.IdentifyResponse)
		id := fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}
		info := c.reg.View().Session(id).Info
		got := []any{info.BroadcastAddress, info.Hostname, info.HttpPort, info.TcpPort, info.Version, info.TopologyZone, info.TopologyRegion, info.RemoteAddress}
		want := []any{"b", "h", uint32(2), uint32(1), "1.2.3", "z", "r", "pipe"}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("the session's fields are %v, want %v", got, want)
		}
		if !c.sessions.Has(id) || c.sessions.Len() != 1 || !slices.Equal(c.sessions.IDs(), []fsm.SessionID{id}) {
			t.Errorf("live sessions are %v, want %v", c.sessions.IDs(), id)
		}
		c.Close()
		if c.sessions.Has(id) || c.sessions.Len() != 0 {
			t.Errorf("after the close, the live sessions are %v, want none", c.sessions.IDs())
		}
		c.wantLog("open b:1:2", "end")
	})
}

// OK comes only after the commit. Without one in 800 ms, the connection closes and the pipelined
// commands get no reply. Only IDENTIFY is answered, so that the nsqd learns the HTTP address.
func TestConnectionClosesWithoutAReplyWhenACommitTimesOut(t *testing.T) {
	for name, command := range map[string]string{
		"IDENTIFY":   testkit.IdentifyAs(1),
		"REGISTER":   "REGISTER t\n",
		"UNREGISTER": "UNREGISTER old\n",
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				v := newTestServer(testkit.NewRegistry())
				var c *client
				if name == "IDENTIFY" {
					c = dial(t, v)
					c.Want(c.Send("  V1"))
				} else {
					c = identified(t, v, 0)
					c.Want(c.Send("REGISTER old\n"), "OK")
				}
				c.reg.Set(func(f *testkit.Registry) { f.Held, f.Sent = true, true })
				c.Want(c.Send(command + "PING\nPING\n"))
				time.Sleep(replica.RegisterTimeout - time.Millisecond)
				if c.Closed() {
					t.Fatal("the connection closed before the timeout, want it open")
				}
				time.Sleep(time.Millisecond)
				if name == "IDENTIFY" {
					c.Want(c.Replies(), strings.TrimSuffix(testkit.IdentifyResponse, "}")+`,"pending":true,"closing":true}`)
				} else {
					c.Want(c.Replies())
				}
				if !c.Closed() {
					t.Fatal("the connection is open after the timeout, want it closed")
				}
				if c.sessions.Len() != 0 {
					t.Errorf("%d sessions are live, want 0", c.sessions.Len())
				}
			})
		})
	}
}

func TestCommitJustBeforeTheTimeoutIsAcknowledged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := identified(t, newTestServer(testkit.NewRegistry()), 0)
		c.reg.Set(func(f *testkit.Registry) { f.Held = true })
		c.Want(c.Send("REGISTER a\nREGISTER b\nPING\nREGISTER c\n"))
		time.Sleep(replica.RegisterTimeout - time.Millisecond)
		c.reg.Release()
		c.Want(c.Replies(), "OK", "OK", "OK", "OK")
		c.wantLog("register a", "register b", "register c", "replayed")
		c.Close()
	})
}

func TestConnectionClosesWithoutAReplyWhenACommitFails(t *testing.T) {
	for _, fails := range []error{replica.ErrUnavailable, replica.ErrUnknown} {
		synctest.Test(t, func(t *testing.T) {
			c := identified(t, newTestServer(testkit.NewRegistry()), 0)
			c.reg.Set(func(f *testkit.Registry) { f.Err = fails })
			c.Want(c.Send("REGISTER t\nPING\n"))
			if !c.Closed() {
				t.Errorf("the connection is open after %v, want it closed", fails)
			}
		})
	}
}

// A command that changes nothing costs a linearizable read instead of a log entry, unless that read
// shows that the local registry is outdated.
func TestRepeatedCommandsNeedNoLogEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := identified(t, newTestServer(testkit.NewRegistry()), 0)
		c.Want(c.Send("REGISTER t c\nPING\n"), "OK", "OK")
		c.wantLog("register t/c", "replayed")
		reads := func() (n int) {
			c.reg.Set(func(f *testkit.Registry) { n, f.ConsistentReads = f.ConsistentReads, 0 })
			return n
		}
		reads()

		c.Want(c.Send("REGISTER t c\nREGISTER t\nUNREGISTER u\nUNREGISTER t d\n"), "OK", "OK", "OK", "OK")
		c.wantLog()
		if n := reads(); n != 4 {
			t.Errorf("%d linearizable reads, want 4", n)
		}

		// The local registry does not show this deletion yet.
		c.reg.Lag()
		c.reg.Apply(t, fsm.DeleteTopic("t"))
		c.wantLog("delete t")
		c.Want(c.Send("REGISTER t c\n"), "OK")
		c.wantLog("register t/c")

		// While a command is in flight, the local registry cannot show that the next one is a repeat.
		reads()
		c.reg.Set(func(f *testkit.Registry) { f.Held = true })
		c.Send("UNREGISTER t\nREGISTER t c\n")
		c.reg.Release()
		c.Want(c.Replies(), "OK", "OK")
		c.wantLog("withdraw t", "register t/c")
		if n := reads(); n != 0 {
			t.Errorf("%d linearizable reads, want none", n)
		}

		c.reg.Set(func(f *testkit.Registry) { f.Err = replica.ErrUnavailable })
		c.Want(c.Send("REGISTER t c\n"))
		if !c.Closed() {
			t.Error("the connection is open after a failed linearizable read, want it closed")
		}
	})
}

// During the replay, an UNREGISTER also applies to the nsqd's orphaned sessions.
func TestUnregisterOfAnUnknownNameIsCommittedOnlyDuringTheReplay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := identified(t, newTestServer(testkit.NewRegistry()), 0)
		c.Want(c.Send("UNREGISTER t\n"), "OK")
		c.Want(c.Send("PING\n"), "OK")
		c.wantLog("withdraw t", "replayed")
		c.Want(c.Send("UNREGISTER t\n"), "OK")
		c.wantLog()
		c.Close()
	})
}

func TestConnectionClosesWhenTheRegistryHasDroppedItsSession(t *testing.T) {
	for _, command := range []string{"PING\n", "REGISTER t\n", "REGISTER u\n", "UNREGISTER u\n"} {
		synctest.Test(t, func(t *testing.T) {
			c := identified(t, newTestServer(testkit.NewRegistry()), 0)
			c.Want(c.Send("REGISTER t\nPING\n"), "OK", "OK")
			c.reg.Apply(t, fsm.EndSession(1))
			c.Want(c.Send(command))
			if !c.Closed() {
				t.Errorf("the connection is open after %q, want it closed", command)
			}
		})
	}
}

// A session that is missing from a lagging local registry may still exist.
func TestPingSucceedsOnALaggingMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := dial(t, newTestServer(testkit.NewRegistry()))
		c.reg.Lag()
		c.Want(c.Send("  V1"+testkit.IdentifyAs(0)+"PING\n"), testkit.IdentifyResponse, "OK")
		c.reg.Set(func(f *testkit.Registry) { f.StaleView, f.Err = fsm.New().View(), replica.ErrUnavailable })
		c.Want(c.Send("PING\n"), "OK")
		c.Close()
	})
}

func TestFinishReplayIsRepeatedUntilItCommits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := identified(t, newTestServer(testkit.NewRegistry()), 0)
		c.reg.Set(func(f *testkit.Registry) { f.Err = replica.ErrUnavailable })
		c.Want(c.Send("PING\n"), "OK")
		c.reg.Set(func(f *testkit.Registry) { f.Err = nil })
		c.Want(c.Send("PING\n"), "OK")
		c.Want(c.Send("PING\n"), "OK")
		c.wantLog("replayed")
		c.Close()
	})
}

func TestProducerWithoutPingsBecomesInactiveAndIsDisconnected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := identified(t, newTestServer(testkit.NewRegistry()), 0)
		c.Want(c.Send("PING\n"), "OK")
		c.wantLog("replayed")
		for range 40 {
			time.Sleep(15 * time.Second)
			c.Want(c.Send("PING\n"), "OK")
		}
		c.wantLog()
		time.Sleep(5*time.Minute - time.Nanosecond)
		c.wantLog()
		time.Sleep(time.Nanosecond)
		c.wantLog("silent")
		time.Sleep(time.Minute)
		c.wantLog()
		c.Want(c.Send("PING\nPING\n"), "OK", "OK")
		c.wantLog("active")

		// Without a leader, the deactivation is retried until there is one.
		time.Sleep(4 * time.Minute)
		c.reg.Set(func(f *testkit.Registry) { f.Err = replica.ErrUnavailable })
		time.Sleep(2 * time.Minute)
		c.wantLog()
		c.reg.Set(func(f *testkit.Registry) { f.Err = nil })
		time.Sleep(setActiveRetry)
		c.wantLog("silent")

		// A half-open connection is closed.
		time.Sleep(4*time.Minute - setActiveRetry)
		if !c.Closed() {
			t.Error("the connection is open after twice the inactivity timeout, want it closed")
		}
		c.wantLog("end")
	})
}

func TestSlowClientsAreDisconnected(t *testing.T) {
	tests := []struct {
		name, in string
		after    time.Duration
		want     []string
	}{
		{"no magic", "  V", magicTimeout, nil},
		{"no command", "  V1", minIdleTimeout, nil},
		{"half a line", "  V1PIN", commandTimeout, nil},
		{"half a size", "  V1IDENTIFY\n\x00", commandTimeout, []string{"E_BAD_BODY IDENTIFY failed to read body size"}},
		{"half a body", "  V1IDENTIFY\n\x00\x00\x00\x10{", commandTimeout, []string{"E_BAD_BODY IDENTIFY failed to read body"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := dial(t, newTestServer(testkit.NewRegistry()))
				c.Want(c.Send(tt.in))
				time.Sleep(tt.after - time.Millisecond)
				if c.Closed() {
					t.Fatal("the connection closed before the timeout, want it open")
				}
				time.Sleep(time.Millisecond)
				c.Want(c.Replies(), tt.want...)
				if !c.Closed() {
					t.Fatal("the connection is open after the timeout, want it closed")
				}
			})
		})
	}
}

func TestClientThatNeverReadsIsDisconnectedAfterTheWriteTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestServer(testkit.NewRegistry())
		ours, theirs := net.Pipe()
		defer ours.Close()
		ended := make(chan struct{})
		go func() {
			defer close(ended)
			v.Handle(theirs)
		}()
		go io.Copy(ours, io.MultiReader(strings.NewReader("  V1"+testkit.IdentifyAs(0)), strings.NewReader(strings.Repeat("PING\n", 1e6))))
		time.Sleep(writeTimeout)
		synctest.Wait()
		select {
		case <-ended:
		default:
			t.Error("the handler is running after the write timeout, want it to have returned")
		}
	})
}

func TestHalfClosedConnectionReceivesAllReplies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, member := socketPair(t, false, 0)
		v := newTestServer(testkit.NewRegistry())
		var serving sync.WaitGroup
		serving.Go(func() { v.Handle(member) })
		io.WriteString(conn, "  V1"+testkit.IdentifyAs(0)+"REGISTER t\nPING\n")
		conn.CloseWrite()
		out, err := io.ReadAll(conn)
		if err != nil {
			t.Fatal(err)
		}
		got, err := testkit.SplitFrames(out)
		if want := []string{testkit.IdentifyResponse, "OK", "OK"}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
		serving.Wait()
	})
}

func TestTableClosesOneOrAllConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := newTestServer(testkit.NewRegistry())
		a, b, c := identified(t, v, 0), identified(t, v, 1), identified(t, v, 2)
		v.sessions.Close(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 2})
		v.sessions.Close(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 9})
		if a.Closed() || !b.Closed() || c.Closed() {
			t.Errorf("closed: %v %v %v, want the second only", a.Closed(), b.Closed(), c.Closed())
		}
		v.sessions.CloseAll()
		if !a.Closed() || !c.Closed() || v.sessions.Len() != 0 {
			t.Errorf("after CloseAll: closed %v and %v with %d live sessions, want both closed and none", a.Closed(), c.Closed(), v.sessions.Len())
		}
		a.wantLog("end", "end", "end")
	})
}

func TestStoppingMemberLeavesItsSessionsInTheRegistry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := identified(t, newTestServer(testkit.NewRegistry()), 0)
		c.sessions.Leave()
		c.Close()
		c.wantLog()
	})
}

func TestPanicEndsOnlyItsOwnConnectionAndSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := nsqtest.NewNetwork()
		ln, err := network.Listen("n1:4160")
		if err != nil {
			t.Fatal(err)
		}
		reg := testkit.NewRegistry()
		v := newTestServer(reg)
		server := wire.NewServer(wire.ServerOptions{Handler: v.Handle, Logger: hclog.NewNullLogger()})
		var serving sync.WaitGroup
		serving.Go(func() { server.Serve(ln) })
		defer serving.Wait()
		defer server.Close()
		var conns [2]net.Conn
		exchange := func(i int, in string) (string, error) {
			io.WriteString(conns[i], in)
			reply := make([]byte, 4+len("OK"))
			_, err := io.ReadFull(conns[i], reply)
			return string(reply[4:]), err
		}
		for i := range conns {
			if conns[i], err = network.Dial(t.Context(), "nsqd", "n1:4160"); err != nil {
				t.Fatal(err)
			}
			defer conns[i].Close()
			conns[i].SetDeadline(time.Now().Add(10 * time.Second))
			io.WriteString(conns[i], "  V1"+testkit.IdentifyAs(i))
			if _, err := io.ReadFull(conns[i], make([]byte, 4+len(testkit.IdentifyResponse))); err != nil {
				t.Fatal(err)
			}
		}
		reg.Set(func(f *testkit.Registry) { f.Panics = true })
		if reply, err := exchange(0, "PING\n"); err != io.EOF {
			t.Errorf("the reply is %q, %v; want EOF", reply, err)
		}
		if n := v.sessions.Len(); n != 1 {
			t.Errorf("%d sessions are live, want 1", n)
		}
		reg.Set(func(f *testkit.Registry) { f.Panics = false })
		if reply, err := exchange(1, "PING\n"); reply != "OK" || err != nil {
			t.Errorf("the reply on the other connection is %q, %v; want OK", reply, err)
		}
	})
}

func TestIdentifyResponseHasUpstreamsKeyOrder(t *testing.T) {
	got, err := EncodeIdentifyResponse("lookup.example", 4160, 4161)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.HasPrefix(got, []byte(`{"broadcast_address":"lookup.example","hostname":"`)) ||
		!bytes.HasSuffix(got, []byte(`","http_port":4161,"tcp_port":4160,"version":"`+version.Version+`"}`)) {
		t.Errorf("got %s, want broadcast_address, hostname, http_port, tcp_port and version in that order", got)
	}
}

// With --committed-reads-only the member closes the connection, but the nsqd is not at fault.
func TestInterruptedSessionStaysForTheGracePeriod(t *testing.T) {
	for _, reconnects := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			v := newTestServer(testkit.NewRegistry())
			go v.Run(t.Context(), func(context.Context) {})
			c := identified(t, v, 0)
			c.reg.Set(func(f *testkit.Registry) { f.Held = true })
			c.Send("REGISTER t\n")
			time.Sleep(replica.RegisterTimeout + time.Millisecond)
			c.reg.Release()
			time.Sleep(v.grace - 2*time.Second)
			c.wantLog()
			if !c.Closed() || !v.sessions.Has(fsm.SessionID{Node: "n1", Epoch: 1, Serial: 1}) {
				t.Fatalf("connection closed: %v; want a closed connection whose session is retained", c.Closed())
			}
			if reconnects {
				identified(t, v, 0).Send("REGISTER t\nPING\n")
				c.wantLog("register t", "replayed", "end")
			} else {
				time.Sleep(3 * time.Second)
				c.wantLog("end")
			}
		})
	}
}

func TestIdentifyRejectsInvalidReplicationFields(t *testing.T) {
	for field, value := range map[string]string{"data_id": "../a", "failure_domain": strings.Repeat("x", presence.MaxField+1)} {
		body := fmt.Sprintf(`{"broadcast_address":"a","tcp_port":1,"http_port":2,"version":"1",%q:%q}`, field, value)
		if _, _, err := decodeProducer([]byte(body)); err == nil || !strings.Contains(err.Error(), "IDENTIFY invalid "+field) {
			t.Errorf("got %v, want the error IDENTIFY invalid %s", err, field)
		}
	}
}
