//go:build !invariants

package queue

func (*metadataCache) check() {}
