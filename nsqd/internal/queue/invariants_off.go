//go:build !invariants

package queue

import "sync"

// A checkedMutex guards a topic or a channel. See invariants_on.go for its other form.
type checkedMutex = sync.Mutex

func checkOnUnlock(*queueMutex, func() (visited int, err error)) {}
