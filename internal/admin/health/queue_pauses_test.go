package health

import (
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
)

func TestFirstEvaluationDatesAPauseByTheNSQDsReport(t *testing.T) {
	for name, tt := range map[string]struct {
		reported, audited time.Duration // ages; 0: none
		want              Severity
	}{
		"old pause":                          {reported: 6 * time.Hour, want: Degraded},
		"recent pause":                       {reported: 10 * time.Minute, want: Note},
		"paused again through nsqd's API":    {reported: 10 * time.Minute, audited: 6 * time.Hour, want: Note},
		"older nsqd, and an audit log entry": {audited: 6 * time.Hour, want: Degraded},
	} {
		for _, channel := range []string{"", "c"} {
			w := newDeployment()
			w.channel("t", "c", []string{"depth=5", "consumers=1"})
			topic, start, age := w.topics["t"], int64(0), tt.audited
			if tt.reported > 0 {
				start, age = w.now.Add(-tt.reported).Unix(), tt.reported
			}
			action, kind := "pause_channel", KindPaused
			if channel == "" {
				action, kind = "pause_topic", KindTopicPaused
				topic.Depth, topic.Paused, topic.PausedTime = 5, true, start
			} else {
				topic.Channels[0].Paused, topic.Channels[0].PausedTime = true, start
			}
			if tt.audited > 0 {
				w.checker.PausedBy([]cluster.Event{{Action: action, Topic: "t", Channel: channel, At: w.now.Add(-tt.audited)}})
			}
			w.evaluate()
			if got := w.last.Problems; len(got) != 1 || got[0].Kind != kind || got[0].Severity != tt.want || !got[0].Since.Equal(w.now.Add(-age)) {
				t.Errorf("%s: got %+v, want %s %s that is %v old", name, got, tt.want, kind, age)
			}
		}
	}
}
