package outage

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestLinkDelaysEachFrameWithoutHoldingUpTheNext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay, frames = 30 * time.Millisecond, 5
		src, sender := io.Pipe()
		receiver, dst := io.Pipe()
		go forwardDelayed(dst, src, delay)

		begun := time.Now()
		for n := range byte(frames) {
			sender.Write([]byte{n})
			time.Sleep(time.Millisecond)
		}
		sender.Close()

		for n := range byte(frames) {
			var frame [1]byte
			receiver.Read(frame[:])
			got, want := time.Since(begun), delay+time.Duration(n)*time.Millisecond
			if frame[0] != n || got != want {
				t.Errorf("got frame %d after %v; want frame %d after %v", frame[0], got, n, want)
			}
		}
	})
}
