//go:build race

package replica

// raceDetector is true under the race detector, which makes tests about ten times slower.
const raceDetector = true
