//go:build invariants

package queue

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"
	"weak"
)

func TestMessageLogRetainsNoMostlyEmptyBuffer(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := newLogRig(t, time.Hour)
		topic := newDeliveryRig(r.lab, 0).c.topic
		bodies := append([]string{strings.Repeat("l", maxPackedFrame-frameHeader)}, slices.Repeat([]string{"t"}, 7)...)
		b := new(Batch)
		for i, body := range bodies {
			copy(b.Reserve(len(body), len(bodies)-i-1), body)
		}
		used, size, buffer := len(b.chunks[0].frames), cap(b.chunks[0].frames), weak.Make(&b.chunks[0].frames[0])
		if err := topic.PublishBatch(b, 0); err != nil {
			t.Fatal(err)
		}

		runtime.GC()
		if buffer.Value() != nil {
			t.Errorf("%d bytes of messages retain a buffer of %d bytes", used, size)
		}
		if got := r.bodies("t", "c"); !slices.Equal(got, bodies) {
			t.Errorf("received %.10q, want %.10q", got, bodies)
		}
	})
}
