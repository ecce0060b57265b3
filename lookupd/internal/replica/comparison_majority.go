package replica

import (
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// registryHashes holds the hashes of one member's registry, by log index.
type registryHashes map[uint64]uint64

// newestFirst returns the indexes in descending order.
func (h registryHashes) newestFirst() []uint64 {
	indexes := slices.Sorted(maps.Keys(h))
	slices.Reverse(indexes)
	return indexes
}

// A hashPoll holds the hashes that the members have reported in one round of a comparison.
type hashPoll struct {
	voters []raft.ServerID
	hashes map[raft.ServerID]registryHashes // lacks the members that did not respond
}

// outvoted reports whether a majority of all voters agrees on a hash that is not the one of member id.
// The newest index with such a majority decides. A voter without a hash for an index agrees with nobody.
func (p hashPoll) outvoted(id raft.ServerID) (index uint64, outvoted bool) {
	for _, index := range p.hashes[id].newestFirst() {
		votes := make(map[uint64]int)
		for _, voter := range p.voters {
			hash, ok := p.hashes[voter][index]
			if !ok {
				continue
			}
			votes[hash]++
			if votes[hash] > len(p.voters)/2 {
				return index, hash != p.hashes[id][index]
			}
		}
	}
	return 0, false
}
