package queue

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"nsqraft/nsqd/internal/testkit"
)

// A consumer that leaves while messages are on their way to it has said its last words
// before: they count, though writing to it fails.
func TestLastCommandsCount(t *testing.T) {
	const messages = 50 // more than the network holds
	inLab(t, nil, func(l *lab) {
		for i := range 2 {
			topic := fmt.Sprintf("t%d", i)
			c := l.Consumer(topic, "c", messages)
			for range messages {
				l.Publish(topic, strings.Repeat("x", 10_000))
			}
			finished, requeued := c.Message(), c.Message()
			synctest.Wait() // until no more can be written
			if i%2 == 0 {
				c.Say("NOP\n") // the server waits to write for longer than to read, or the other way round
				synctest.Wait()
			}
			l.Network.Cut("peer", "nsqd")
			c.Say(fmt.Sprintf("FIN %s\nREQ %s 0\n%sCLS\n", finished.ID, requeued.ID, testkit.Pub(topic+".said", "m")))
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

// What clients have said when the server closes counts too.
func TestLastCommandsCountWhenTheServerCloses(t *testing.T) {
	inLabs(t, func(t *testing.T, start func() *lab) {
		const messages = 2000 // more FINs than are read at a time
		l := start()
		c := l.Consumer("t", "c", messages)
		l.Publish("t", slices.Repeat([]string{"m"}, messages)...)
		var fins strings.Builder
		for range messages {
			fmt.Fprintf(&fins, "FIN %s\n", c.Message().ID)
		}
		c.Say(fins.String())
		l.Shutdown()
		l = start()
		if left := l.Channel("t", "c").Depth; left != 0 {
			t.Errorf("%d finished messages are left", left)
		}
	})
}
