//go:build !invariants

package iolock

import "sync"

// WaitsOnChannels reports whether a simulated clock advances while a goroutine waits for one of the locks.
const WaitsOnChannels = false

type (
	// A Mutex is a mutual exclusion lock.
	Mutex = sync.Mutex
	// An RWMutex is a lock for many readers or one writer.
	RWMutex = sync.RWMutex
	// A Once performs one action.
	Once = sync.Once
)
