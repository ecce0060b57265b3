package nsqd

import (
	"time"

	"nsqraft/nsqd/internal/queue"
)

// A Topic copies each published message to all of its channels. While it has no ordinary channel or is
// paused, it queues the messages itself. All lookups of one topic return the same pointer.
type Topic queue.Topic

// inner returns the same topic with the methods that only nsqd's own packages may call.
func (t *Topic) inner() *queue.Topic { return (*queue.Topic)(t) }

// Publish creates a message from each body and queues it in every channel, to be delivered after
// delay.
//
// After ErrClosing or a refusal by a policy's size limit, nothing was published. The same holds after a disk error, unless the topic has
// several channels: some of them may then have the messages.
func (t *Topic) Publish(bodies [][]byte, delay time.Duration) error {
	return t.inner().Publish(bodies, delay)
}

// Channel returns the named channel, and creates it if necessary. name must be valid. A channel that
// was copied from the registry becomes an ordinary one.
func (t *Topic) Channel(name string) (*Channel, error) {
	c, err := t.inner().Channel(name)
	return (*Channel)(c), err
}

// FindChannel returns the named channel, or nil if it does not exist.
func (t *Topic) FindChannel(name string) *Channel { return (*Channel)(t.inner().FindChannel(name)) }

// DeleteChannel deletes the channel with its messages and disconnects its consumers. An ephemeral
// topic is deleted with its last ordinary channel. The deletion is saved in nsqd.dat before DeleteChannel
// returns; a failed write is retried in the background. It returns ErrChannelNotFound if the
// channel does not exist.
func (t *Topic) DeleteChannel(name string) error { return t.inner().DeleteChannel(name) }

// SetPaused pauses or resumes the flow of messages to the channels, and saves the setting in
// nsqd.dat.
func (t *Topic) SetPaused(paused bool) error { return t.inner().SetPaused(paused) }

// Empty drops the messages queued in the topic itself. Its channels keep their messages.
func (t *Topic) Empty() error { return t.inner().Empty() }
