package tcp

import (
	"encoding/binary"
	"testing"

	"nsqraft/nsqd/internal/testkit"
)

// Client libraries count the body of an MPUB in ways of their own; count and lengths
// say where it ends, and the connection is in step afterwards.
func TestMPUBAsClientsFrameIt(t *testing.T) {
	bodies := []string{"one", "a second", "3"}
	alone := 0
	for _, b := range bodies {
		alone += len(b)
	}
	for _, tt := range []struct {
		client string
		size   int
	}{
		{"go-nsq, pynsq, nsqjs, JavaNSQClient: all that follows", 4 + alone + 4*len(bodies)},
		{"nsq-ruby, krakow, elixir_nsq: without the count", alone + 4*len(bodies)},
		{"nsq.js: the bodies alone", alone},
		{"one that counts the size too", 4 + 4 + alone + 4*len(bodies)},
		{"least", 1},
		{"most", 5 << 20},
	} {
		testkit.InLab(t, nil, func(l *testkit.Lab) {
			consumer := l.Consumer("t", "c", 10)
			body := binary.BigEndian.AppendUint32(nil, uint32(tt.size))
			p := l.Dial("MPUB t\n" + string(append(body, testkit.MPubBody(bodies...)...)) + testkit.Pub("t", "next"))
			p.Want("OK", "OK")
			for _, want := range append(bodies, "next") {
				if m := consumer.Message(); string(m.Body) != want {
					t.Errorf("%s: got %q, want %q", tt.client, m.Body, want)
				}
			}
		})
	}
}
