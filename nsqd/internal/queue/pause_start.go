package queue

import "time"

// A pauseStart is the time at which a topic or channel was paused, in Unix seconds. It is 0 while the
// queue is not paused. The queue's mutex guards it.
type pauseStart int64

// after returns the start once the queue is set to paused. Pausing a paused queue keeps the start.
func (p pauseStart) after(paused bool) pauseStart {
	switch {
	case !paused:
		return 0
	case p == 0:
		return pauseStart(time.Now().Unix())
	}
	return p
}

// restore replaces the start of a paused queue with the one from nsqd.dat. Upstream nsqd and older
// versions store none, so their pauses count from the time of loading.
func (p *pauseStart) restore(saved int64) {
	if *p != 0 && saved > 0 {
		*p = pauseStart(saved)
	}
}
