package forward

import (
	"errors"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"
)

// QueueFull reports whether err is nsqd's refusal of a publish because a queue has reached its size
// limit. The same publish can succeed later.
func QueueFull(err error) bool {
	refusal, ok := errors.AsType[nsq.ErrProtocol](err)
	return ok && strings.HasPrefix(refusal.Reason, "E_PUB_FAILED") && strings.Contains(refusal.Reason, "queue is full")
}

// FullPause returns the pause before the next publish of a message that has waited this long for a
// full queue.
func FullPause(waited time.Duration) time.Duration {
	return min(max(waited, 10*time.Millisecond), time.Second)
}
