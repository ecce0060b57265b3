package diskspace

import "testing"

func TestDiskTrendCountsOnlyPublishedGrowth(t *testing.T) {
	const perMinute = 60_000 // 1,000 bytes per second
	type step struct {
		minutes  int
		growth   int64 // per minute
		imported bool
	}
	for _, c := range []struct {
		name  string
		steps []step
		want  int64
	}{
		{"a backlog from before a restart", []step{{10, 0, false}}, 0},
		{"steady growth", []step{{90, perMinute, false}}, 1000},
		{"a burst is averaged", []step{{3, perMinute, false}}, 100},
		{"growth that has ended", []step{{60, perMinute, false}, {30, 0, false}}, 0},
		{"a consumed backlog", []step{{60, perMinute, false}, {1, -60 * perMinute, false}}, 0},
		{"a running hand-over", []step{{40, 0, false}, {5, perMinute, true}}, 0},
		{"a completed hand-over", []step{{40, 0, false}, {5, perMinute, true}, {1, 0, false}}, 0},
		{"growth after a hand-over", []step{{5, 100 * perMinute, true}, {15, perMinute, false}}, 500},
	} {
		size := int64(1 << 30)
		d := &Trend{size: func() int64 { return size }}
		for _, s := range c.steps {
			end := func() {}
			if s.imported {
				end = d.Exclude()
			}
			for range s.minutes {
				d.sample()
				size += s.growth
			}
			end()
		}
		if got := d.Rate(); got != c.want {
			t.Errorf("%s: the rate is %d bytes per second, want %d", c.name, got, c.want)
		}
	}
}
