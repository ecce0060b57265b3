// Package suggest finds the closest match for a misspelled name.
package suggest

import "github.com/agnivade/levenshtein"

// Nearest returns the element of names with the smallest edit distance from word, preferring
// the first on a tie. It returns "" if every distance exceeds 1 + len(word)/4.
func Nearest(word string, names []string) string {
	best, distance := "", 2+len(word)/4
	for _, name := range names {
		if d := levenshtein.ComputeDistance(word, name); d < distance {
			best, distance = name, d
		}
	}
	return best
}

// Typo reports whether a and b are equal, or differ by one inserted, deleted or replaced character or by
// two adjacent bytes in reverse order.
func Typo(a, b string) bool {
	for i := 0; i+1 < len(a); i++ {
		if a[:i]+a[i+1:i+2]+a[i:i+1]+a[i+2:] == b {
			return true
		}
	}
	return levenshtein.ComputeDistance(a, b) <= 1
}
