package raftguard

import "sync"

// logTail announces appends to the log when they begin. The zero value is ready to use.
type logTail struct {
	mu    sync.Mutex // a leaf
	index uint64
	grows chan struct{} // nil without waiters
}

// announce records the start of an append whose last entry has the given index.
func (l *logTail) announce(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index = index
	if l.grows != nil {
		close(l.grows)
		l.grows = nil
	}
}

// watch returns the last index of the latest append, which may be running or have failed, or 0. The
// channel is closed when the next append begins.
func (l *logTail) watch() (index uint64, grows <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.grows == nil {
		l.grows = make(chan struct{})
	}
	return l.index, l.grows
}
