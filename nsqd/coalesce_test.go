package nsqd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/policy"
)

func TestOnlySmallWritesToABusyConsumerWait(t *testing.T) {
	one := []string{"m"}
	for name, tt := range map[string]struct {
		options    func(*Options)
		identify   string
		channel    string // default c
		policies   []policy.Policy
		unfinished int
		ready      int
		pause      time.Duration // between the previous write and the publish
		publish    []string
		finish     bool // the consumer finishes a message after the publish
		want       time.Duration
	}{
		"busy":                  {unfinished: coalesceInFlight, ready: 100, publish: one, want: maxCoalesce},
		"busy, from disk":       {options: func(o *Options) { o.MemQueueSize = 0 }, unfinished: coalesceInFlight, ready: 100, publish: one, want: maxCoalesce},
		"part of the pause":     {unfinished: coalesceInFlight, ready: 100, pause: maxCoalesce / 4, publish: one, want: maxCoalesce * 3 / 4},
		"shorter timeout":       {options: func(o *Options) { o.OutputBufferTimeout = maxCoalesce / 2 }, unfinished: coalesceInFlight, ready: 100, publish: one, want: maxCoalesce / 2},
		"keeps up":              {unfinished: coalesceInFlight - 1, ready: 100, publish: one},
		"catches up":            {unfinished: coalesceInFlight, ready: 100, publish: one, finish: true},
		"no recent write":       {unfinished: coalesceInFlight, ready: 100, pause: maxCoalesce, publish: one},
		"reaches its RDY count": {unfinished: coalesceInFlight, ready: coalesceInFlight + 1, publish: one},
		"many messages":         {unfinished: coalesceInFlight, ready: 100, publish: slices.Repeat(one, coalesceMessages)},
		"large message":         {unfinished: coalesceInFlight, ready: 100, publish: []string{strings.Repeat("m", coalesceBytes)}},
		"ephemeral channel":     {channel: "c#ephemeral", unfinished: coalesceInFlight, ready: 100, publish: one},
		"depth limit":           {policies: []policy.Policy{{Selector: on("t", ""), MaxDepth: 10}}, unfinished: coalesceInFlight, ready: 100, publish: one},
		"size limit":            {policies: []policy.Policy{{Selector: on("t", ""), MaxBytes: 1000}}, unfinished: coalesceInFlight, ready: 100, publish: one},
		"no output buffer":      {identify: `"output_buffer_size":-1`, unfinished: coalesceInFlight, ready: 100, publish: one},
		"no buffer timeout":     {identify: `"output_buffer_timeout":-1`, unfinished: coalesceInFlight, ready: 100, publish: one},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, tt.options, func(l *lab) {
				l.setPolicies(tt.policies...)
				c := l.dial(identify(tt.identify), sub("t", cmp.Or(tt.channel, "c")), fmt.Sprintf("RDY %d\n", tt.ready))
				c.want("OK", "OK")
				last := occupy(l, c, tt.unfinished)
				time.Sleep(tt.pause)
				begun := time.Now()
				l.dial(multi("t", tt.publish...)).want("OK")
				synctest.Wait()
				if tt.finish {
					c.fin(last)
				}
				for _, body := range tt.publish {
					c.wantMessage(body, 1)
				}
				if got := time.Since(begun); got != tt.want {
					t.Errorf("delivered after %v, want %v", got, tt.want)
				}
			})
		})
	}
}

// occupy has c receive n messages of topic t, and returns the last one.
func occupy(l *lab, c *peer, n int) (last *Message) {
	l.dial(multi("t", slices.Repeat([]string{"unfinished"}, n)...)).want("OK")
	for range n {
		last = c.message()
	}
	synctest.Wait()
	return last
}

func TestBusyConsumerLeavesMessagesToAnIdleOne(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		occupy(l, l.consumer("t", "c", 100), coalesceInFlight)
		idle := l.consumer("t", "c", 100)
		synctest.Wait()
		begun := time.Now()
		l.publish("t", "m")
		idle.wantMessage("m", 1)
		if got := time.Since(begun); got != 0 {
			t.Errorf("delivered after %v, want no delay", got)
		}
	})
}

// Consumers that are not ready reduce the share that the busy one takes at a time.
func TestCoalescingDelaysAMessageOnlyOnce(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		for range 20 {
			l.consumer("t", "c", 0)
		}
		c := l.consumer("t", "c", 100)
		occupy(l, c, coalesceInFlight)
		begun := time.Now()
		occupy(l, c, 10)
		if got := time.Since(begun); got != maxCoalesce {
			t.Errorf("delivered after %v, want %v", got, maxCoalesce)
		}
	})
}
