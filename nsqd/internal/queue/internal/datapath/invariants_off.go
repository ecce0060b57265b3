//go:build !invariants

package datapath

func (*metadataCache) check() {}
