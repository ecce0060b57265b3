package diskqueue

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	upstream "github.com/nsqio/go-diskqueue"
)

const batchSize, bodySize = 200, 200

func BenchmarkPut200x200(b *testing.B) {
	body := make([]byte, bodySize)
	batch := make([][]byte, batchSize)
	for i := range batch {
		batch[i] = body
	}
	b.Run("nsqraft", func(b *testing.B) {
		q := mustOpen(b, b.TempDir(), Options{})
		b.SetBytes(batchSize * bodySize)
		b.ReportAllocs()
		for b.Loop() {
			if err := q.Put(batch...); err != nil {
				b.Fatal(err)
			}
		}
		b.StopTimer()
		q.Delete()
	})
	b.Run("upstream", func(b *testing.B) {
		q := openBenchUpstream(b)
		b.SetBytes(batchSize * bodySize)
		b.ReportAllocs()
		for b.Loop() {
			for _, m := range batch {
				if err := q.Put(m); err != nil {
					b.Fatal(err)
				}
			}
		}
		b.StopTimer()
		q.Delete()
	})
}

func openBenchUpstream(b *testing.B) upstream.Interface {
	return upstream.New("t", b.TempDir(), 100<<20, 1, 1<<20, 2500, 2*time.Second, func(upstream.LogLevel, string, ...any) {})
}

// BenchmarkNext200x200 reads messages 200 at a time. Writing them is not timed.
func BenchmarkNext200x200(b *testing.B) {
	body := make([]byte, bodySize)
	batch := make([][]byte, batchSize)
	for i := range batch {
		batch[i] = body
	}
	b.Run("nsqraft", func(b *testing.B) {
		q := mustOpen(b, b.TempDir(), Options{})
		for range b.N {
			q.Put(batch...)
		}
		b.SetBytes(batchSize * bodySize)
		b.ReportAllocs()
		b.ResetTimer()
		for n := 0; n < b.N*batchSize; {
			m, err := nextReleased(q, batchSize, 1<<20)
			if err != nil {
				b.Fatal(err)
			}
			n += len(m)
		}
		b.StopTimer()
		q.Delete()
	})
	b.Run("upstream", func(b *testing.B) {
		q := openBenchUpstream(b)
		for range b.N * batchSize {
			q.Put(body)
		}
		b.SetBytes(batchSize * bodySize)
		b.ReportAllocs()
		b.ResetTimer()
		for range b.N * batchSize {
			<-q.ReadChan()
		}
		b.StopTimer()
		q.Delete()
	})
}

// cpuTime returns the user and system time that this process has used.
func cpuTime(b *testing.B) time.Duration {
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// BenchmarkChecksums compares writing and reading with and without checksums. It does not sync. It
// also reports the CPU time, which depends less on other programs.
func BenchmarkChecksums(b *testing.B) {
	for _, size := range []struct{ messages, body int }{{1, bodySize}, {batchSize, bodySize}, {1, 50_000}} {
		batch := slices.Repeat([][]byte{[]byte(nsqMessage(1, 0, 1, strings.Repeat("X", size.body)))}, size.messages)
		for _, op := range []string{"Put", "Next"} {
			for _, checksums := range []bool{false, true} {
				b.Run(fmt.Sprintf("%s%dx%d/checksums=%v", op, size.messages, size.body, checksums), func(b *testing.B) {
					q := mustOpen(b, b.TempDir(), Options{Checksums: checksums, MinMessage: headerSize, SyncEvery: -1, SyncTimeout: time.Hour})
					b.SetBytes(int64(size.messages * size.body))
					b.ReportAllocs()
					b.ResetTimer()
					began := cpuTime(b)
					for range b.N {
						if err := q.Put(batch...); err != nil {
							b.Fatal(err)
						}
					}
					if op == "Next" {
						b.ResetTimer()
						began = cpuTime(b)
						for q.Depth() > 0 {
							if _, err := nextReleased(q, size.messages, 1<<20); err != nil {
								b.Fatal(err)
							}
						}
					}
					b.StopTimer()
					b.ReportMetric(float64(cpuTime(b)-began)/float64(b.N), "cpu-ns/op")
					q.Delete()
				})
			}
		}
	}
}
