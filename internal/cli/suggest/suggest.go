// Package suggest finds the closest match for a misspelled name.
package suggest

// Nearest returns the element of names with the smallest edit distance from word, preferring
// the first on a tie. It returns "" if every distance exceeds 1 + len(word)/4.
func Nearest(word string, names []string) string {
	best, distance := "", 2+len(word)/4
	for _, name := range names {
		if d := editDistance(word, name); d < distance {
			best, distance = name, d
		}
	}
	return best
}

// Typo reports whether a and b are equal, or differ by one inserted, deleted or replaced byte or by
// two adjacent bytes in reverse order.
func Typo(a, b string) bool {
	for i := 0; i+1 < len(a); i++ {
		if a[:i]+a[i+1:i+2]+a[i:i+1]+a[i+2:] == b {
			return true
		}
	}
	return editDistance(a, b) <= 1
}

// editDistance returns the Levenshtein distance in bytes: the number of insertions, deletions
// and substitutions that turn a into b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1) // distances of the prefix of a to all prefixes of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			changed := diagonal
			if a[i] != b[j] {
				changed++
			}
			diagonal = row[j+1]
			row[j+1] = min(changed, diagonal+1, row[j]+1)
		}
	}
	return row[len(b)]
}
