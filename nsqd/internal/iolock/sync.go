//go:build !invariants

package iolock

import "sync"

type (
	// A Mutex is a mutual exclusion lock.
	Mutex = sync.Mutex
	// An RWMutex is a lock for many readers or one writer.
	RWMutex = sync.RWMutex
	// A Once performs one action.
	Once = sync.Once
)
