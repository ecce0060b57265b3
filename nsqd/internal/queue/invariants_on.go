//go:build invariants

package queue

import "sync"

// visitsPerUnlock bounds the average cost of the checks. A queue with fewer entries is checked at every
// Unlock, and a longer one less often.
const visitsPerUnlock = 64

// A checkedMutex guards a topic or a channel, and checks its invariants.
type checkedMutex struct {
	sync.Mutex
	check func() (visited int, err error)
	skip  int // calls of Unlock before the next check
}

// checkOnUnlock makes mu call check before it is released. mu must not be in use yet.
func checkOnUnlock(mu *queueMutex, check func() (visited int, err error)) { mu.check = check }

// Unlock releases the mutex. It panics if an invariant is violated.
func (mu *checkedMutex) Unlock() {
	defer mu.Mutex.Unlock()
	if mu.skip > 0 {
		mu.skip--
		return
	}
	visited, err := mu.check()
	if err != nil {
		panic("invariant violated: " + err.Error())
	}
	mu.skip = visited / visitsPerUnlock
}
