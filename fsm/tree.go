package fsm

import (
	"cmp"
	"slices"
)

// A tree is a persistent sorted map, for the parts of the registry that every REGISTER changes.
// The zero value is empty. Assigning a tree copies it in constant time.
//
// Its nodes follow the ownership rule of state: a change modifies the nodes of its owner, and
// copies all others. A copy of a tree is therefore immutable once its last owner is no longer used.
//
// It is a B+ tree. Most changes replace a value, and the copied nodes then share their keys with
// the originals. A btree.Map would copy the keys too, and needs an allocated header for each
// version. Nodes are removed when they are empty but never merged, so the height is logarithmic in
// the number of insertions.
type tree[K cmp.Ordered, V any] struct {
	root *treeNode[K, V]
	size int
}

// A treeNode is a leaf with one value per key, or a branch with one more child than keys. The keys
// in children[i] are less than keys[i], and those in children[i+1] are not.
type treeNode[K cmp.Ordered, V any] struct {
	owner    uint64
	keys     []K // may be shared with other nodes, unless it has spare capacity
	values   []V
	children []*treeNode[K, V] // nil in a leaf
}

// splitAt is the number of keys at which a node is split.
const splitAt = 16

// Len returns the number of keys.
func (t tree[K, V]) Len() int { return t.size }

// Get returns the value of key, and whether the key is present.
func (t tree[K, V]) Get(key K) (value V, found bool) {
	n := t.root
	if n == nil {
		return value, false
	}
	for n.children != nil {
		n = n.children[n.after(key)]
	}
	if i, found := n.find(key); found {
		return n.values[i], true
	}
	return value, false
}

// Contains reports whether the key is present.
func (t tree[K, V]) Contains(key K) bool {
	_, found := t.Get(key)
	return found
}

// Scan calls yield for each key in ascending order, until it returns false. yield must not change
// the tree.
func (t tree[K, V]) Scan(yield func(K, V) bool) {
	if t.root != nil {
		t.root.scan(yield)
	}
}

// Keys returns a new slice of the keys in ascending order.
func (t tree[K, V]) Keys() []K {
	keys := make([]K, 0, t.size)
	if t.root != nil {
		keys = t.root.appendKeys(keys)
	}
	return keys
}

// Set adds a key or replaces its value.
func (t *tree[K, V]) Set(owner uint64, key K, value V) {
	if t.root == nil {
		t.root = &treeNode[K, V]{owner: owner, keys: []K{key}, values: []V{value}}
		t.size = 1
		return
	}
	var at int
	t.root, at = t.set(t.root, owner, key, value)
	if len(t.root.keys) == splitAt {
		separator, right := t.root.split(at)
		t.root = &treeNode[K, V]{owner: owner, keys: []K{separator}, children: []*treeNode[K, V]{t.root, right}}
	}
}

// set sets a key below n. It returns the owned version of n, which the caller must split if it is
// full, and the position in it that has changed.
func (t *tree[K, V]) set(n *treeNode[K, V], owner uint64, key K, value V) (*treeNode[K, V], int) {
	if n.children == nil {
		i, found := n.find(key)
		if found {
			n = n.mutable(owner)
			n.values[i] = value
			return n, i
		}
		t.size++
		if n.owner != owner {
			return &treeNode[K, V]{owner: owner, keys: inserted(n.keys, i, key), values: inserted(n.values, i, value)}, i
		}
		n.keys = slices.Insert(n.keys, i, key)
		n.values = slices.Insert(n.values, i, value)
		return n, i
	}
	i := n.after(key)
	child, at := t.set(n.children[i], owner, key, value)
	n = n.mutable(owner)
	n.children[i] = child
	if len(child.keys) == splitAt {
		separator, right := child.split(at)
		n.keys = inserted(n.keys, i, separator)
		n.children = inserted(n.children, i+1, right)
	}
	return n, i
}

