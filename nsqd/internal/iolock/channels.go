//go:build invariants

package iolock

import "sync"

// WaitsOnChannels reports whether a simulated clock advances while a goroutine waits for one of the locks.
const WaitsOnChannels = true

// An RWMutex is like sync.RWMutex. It is granted in the order of the requests.
type RWMutex struct {
	mu      sync.Mutex
	holders int // the number of readers, or writer
	waiting []waiter
}

// writer is the weight of an exclusive hold. A shared one weighs 1.
const writer = -1

type waiter struct {
	weight  int
	granted chan struct{}
}

func (m *RWMutex) admitsLocked(weight int) bool {
	return m.holders == 0 || (m.holders > 0 && weight != writer)
}

func (m *RWMutex) acquire(weight int) {
	m.mu.Lock()
	if len(m.waiting) == 0 && m.admitsLocked(weight) {
		m.holders += weight
		m.mu.Unlock()
		return
	}
	granted := make(chan struct{})
	m.waiting = append(m.waiting, waiter{weight, granted})
	m.mu.Unlock()
	<-granted
}

func (m *RWMutex) release(weight int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.holders*weight <= 0 {
		panic("iolock: unlock of a lock that is not held")
	}
	m.holders -= weight
	for len(m.waiting) > 0 && m.admitsLocked(m.waiting[0].weight) {
		m.holders += m.waiting[0].weight
		close(m.waiting[0].granted)
		m.waiting = m.waiting[1:]
	}
}

// Lock locks m for writing.
func (m *RWMutex) Lock() { m.acquire(writer) }

// Unlock undoes Lock.
func (m *RWMutex) Unlock() { m.release(writer) }

// RLock locks m for reading.
func (m *RWMutex) RLock() { m.acquire(1) }

// RUnlock undoes RLock.
func (m *RWMutex) RUnlock() { m.release(1) }

// A Mutex is like sync.Mutex.
type Mutex struct{ rw RWMutex }

// Lock locks m.
func (m *Mutex) Lock() { m.rw.Lock() }

// Unlock unlocks m.
func (m *Mutex) Unlock() { m.rw.Unlock() }

// A Once is like sync.Once.
type Once struct {
	mu   Mutex
	done bool
}

// Do calls f if this is the first call of Do. It returns when that call has returned.
func (o *Once) Do(f func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.done {
		o.done = true
		f()
	}
}
