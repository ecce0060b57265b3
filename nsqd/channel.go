package nsqd

import "nsqraft/nsqd/internal/queue"

// A Channel delivers each of its messages to one subscribed consumer, and delivers it again if that
// consumer does not finish it in time. All lookups of one channel return the same pointer.
type Channel queue.Channel

// inner returns the same channel with the methods that only nsqd's own packages may call.
func (c *Channel) inner() *queue.Channel { return (*queue.Channel)(c) }

// SetPaused pauses or resumes delivery to consumers, and saves the setting in nsqd.dat.
func (c *Channel) SetPaused(paused bool) error { return c.inner().SetPaused(paused) }

// Empty drops all queued, deferred and in-flight messages.
func (c *Channel) Empty() error { return c.inner().Empty() }
