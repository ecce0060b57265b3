package chart

import (
	"encoding/xml"
	"errors"
	"flag"
	"io"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/admin/format"
	"nsqraft/nsqadmin/internal/series"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// now is the time at which the charts end.
var now = time.Date(2026, 3, 14, 15, 9, 26, 0, time.UTC)

// golden compares got with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.MkdirAll("testdata", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(got+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got+"\n" != string(want) {
		t.Errorf("%s: got\n%s\nwant\n%s(go test -update rewrites it)", name, got, want)
	}
}

// steps returns points that are one second apart. NaN is a gap.
func steps(values ...float64) []series.Point {
	points := make([]series.Point, len(values))
	for i, v := range values {
		points[i] = series.Point{At: now.Add(time.Duration(i-len(values)+1) * time.Second), Value: v}
	}
	return points
}

func TestPlotsHaveGapsAndStayInTheirBox(t *testing.T) {
	p := NewPlot("Published", "/s", "pub", steps(0, 5, 10, math.NaN(), 3, 12), now.Add(-5*time.Second), now)
	golden(t, "plot.svg", string(p.SVG))
	if p.Now != "12" || p.Top != "20" || p.Nothing || p.Values != "0,5,10,,3,12" {
		t.Errorf("now %s, top %s, nothing %v, values %s; want 12, 20, false and 0,5,10,,3,12", p.Now, p.Top, p.Nothing, p.Values)
	}
	if want := "Published over the last 5 s: now 12/s, at most 20/s"; p.Describe != want {
		t.Errorf("described as %q, want %q", p.Describe, want)
	}
	for _, points := range [][]series.Point{nil, steps(math.NaN(), math.NaN())} {
		if p := NewPlot("x", "", "pub", points, now.Add(-time.Minute), now); !p.Nothing || p.Now != format.Unknown {
			t.Errorf("plot of %v: nothing %v, now %s; want an empty plot", points, p.Nothing, p.Now)
		}
	}
}

func TestSparklinesKeepPeaks(t *testing.T) {
	golden(t, "spark.svg", string(Sparkline("depth", steps(1, 2, 4, 8, 4, 2, 1))))
	many := make([]float64, 300)
	many[151] = 7 // a peak that must not be lost
	thinned := downsample(steps(many...), sparkPoints)
	if top, _ := maxValue(thinned); len(thinned) != sparkPoints || top != 7 {
		t.Errorf("%d points with the maximum %v, want fewer points and the peak of 7", len(thinned), top)
	}
	if got := Sparkline("depth", steps(1)); got != "" {
		t.Errorf("the sparkline of one point is %s, want none", got)
	}
}

func TestLanes(t *testing.T) {
	from := now.Add(-time.Hour)
	got := Lanes([]series.LeaderPeriod{
		{Node: "n1", Term: 5, From: now.Add(-2 * time.Hour), To: now.Add(-30 * time.Minute)},
		{Node: "", Term: 5, From: now.Add(-30 * time.Minute), To: now.Add(-30*time.Minute + 200*time.Millisecond)},
		{Node: "n2<", Term: 6, From: now.Add(-30*time.Minute + 200*time.Millisecond), To: time.Time{}},
	}, []string{"n3", "n1"}, from, now)
	var b strings.Builder
	for _, l := range got {
		b.WriteString(l.Node + " " + l.Share + "\n" + string(l.SVG) + "\n")
	}
	golden(t, "lanes.svg", b.String())
}

func TestStackedBar(t *testing.T) {
	golden(t, "shares.svg", string(StackedBar([]int64{700, 200, 100}, "zone", "region", "global")))
	if got := StackedBar([]int64{0, 0, 0}, "zone", "region", "global"); got != "" {
		t.Errorf("the bar without values is %s, want none", got)
	}
}

func TestChartsAreXML(t *testing.T) {
	for _, svg := range []string{
		string(NewPlot("a", "", "pub", steps(1, math.NaN(), 2), now.Add(-time.Minute), now).SVG), string(Sparkline("pub", steps(1, 2, 3))),
		string(Lanes([]series.LeaderPeriod{{Node: "<&>", Term: 1, From: now.Add(-time.Minute), To: now}}, nil, now.Add(-time.Hour), now)[0].SVG),
	} {
		d := xml.NewDecoder(strings.NewReader(svg))
		for {
			if _, err := d.Token(); errors.Is(err, io.EOF) {
				break
			} else if err != nil {
				t.Fatalf("%v in %s", err, svg)
			}
		}
	}
}
