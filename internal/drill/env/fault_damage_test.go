package env

import (
	"bytes"
	"math/bits"
	"os"
	"path/filepath"
	"testing"

	"nsqraft/internal/testing/seeded"
)

// writeLog creates a file that resembles a member's log, with one entry in each sector.
func writeLog(t *testing.T, entries int) (file string, content []byte) {
	t.Helper()
	for range entries {
		content = append(content, bytes.Repeat([]byte("entry"), 60)...)
		content = append(content, make([]byte, sector-300)...)
	}
	content = append(content, make([]byte, 8*sector)...)
	file = filepath.Join(t.TempDir(), "1.entries")
	must(t, os.WriteFile(file, content, 0o600))
	return file, content
}

// Exactly one bit of one of the last entries is flipped.
func TestFlipBit(t *testing.T) {
	for seed := range uint64(20) {
		file, before := writeLog(t, 60)
		must(t, flipBit(file, seeded.Rand(t, seed, 0)))
		after, err := os.ReadFile(file)
		must(t, err)
		flipped := 0
		for i := range before {
			if n := bits.OnesCount8(before[i] ^ after[i]); n > 0 {
				flipped += n
				if i < 49*sector || before[i] == 0 {
					t.Errorf("seed %d: flipped byte %d with value %q, want a non-zero byte of the last entries", seed, i, before[i])
				}
			}
		}
		if flipped != 1 {
			t.Errorf("seed %d: %d bits differ, want 1", seed, flipped)
		}
	}
}

func TestTearTruncatesOrOverwritesTheLastEntry(t *testing.T) {
	shorter, overwritten := 0, 0
	for seed := range uint64(20) {
		file, before := writeLog(t, 60)
		used := inUse(before)
		must(t, tear(file, seeded.Rand(t, seed, 0)))
		after, err := os.ReadFile(file)
		must(t, err)
		switch {
		case len(after) < used && bytes.Equal(after, before[:len(after)]):
			shorter++
		case len(after) == len(before) && !bytes.Equal(after[:used], before[:used]) && bytes.Equal(after[:59*sector], before[:59*sector]) && inUse(after) <= 60*sector:
			overwritten++
		default:
			t.Errorf("seed %d: a file of %d bytes (%d in use) now has %d bytes, and is neither truncated nor overwritten at its end", seed, len(before), used, len(after))
		}
	}
	if shorter == 0 || overwritten == 0 {
		t.Errorf("truncated %d times and overwritten %d times, want both to occur", shorter, overwritten)
	}
	if err := tear(filepath.Join(t.TempDir(), "nothing"), seeded.Rand(t, 0, 0)); err == nil {
		t.Error("tear succeeded for a missing file, want an error")
	}
}
