package nsqd

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
)

// A consumer that leaves while messages are on their way to it has said its last words
// before: they count, though writing to it fails.
func TestLastCommandsCount(t *testing.T) {
	const messages = 50 // more than the network holds
	inLab(t, nil, func(l *lab) {
		for i := range 2 {
			topic := fmt.Sprintf("t%d", i)
			c := l.consumer(topic, "c", messages)
			for range messages {
				l.publish(topic, strings.Repeat("x", 10_000))
			}
			finished, requeued := c.message(), c.message()
			synctest.Wait() // until no more can be written
			if i%2 == 0 {
				c.say("NOP\n") // the server waits to write for longer than to read, or the other way round
				synctest.Wait()
			}
			l.network.Cut("peer", "nsqd")
			c.say(fmt.Sprintf("FIN %s\nREQ %s 0\n%sCLS\n", finished.ID, requeued.ID, pub(topic+".said", "m")))
			c.conn.Close()
			l.network.Heal()
			synctest.Wait()
			stats := l.channel(topic, "c")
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
		c := l.consumer("t", "c", messages)
		l.publish("t", slices.Repeat([]string{"m"}, messages)...)
		var fins strings.Builder
		for range messages {
			fmt.Fprintf(&fins, "FIN %s\n", c.message().ID)
		}
		c.say(fins.String())
		l.close()
		l = start()
		if left := l.channel("t", "c").Depth; left != 0 {
			t.Errorf("%d finished messages are left", left)
		}
	})
}
