package tcp

import (
	"encoding/binary"
	"testing"

	"nsqraft/nsqd/internal/testkit"
)

// Client libraries compute the body size of an MPUB differently. The message count and lengths determine its end,
// so the next command is parsed correctly.
func TestMPUBAcceptsEveryClientsBodySize(t *testing.T) {
	bodies := []string{"one", "a second", "3"}
	messageBytes := 0
	for _, b := range bodies {
		messageBytes += len(b)
	}
	for _, tt := range []struct {
		client string
		size   int
	}{
		{"go-nsq, pynsq, nsqjs, JavaNSQClient: the whole body", 4 + messageBytes + 4*len(bodies)},
		{"nsq-ruby, krakow, elixir_nsq: without the count", messageBytes + 4*len(bodies)},
		{"nsq.js: only the messages", messageBytes},
		{"including the size field", 4 + 4 + messageBytes + 4*len(bodies)},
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
