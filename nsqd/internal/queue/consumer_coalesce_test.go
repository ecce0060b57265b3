package queue

import (
	"cmp"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

func TestOnlySmallWritesToABusyConsumerWait(t *testing.T) {
	one := []string{"m"}
	for name, tt := range map[string]struct {
		options    func(*options.Options)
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
		"busy":                  {unfinished: coalesceInFlight, ready: 100, publish: one, want: minCoalesce},
		"busy, from disk":       {options: unsyncedWith(0), unfinished: coalesceInFlight, ready: 100, publish: one, want: minCoalesce},
		"part of the pause":     {unfinished: coalesceInFlight, ready: 100, pause: minCoalesce / 4, publish: one, want: minCoalesce * 3 / 4},
		"shorter timeout":       {options: func(o *options.Options) { o.OutputBufferTimeout = minCoalesce / 2 }, unfinished: coalesceInFlight, ready: 100, publish: one, want: minCoalesce / 2},
		"keeps up":              {unfinished: coalesceInFlight - 1, ready: 100, publish: one},
		"catches up":            {unfinished: coalesceInFlight, ready: 100, publish: one, finish: true},
		"no recent write":       {unfinished: coalesceInFlight, ready: 100, pause: minCoalesce, publish: one},
		"reaches its RDY count": {unfinished: coalesceInFlight, ready: coalesceInFlight + 1, publish: one},
		"many messages":         {unfinished: coalesceInFlight, ready: 100, publish: slices.Repeat(one, coalesceMessages)},
		"large message":         {unfinished: coalesceInFlight, ready: 100, publish: []string{strings.Repeat("m", 16<<10)}},
		"small output buffer":   {identify: `"output_buffer_size":2048`, unfinished: coalesceInFlight, ready: 100, publish: []string{strings.Repeat("m", 6000)}},
		"large output buffer":   {identify: `"output_buffer_size":65536`, unfinished: coalesceInFlight, ready: 100, publish: []string{strings.Repeat("m", 16<<10)}, want: minCoalesce},
		"ephemeral channel":     {channel: "c#ephemeral", unfinished: coalesceInFlight, ready: 100, publish: one},
		"depth limit":           {policies: []policy.Policy{{Selector: testkit.On("t", ""), MaxDepth: 10}}, unfinished: coalesceInFlight, ready: 100, publish: one},
		"size limit":            {policies: []policy.Policy{{Selector: testkit.On("t", ""), MaxBytes: 1000}}, unfinished: coalesceInFlight, ready: 100, publish: one},
		"distant limits":        {policies: []policy.Policy{{Selector: testkit.On("t", ""), MaxDepth: 1000, MaxBytes: 1 << 30}}, unfinished: coalesceInFlight, ready: 100, publish: one, want: minCoalesce},
		"no output buffer":      {identify: `"output_buffer_size":-1`, unfinished: coalesceInFlight, ready: 100, publish: one},
		"no buffer timeout":     {identify: `"output_buffer_timeout":-1`, unfinished: coalesceInFlight, ready: 100, publish: one},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, tt.options, func(l *lab) {
				l.setPolicies(tt.policies...)
				c := l.Dial(testkit.Identify(tt.identify), testkit.Sub("t", cmp.Or(tt.channel, "c")), fmt.Sprintf("RDY %d\n", tt.ready))
				c.Want("OK", "OK")
				last := occupy(l, c, tt.unfinished)
				time.Sleep(tt.pause)
				begun := time.Now()
				l.Dial(testkit.MPub("t", tt.publish...)).Want("OK")
				synctest.Wait()
				if tt.finish {
					c.Fin(last)
				}
				for _, body := range tt.publish {
					c.WantMessage(body, 1)
				}
				if got := time.Since(begun); got != tt.want {
					t.Errorf("delivered after %v, want %v", got, tt.want)
				}
			})
		})
	}
}

// occupy has c receive n messages of topic t, and returns the last one.
func occupy(l *lab, c *testkit.Peer, n int) (last *testkit.Message) {
	l.Dial(testkit.MPub("t", slices.Repeat([]string{"unfinished"}, n)...)).Want("OK")
	for range n {
		last = c.Message()
	}
	synctest.Wait()
	return last
}

func TestBusyConsumerLeavesMessagesToAnIdleOne(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		occupy(l, l.Consumer("t", "c", 100), coalesceInFlight)
		idle := l.Consumer("t", "c", 100)
		synctest.Wait()
		begun := time.Now()
		l.Publish("t", "m")
		idle.WantMessage("m", 1)
		if got := time.Since(begun); got != 0 {
			t.Errorf("delivered after %v, want no delay", got)
		}
	})
}

// Consumers that are not ready reduce the share that the busy one takes at a time.
func TestCoalescingDelaysAMessageOnlyOnce(t *testing.T) {
	inLab(t, nil, func(l *lab) {
		for range 20 {
			l.Consumer("t", "c", 0)
		}
		c := l.Consumer("t", "c", 100)
		occupy(l, c, coalesceInFlight)
		begun := time.Now()
		occupy(l, c, 10)
		if got := time.Since(begun); got != minCoalesce {
			t.Errorf("delivered after %v, want %v", got, minCoalesce)
		}
	})
}

// loadServer gives 100 consumers per CPU the given number of messages each, in two consecutive load windows.
func loadServer(l *lab, messages int) {
	var consumers []*Consumer
	for i := range 100 * runtime.GOMAXPROCS(0) {
		co, err := l.Subscribe("load", fmt.Sprintf("c%d#ephemeral", i), ConsumerConfig{Timeout: time.Hour})
		if err != nil {
			l.T.Fatal(err)
		}
		co.SetReady(100)
		consumers = append(consumers, co)
	}
	for range 2 {
		time.Sleep(100 * time.Millisecond)
		l.Publish("load", slices.Repeat([]string{"m"}, messages)...)
		for _, co := range consumers {
			co.Take(nil)
		}
	}
}

func TestWritesWaitOnlyWhileTheWholeServerIsLoaded(t *testing.T) {
	for name, tt := range map[string]struct {
		load     int
		after    time.Duration
		identify string
		ready    int
		singles  int
		want     time.Duration
	}{
		"loaded":            {load: 10, ready: 100, singles: 3, want: 40 * time.Millisecond},
		"client's timeout":  {load: 10, identify: `"output_buffer_timeout":5`, ready: 100, singles: 3, want: 5 * time.Millisecond},
		"no buffering":      {load: 10, identify: `"output_buffer_timeout":-1`, ready: 100, singles: 3},
		"light load":        {load: 4, ready: 100, singles: 3},
		"load has ended":    {load: 10, after: time.Second, ready: 100, singles: 3},
		"RDY count reached": {load: 10, ready: 3, singles: 3},
		"write is full":     {load: 10, ready: 100, singles: coalesceMessages},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, func(o *options.Options) { o.MinOutputBufferTimeout = time.Millisecond }, func(l *lab) {
				c := l.Dial(testkit.Identify(tt.identify), testkit.Sub("t", "c"), fmt.Sprintf("RDY %d\n", tt.ready))
				c.Want("OK", "OK")
				loadServer(l, tt.load)
				time.Sleep(tt.after)
				begun := time.Now()
				c.Fin(occupy(l, c, 1)) // the first write after a rest never waits
				synctest.Wait()
				for range tt.singles {
					l.Publish("t", "m")
				}
				for range tt.singles {
					c.WantMessage("m", 1)
				}
				if got := time.Since(begun); got != tt.want {
					t.Errorf("delivered after %v, want %v", got, tt.want)
				}
			})
		})
	}
}
