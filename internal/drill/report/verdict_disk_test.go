package report

import (
	"strings"
	"testing"
	"time"

	"nsqraft/internal/drill/history"
)

func TestVerdictNamesASlowDisk(t *testing.T) {
	const disk = "The disk of /data takes 19 ms for an fsync, so the bounds include the necessary fsyncs: "
	for _, tt := range []struct {
		fsync time.Duration
		kill  float64 // the write outage of leader-kill
		want  string
	}{
		{0, 0.5, ""},
		{5 * ms, 0.5, ""},
		{19 * ms, 0.5, disk + "359 ms instead of 150 ms for leader-stop."},
		{19 * ms, 1.1, disk + "1.2 s instead of 1 s for leader-kill."},
	} {
		r := &Report{Run: &history.Run{Header: history.Header{Disk: "/data", Fsync: tt.fsync}}}
		j := &JSON{Drills: []Drill{{Name: "leader-kill", WriteGap: Spread{Max: tt.kill}}, {Name: "leader-stop"}, {Name: "rebuilt"}}}
		if got := slowDiskText(r, j); got != tt.want {
			t.Errorf("with an fsync of %s: got %q, want %q", tt.fsync, got, tt.want)
		}
	}

	run := sampleRun()
	run.Header.Disk, run.Header.Fsync = "/data", 19*ms
	r := &Report{Run: run, Claims: claimsOf(run)}
	var printed strings.Builder
	r.Print(&printed)
	files := writeReport(t, r)
	for _, text := range []string{printed.String(), files["report.html"], files["report.json"]} {
		if !strings.Contains(text, disk) {
			t.Errorf("the verdict does not name the disk:\n%.2000s", text)
		}
	}
}
