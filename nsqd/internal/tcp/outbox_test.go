//go:build invariants

// In these tests, a goroutine waits for client.writing while the simulated clock advances. That requires
// the locks of the build tag; see package iolock.

package tcp

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/datadir"
	"nsqraft/nsqd/internal/protocol"
	"nsqraft/nsqd/internal/testkit"
)

func publishLarge(l *testkit.Lab, n int) {
	for range n {
		l.Publish("t", strings.Repeat("x", 200_000))
	}
}

func TestCommandsAreReadWhileAWriteIsBlocked(t *testing.T) {
	for name, tt := range map[string]struct {
		command  string
		wait     time.Duration
		response string
	}{
		"heartbeat": {wait: 20 * time.Second, response: "_heartbeat_"},
		"error":     {command: "FIN 0000000000000000\n", response: "E_FIN_FAILED"},
		"publish":   {command: testkit.Pub("other", "m"), response: "OK"},
		"close":     {command: "CLS\n", response: "CLOSE_WAIT"},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.InLab(t, nil, func(l *testkit.Lab) {
				c := l.Dial(testkit.Identify(`"heartbeat_interval":30000`), testkit.Sub("t", "c"), "RDY 100\n")
				c.Want("OK", "OK")
				time.Sleep(15 * time.Second)
				publishLarge(l, 20)
				first, second := c.Message(), c.Message()
				time.Sleep(time.Second)
				c.Send(tt.command)
				time.Sleep(time.Second + tt.wait)
				c.Send(fmt.Sprintf("TOUCH %s\nFIN %[1]s\nREQ %s 60000\n", first.ID, second.ID))
				if s := l.Channel("t", "c").Clients[0]; s.FinishCount != 1 || s.RequeueCount != 1 {
					t.Errorf("%d finishes and %d requeues were read, want 1 of each", s.FinishCount, s.RequeueCount)
				}
				kind, payload, err := c.Next()
				for err == nil && kind == protocol.FrameMessage {
					kind, payload, err = c.Next()
				}
				if !strings.HasPrefix(string(payload), tt.response) {
					t.Errorf("got %q, error %v; want %s", payload, err, tt.response)
				}
				if name == "close" {
					c.WantNone(time.Second)
				}
			})
		})
	}
}

func TestSlowConsumerOfLargeMessagesHasNoTimeouts(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		c := l.Dial(testkit.Identify(`"heartbeat_interval":30000`), testkit.Sub("t", "c"))
		c.Want("OK", "OK")
		publishLarge(l, 200)
		c.Send("RDY 200\n")
		for range 200 {
			m := c.Message()
			time.Sleep(700 * time.Millisecond)
			c.Fin(m)
		}
		if s := l.Channel("t", "c"); s.TimeoutCount != 0 || s.Depth != 0 || s.InFlightCount != 0 {
			t.Errorf("%d timeouts, depth %d and %d in flight; want none", s.TimeoutCount, s.Depth, s.InFlightCount)
		}
	})
}

func TestUnreadResponsesOfAConsumerAreBounded(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		c := l.Consumer("t", "c", 0)
		c.Conn.SetWriteDeadline(time.Now().Add(time.Minute))
		if n, err := fmt.Fprint(c.Conn, strings.Repeat("FIN 0000000000000000\n", 200_000)); err == nil {
			t.Errorf("nsqd read all %d bytes of failing commands, although no response was read", n)
		}
	})
}

func TestResponsePrecedesTheMessageThatALaterCommandCauses(t *testing.T) {
	for name, command := range map[string]func(held protocol.MessageID) string{
		"RDY": func(protocol.MessageID) string { return "RDY 2\n" },
		"FIN": func(held protocol.MessageID) string { return fmt.Sprintf("FIN %s\n", held) },
		"REQ": func(held protocol.MessageID) string { return fmt.Sprintf("REQ %s 60000\n", held) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := testkit.NewLabOn(t, slowOpeningFS{testkit.Disk(t)}, testkit.Log(t), unsynced)
				c := l.Dial(testkit.Sub("t", "c"), "RDY 1\n")
				c.Want("OK")
				l.Publish("t", "held")
				held := c.Message()
				// The last publish creates a topic, which gives the message time to overtake the first response.
				c.Send(testkit.Pub("t", "next") + command(held.ID) + testkit.Pub("other", "m"))
				c.Want("OK")
			})
		})
	}
}

// A slowOpeningFS takes a millisecond of the simulated clock to open a file, so all other goroutines run first.
type slowOpeningFS struct{ datadir.FS }

func (s slowOpeningFS) OpenFile(path string, flag int) (datadir.File, error) {
	time.Sleep(time.Millisecond)
	return s.FS.OpenFile(path, flag)
}
