package queue

import "maps"

// shrinkFrom is the number of entries from which a mostly empty map or heap is reallocated. It
// lies above the usual number of in-flight messages, so steady traffic causes no reallocation.
const shrinkFrom = 32 << 10

// shrunk returns m, or a smaller copy if most of its entries were deleted: a Go map never frees
// its buckets. peak records the largest size seen since the last copy.
func shrunk[V any](m map[MessageID]V, peak *int) map[MessageID]V {
	*peak = max(*peak, len(m))
	if *peak < shrinkFrom || len(m) > *peak/16 {
		return m
	}
	*peak = len(m)
	return maps.Collect(maps.All(m))
}
