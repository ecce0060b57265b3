package datadir

import (
	"fmt"
	"path/filepath"
	"testing"
)

// BenchmarkReplaceFile measures the least that a save of nsqd.dat can cost on the disk of TMPDIR.
// The sizes are those of 100 and 10,000 topics with one channel each.
func BenchmarkReplaceFile(b *testing.B) {
	for _, size := range []int{8_300, 850_000} {
		b.Run(fmt.Sprintf("%dkB", size/1000), func(b *testing.B) {
			path, content := filepath.Join(b.TempDir(), "nsqd.dat"), make([]byte, size)
			for b.Loop() {
				if err := ReplaceFile(path, content); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
