package forward

import (
	"errors"
	"log"
	"strings"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/api/wire"
	"nsqraft/internal/ctxtime"
)

const (
	// maxHold is how long a message stays in flight while the destination is full. It is below nsqd's
	// default --max-msg-timeout, after which TOUCH has no effect.
	maxHold = 10 * time.Minute
	// fullLogSeconds is the least time between two warnings about a full destination.
	fullLogSeconds = 10
)

// QueueFull reports whether err is nsqd's refusal of a publish because a queue has reached its size
// limit. The same publish can succeed later.
func QueueFull(err error) bool {
	refusal, ok := errors.AsType[nsq.ErrProtocol](err)
	code, text, _ := strings.Cut(refusal.Reason, " ")
	return ok && (code == "E_PUB_FAILED" || code == "E_MPUB_FAILED") && strings.Contains(text, wire.QueueFullText)
}

// FullPause returns the pause before the next publish of a message that has waited this long for a
// full queue.
func FullPause(waited time.Duration) time.Duration {
	return min(max(waited, 10*time.Millisecond), time.Second)
}

// A Waiter holds the messages that a full destination has refused. They stay in flight, so they use no
// attempt, and --max-in-flight bounds their number. A Waiter is safe for concurrent use.
type Waiter struct {
	Stopping <-chan struct{} // ends all pauses when it is closed
	Log      *log.Logger

	logged atomic.Int64 // Unix time of the last warning
}

// Pause waits before the next attempt to send m, which was first refused at since. It returns false if it has
// requeued m instead, because the program is stopping or m would time out.
func (w *Waiter) Pause(m *nsq.Message, since time.Time, refusal error) bool {
	if now, last := time.Now().Unix(), w.logged.Load(); now-last >= fullLogSeconds && w.logged.CompareAndSwap(last, now) {
		w.Log.Printf("WARNING: waiting for space: %v", refusal)
	}
	m.Touch()
	if waited := time.Since(since); waited > maxHold || !ctxtime.SleepOrStop(w.Stopping, FullPause(waited)) {
		m.RequeueWithoutBackoff(0)
		return false
	}
	return true
}
