package replica

// A caseSet selects some of the numbered cases of a slow test. The test itself runs a sample, and its
// twin in exhaustive_system_test.go runs the remaining cases.
type caseSet bool

const (
	sampleCases    caseSet = true
	remainingCases caseSet = false
)

// has reports whether the set has case i. The sample has every nth case, beginning with case 0.
func (s caseSet) has(i, n int) bool { return (i%n == 0) == (s == sampleCases) }
