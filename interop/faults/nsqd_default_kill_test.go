package faults

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A publisher sends one message to topic t, and reports whether nsqd has acknowledged it.
type publisher func(d *harness.NSQD, body string) bool

func tcpPublisher(command string) publisher {
	return func(d *harness.NSQD, body string) bool {
		c, err := harness.DialV2(d.TCP)
		if err != nil {
			return false
		}
		defer c.Close()
		return c.Do(harness.WithBody(command, body)) == nil
	}
}

func httpPublisher(target string) publisher {
	return func(d *harness.NSQD, body string) bool {
		r, err := harness.Request("POST", d.HTTP, target, body)
		return err == nil && r.Status == http.StatusOK
	}
}

// Each kill interrupts four publishers, and a consumer that has messages in flight and a growing backlog.
func TestDefaultNSQDLosesNoAcknowledgedMessageInTwentyKills(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	const rounds, beforeKill = 20, 10 // beforeKill counts the messages of each publisher
	publishers := map[string]publisher{
		"PUB": tcpPublisher("PUB t"), "DPUB": tcpPublisher("DPUB t 500"),
		"/pub": httpPublisher("/pub?topic=t"), "deferred /pub": httpPublisher("/pub?topic=t&defer=500"),
	}
	data := t.TempDir()
	d := harness.StartNSQDWith(t, "ours", []string{"--data-path=" + data})
	d.CreateQueues("t/lagging")
	acked, finished := &harness.Acked{Bodies: make(map[string]bool)}, &harness.Acked{Bodies: make(map[string]bool)}

	for round := range rounds {
		var clients sync.WaitGroup
		reached := make(chan bool, len(publishers)+1) // each client reports once
		for name, publish := range publishers {
			clients.Go(func() {
				n := 0
				for ; publish(d, fmt.Sprint(name, round, "-", n)); n++ {
					acked.Add(fmt.Sprint(name, round, "-", n))
					if n+1 == beforeKill {
						reached <- true
					}
				}
				if n < beforeKill {
					reached <- false
				}
			})
		}
		clients.Go(func() { lagUntilKilled(d.TCP, finished, reached) })

		ok := true
		for range cap(reached) {
			ok = <-reached && ok
		}
		d.Kill()
		clients.Wait()
		if !ok {
			t.Fatalf("a client failed before kill %d", round+1)
		}
		d.MustStart()
		harness.AwaitPing(t, d.Process, d.HTTP)
	}

	unfinished := slices.DeleteFunc(slices.Collect(maps.Keys(acked.Bodies)), func(body string) bool { return finished.Bodies[body] })
	harness.Drain(t, "t", "lagging", unfinished, d) // fails unless it receives each of them
	harness.NoBadFiles(t, data)
}

// lagUntilKilled finishes five messages of t/lagging, and keeps the following ones in flight until the
// connection breaks. It sends one result to reached: true once it keeps a message.
func lagUntilKilled(addr string, finished *harness.Acked, reached chan<- bool) {
	var once sync.Once
	defer once.Do(func() { reached <- false })
	c, err := harness.DialV2(addr)
	if err != nil {
		return
	}
	defer c.Close()
	if c.Do("SUB t lagging\n") != nil {
		return
	}
	io.WriteString(c, "RDY 10\n") // an error also fails the next read
	for left := 5; ; {
		f, err := c.Next(harness.ReadyTimeout)
		if err != nil {
			return
		}
		_, _, id, body, err := f.Message()
		switch {
		case f.Kind != harness.FrameMessage || err != nil:
		case left > 0:
			left--
			finished.Add(body)
			io.WriteString(c, "FIN "+id+"\n")
		default:
			once.Do(func() { reached <- true })
		}
	}
}
