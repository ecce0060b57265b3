package redo

import (
	"fmt"
	"os"
	"testing"

	"nsqraft/internal/testing/seeded"
)

func TestBufferedAppendsAreReadableAndSurviveCheckpointsAndCrashes(t *testing.T) {
	for seed := range uint64(50) {
		rng, r := seeded.Rand(t, seed, 4), newRig(t, seed, 2000)
		f, err := r.log.OpenFile(pathOf("a.crc"), os.O_RDWR|os.O_CREATE)
		r.must(err)
		want, buffered := "", false
		for range 200 {
			switch rng.IntN(20) {
			case 0:
				r.must(f.Sync())
			case 1:
				want = want[:max(0, len(want)-38)]
				r.must(f.Truncate(int64(len(want))))
			case 2:
				if got := r.latest("a.crc"); got != want {
					t.Fatalf("seed %d: read %d bytes, want %d", seed, len(got), len(want))
				}
			default:
				entry := fmt.Sprintf("%38d", rng.Uint64())
				_, err = f.WriteAt([]byte(entry), int64(len(want)))
				r.must(err)
				want += entry
			}
			r.must(r.log.Commit(r.log.Mark()))
			buffered = buffered || r.disk.Files()["a.crc"] < int64(len(want))
		}
		if !buffered {
			t.Errorf("seed %d: every append was written at once", seed)
		}
		r.wantAfterPowerFailure("a.crc", want)
	}
}
