package nsqd

import (
	"bufio"
	"encoding/binary"
	"testing"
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
		inLab(t, nil, func(l *lab) {
			consumer := l.consumer("t", "c", 10)
			body := binary.BigEndian.AppendUint32(nil, uint32(tt.size))
			p := l.dial("MPUB t\n" + string(append(body, mpub(bodies...)...)) + pub("t", "next"))
			p.want("OK", "OK")
			for _, want := range append(bodies, "next") {
				if m := consumer.message(); string(m.Body) != want {
					t.Errorf("%s: got %q, want %q", tt.client, m.Body, want)
				}
			}
		})
	}
}

// readMPUB returns the bodies that readBatch reads with these bounds.
func readMPUB(r *bufio.Reader, _, maxBody, maxMessage int) ([][]byte, error) {
	s, err := readBatch(r, &Options{MaxBodySize: int64(maxBody), MaxMsgSize: int64(maxMessage)})
	return bodies(s), err
}

func bodies(s *publishBatch) (all [][]byte) {
	if s == nil {
		return nil
	}
	for _, p := range s.chunks {
		for _, m := range p.unpacked() {
			all = append(all, m.Body)
		}
	}
	return all
}
