// Package chanstate stores what a channel's disk queue does not show: the finishes, attempts and REQ deadlines
// behind its read position.
//
// A channel writes its State to a File. After a restart, State.Verify compares it with the disk queue, and returns
// the Plan by which the channel restores its messages.
package chanstate
