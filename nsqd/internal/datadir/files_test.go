package datadir

import (
	"fmt"
	"path/filepath"
	"testing"
)

// BenchmarkReplaceFile measures the least that a save of nsqd.dat can cost on the disk of TMPDIR.
// nsqd.dat has about 8 kB with 100 topics of one channel each, and 850 kB with 10,000.
func BenchmarkReplaceFile(b *testing.B) {
	for _, size := range []int{8_300, 850_000} {
		b.Run(fmt.Sprintf("%dkB", size/1000), func(b *testing.B) {
			path, content := filepath.Join(b.TempDir(), "nsqd.dat"), make([]byte, size)
			for b.Loop() {
				if err := ReplaceFile(OS, path, content); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
