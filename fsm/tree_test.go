package fsm

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"nsqraft/internal/testing/seeded"
)

// The test applies the same changes to a tree and a map while the tree grows and shrinks. Every
// version must still equal its map at the end, including versions that branched from an older one.
func TestTreeVersionsStayUnchanged(t *testing.T) {
	const keys, steps = 1200, 9000
	orders := map[string]func(rng *rand.Rand, step int) int{
		"random":     func(rng *rand.Rand, _ int) int { return rng.IntN(keys) },
		"ascending":  func(_ *rand.Rand, step int) int { return step % keys },
		"descending": func(_ *rand.Rand, step int) int { return keys - step%keys },
	}
	for name, next := range orders {
		for seed := range uint64(3) {
			t.Run(fmt.Sprint(name, "/", seed), func(t *testing.T) {
				type version struct {
					got  tree[int, int]
					want map[int]int
				}
				rng := seeded.Rand(t, seed, 1)
				now := version{want: map[int]int{}}
				var versions []version
				for step := range steps {
					owner, key := uint64(len(versions)), next(rng, step)
					if shrinking := step*3/steps == 1; shrinking || rng.IntN(10) == 0 {
						want, present := now.want[key]
						if got, found := now.got.Delete(owner, key); got != want || found != present {
							t.Fatalf("step %d: Delete(%d) = %d, %v; want %d, %v", step, key, got, found, want, present)
						}
						delete(now.want, key)
					} else {
						now.got.Set(owner, key, step)
						now.want[key] = step
					}
					if rng.IntN(80) == 0 {
						versions = append(versions, now)
						if rng.IntN(5) == 0 {
							now = versions[max(0, len(versions)-2)]
						}
						now.want = maps.Clone(now.want)
					}
				}
				for i, v := range append(versions, now) {
					if err := compareTree(v.got, v.want, keys); err != nil {
						t.Fatalf("version %d: %v", i, err)
					}
				}
			})
		}
	}
}

// compareTree checks all queries of got, with the keys from 0 to last.
func compareTree(got tree[int, int], want map[int]int, last int) error {
	sorted := slices.Sorted(maps.Keys(want))
	if keys := got.Keys(); got.Len() != len(want) || !slices.Equal(keys, sorted) {
		return fmt.Errorf("Len = %d, Keys = %v; want %v", got.Len(), keys, sorted)
	}
	for key := range last + 1 {
		value, found := got.Get(key)
		if expected, present := want[key]; value != expected || found != present {
			return fmt.Errorf("Get(%d) = %d, %v; want %d, %v", key, value, found, expected, present)
		}
	}
	var scanned []int
	half := (len(sorted) + 1) / 2
	got.Scan(func(key, value int) bool {
		scanned = append(scanned, key)
		return value == want[key] && len(scanned) < half
	})
	if !slices.Equal(scanned, sorted[:half]) {
		return fmt.Errorf("Scan yielded %v; want %v", scanned, sorted[:half])
	}
	return nil
}

// Deleted keys must leave no empty nodes.
func TestTreeReleasesNodes(t *testing.T) {
	var numbers tree[int, int]
	order := seeded.Rand(t, 1, 1).Perm(5000)
	for _, key := range order {
		numbers.Set(1, key, key)
	}
	for _, key := range order[1:] {
		numbers.Delete(2, key)
	}
	if root := numbers.root; root.children != nil || !slices.Equal(root.keys, order[:1]) {
		t.Fatalf("the root is %+v; want a leaf with key %d", root, order[0])
	}
	numbers.Delete(2, order[0])
	if numbers.root != nil {
		t.Fatalf("the root of an empty tree is %+v, want nil", numbers.root)
	}
}
