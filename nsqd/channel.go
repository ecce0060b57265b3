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

// Messages returns up to most of the channel's messages, and never more than 500. Queued messages
// come first, in delivery order, then deferred messages by deadline, then in-flight messages.
// Messages on disk are read ahead, as for a consumer, and remain queued. Reading stops at 24 MiB,
// so fewer messages may be returned than are queued.
func (c *Channel) Messages(most int) ([]WaitingMessage, error) { return c.inner().Messages(most) }

// DeleteMessages drops the queued or deferred messages with the given IDs, as if they were
// finished, and returns their number. It skips messages that are in flight or only on disk.
func (c *Channel) DeleteMessages(ids []MessageID) int { return c.inner().DeleteMessages(ids) }

// HurryMessages moves the queued or deferred messages with the given IDs to the head of the queue,
// and returns their number.
func (c *Channel) HurryMessages(ids []MessageID) int { return c.inner().HurryMessages(ids) }

// MoveMessages publishes the queued or deferred messages with the given IDs to another topic of the
// server, deletes them from the channel, and returns their number. They are synced to disk before they are
// deleted. The topic may be ephemeral only if the channel or its topic is. A message that a consumer
// takes in the meantime ends up in both places. After an error, the number is that of the messages moved
// before it.
func (c *Channel) MoveMessages(ids []MessageID, to *Topic) (int, error) {
	return c.inner().MoveMessages(ids, to.inner())
}
