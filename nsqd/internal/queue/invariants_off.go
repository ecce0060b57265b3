//go:build !invariants

package queue

import "sync"

// A queueMutex guards a topic or a channel. See invariants_on.go for its other form.
type queueMutex = sync.Mutex

func checkOnUnlock(*queueMutex, func() (visited int, err error)) {}

func checkMetadataCache(*metadataCache) {}
