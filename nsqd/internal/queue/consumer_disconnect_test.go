package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"nsqraft/nsqd/internal/testkit"
)

// A consumer disconnects while messages are being written to it. Its last commands must be processed although the
// write fails.
func TestCommandsBeforeADisconnectAreProcessed(t *testing.T) {
	const messages = 50 // more than the connection buffers
	inLab(t, nil, func(l *lab) {
		for i := range 2 {
			topic := fmt.Sprintf("t%d", i)
			c := l.Consumer(topic, "c", messages)
			for range messages {
				l.Publish(topic, strings.Repeat("x", 10_000))
			}
			finished, requeued := c.Message(), c.Message()
			synctest.Wait() // until the server's write blocks
			if i%2 == 0 {
				c.Send("NOP\n") // changes whether the server's read or its write has waited longer
				synctest.Wait()
			}
			l.Network.Cut("peer", "nsqd")
			c.Send(fmt.Sprintf("FIN %s\nREQ %s 0\n%sCLS\n", finished.ID, requeued.ID, testkit.Pub(topic+".said", "m")))
			c.Conn.Close()
			l.Network.Heal()
			synctest.Wait()
			stats := l.Channel(topic, "c")
			if left := int(stats.Depth) + stats.InFlightCount; left != messages-1 || stats.RequeueCount != 1 || stats.ClientCount != 0 {
				t.Errorf("%d messages are left, %d requeued, %d clients; want %d, 1 and 0", left, stats.RequeueCount, stats.ClientCount, messages-1)
			}
			if l.FindTopic(topic+".said") == nil {
				t.Error("the PUB is lost")
			}
		}
	})
}

func TestCommandsBeforeAShutdownAreProcessed(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		const messages = 2000 // more FINs than are read at a time
		l := start()
		c := l.Consumer("t", "c", messages)
		l.Publish("t", slices.Repeat([]string{"m"}, messages)...)
		var fins strings.Builder
		for range messages {
			fmt.Fprintf(&fins, "FIN %s\n", c.Message().ID)
		}
		c.Send(fins.String())
		l.Shutdown()
		l = start()
		if left := l.Channel("t", "c").Depth; left != 0 {
			t.Errorf("%d finished messages are queued after the restart, want 0", left)
		}
	})
}
