package parkindex

// An Ages finds the oldest element of a binary heap that is ordered by due time. For each node, it stores
// the lowest idset.Number in the node's subtree. It is nil until the first search, so only a queue that drops
// messages pays for it: 8 bytes per node, and one more walk to the root for each change.
type Ages []uint64

// An Heap is a binary heap whose nodes have an idset.Number.
type Heap interface {
	Len() int
	Number(node int) uint64
}

// lowestBelow computes the entry of a node from the entries of its children.
func lowestBelow[H Heap](x Ages, h H, node int) uint64 {
	lowest := h.Number(node)
	for child := 2*node + 1; child < min(2*node+3, len(x)); child++ {
		lowest = min(lowest, x[child])
	}
	return lowest
}

// UpdateAges must follow each change of the heap. Apart from removing the last node, the change has
// affected only the given node, which may be new, and its ancestors.
func UpdateAges[H Heap](x *Ages, h H, node int) {
	if *x == nil {
		return
	}
	toRoot := func(node int) {
		for ; node >= 0; node = (node+1)/2 - 1 {
			(*x)[node] = lowestBelow(*x, h, node)
		}
	}
	switch n := h.Len(); {
	case n <= cap(*x)/16:
		*x = nil // frees the memory of a burst
		return
	case n > len(*x):
		*x = append(*x, 0)
	case n < len(*x):
		*x = (*x)[:n]
		toRoot((n+1)/2 - 1)
	}
	if node < len(*x) {
		toRoot(node)
	}
}

// OldestNode returns the node with the lowest idset.Number. The heap is not empty.
func OldestNode[H Heap](x *Ages, h H) (node int) {
	if *x == nil {
		*x = make(Ages, h.Len())
		for i := len(*x) - 1; i >= 0; i-- {
			(*x)[i] = lowestBelow(*x, h, i)
		}
	}
	for lowest := (*x)[0]; ; {
		switch left := 2*node + 1; {
		case left < len(*x) && (*x)[left] == lowest:
			node = left
		case left+1 < len(*x) && (*x)[left+1] == lowest:
			node = left + 1
		default:
			return node
		}
	}
}