// Delete removes a key. It returns its value, and whether it was present.
func (t *tree[K, V]) Delete(owner uint64, key K) (value V, found bool) {
	value, found = t.Get(key)
	if !found {
		return value, false
	}
	t.root = t.root.without(owner, key)
	t.size--
	for t.root != nil && len(t.root.children) == 1 {
		t.root = t.root.children[0]
	}
	return value, true
}

// without removes a key, which must be present below n. It returns nil if no key remains.
func (n *treeNode[K, V]) without(owner uint64, key K) *treeNode[K, V] {
	if n.children == nil {
		if len(n.keys) == 1 {
			return nil
		}
		i, _ := n.find(key)
		return &treeNode[K, V]{owner: owner, keys: removed(n.keys, i), values: removed(n.values, i)}
	}
	i := n.after(key)
	if child := n.children[i].without(owner, key); child != nil {
		n = n.mutable(owner)
		n.children[i] = child
		return n
	}
	if len(n.children) == 1 {
		return nil
	}
	return &treeNode[K, V]{owner: owner, keys: removed(n.keys, max(i-1, 0)), children: removed(n.children, i)}
}

// after returns the position of the first key that is greater than key.
func (n *treeNode[K, V]) after(key K) int {
	low, high := 0, len(n.keys)
	for low < high {
		if middle := int(uint(low+high) / 2); key < n.keys[middle] {
			high = middle
		} else {
			low = middle + 1
		}
	}
	return low
}

// find returns the position of key in a leaf, or the position at which to insert it.
func (n *treeNode[K, V]) find(key K) (i int, found bool) {
	i = n.after(key)
	if i > 0 && n.keys[i-1] == key {
		return i - 1, true
	}
	return i, false
}

// mutable returns n if it is owned, and otherwise an owned copy that shares its keys.
func (n *treeNode[K, V]) mutable(owner uint64) *treeNode[K, V] {
	if n.owner == owner {
		return n
	}
	return &treeNode[K, V]{owner: owner, keys: slices.Clip(n.keys), values: slices.Clone(n.values), children: slices.Clone(n.children)}
}

// split moves the greatest keys of a full, owned node to a new node. changed is the position of the
// last insertion. If that was at the end, more keys stay, because keys often arrive in order.
func (n *treeNode[K, V]) split(changed int) (separator K, right *treeNode[K, V]) {
	i := splitAt / 2
	if changed == splitAt-1 {
		i = splitAt * 3 / 4
	}
	separator = n.keys[i]
	right = &treeNode[K, V]{owner: n.owner}
	if n.children == nil {
		right.keys = slices.Clone(n.keys[i:])
		right.values = slices.Clone(n.values[i:])
		n.values = slices.Clone(n.values[:i])
	} else {
		right.keys = slices.Clone(n.keys[i+1:]) // the separator of a branch moves up to its parent
		right.children = slices.Clone(n.children[i+1:])
		n.children = slices.Clone(n.children[:i+1])
	}
	n.keys = slices.Clone(n.keys[:i])
	return separator, right
}

func (n *treeNode[K, V]) scan(yield func(K, V) bool) bool {
	for _, child := range n.children {
		if !child.scan(yield) {
			return false
		}
	}
	for i, value := range n.values {
		if !yield(n.keys[i], value) {
			return false
		}
	}
	return true
}

func (n *treeNode[K, V]) appendKeys(keys []K) []K {
	if n.children == nil {
		return append(keys, n.keys...)
	}
	for _, child := range n.children {
		keys = child.appendKeys(keys)
	}
	return keys
}

// inserted returns a copy of s with v at position i. The result has no spare capacity, because most
// of these slices never change again.
func inserted[T any](s []T, i int, v T) []T {
	out := make([]T, len(s)+1)
	copy(out, s[:i])
	out[i] = v
	copy(out[i+1:], s[i:])
	return out
}

// removed returns a copy of s without the element at position i.
func removed[T any](s []T, i int) []T {
	out := make([]T, len(s)-1)
	copy(out, s[:i])
	copy(out[i:], s[i+1:])
	return out
}
