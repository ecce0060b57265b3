package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// startLoader runs nsqraft's to_nsq or nsqctl pub, which publishes lines to the topic "t" of d.
func startLoader(t *testing.T, program string, d *harness.NSQD, lines []string, flags ...string) *harness.Tool {
	d.CreateTopic("t")
	d.CreateChannel("t", "sink")
	args := []string{"--topic=t", "--nsqd-tcp-address=" + d.TCP}
	if program == "nsqctl" {
		args = []string{"pub", "t", "--nsqd-http-address=" + d.HTTP}
	}
	return harness.StartTool(t, "ours", program, strings.NewReader(strings.Join(lines, "\n")), append(args, flags...)...)
}

// paddedLines returns n distinct lines of the given length.
func paddedLines(n, length int) []string {
	lines := make([]string, n)
	for i := range lines {
		lines[i] = fmt.Sprintf("%0*d", length, i)
	}
	return lines
}

// The loaders publish the lines that single publishes would, whatever the size limits of nsqd are.
func TestLoadersRespectSizeLimits(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for _, tt := range []struct {
		name, flag string
		lines      []string
		published  int
	}{
		{"small body", "--max-body-size=1000", paddedLines(300, 100), 300},
		{"body smaller than a line", "--max-body-size=1000", paddedLines(30, 2000), 30},
		{"body reached by growth", "--max-body-size=300000", paddedLines(400, 10000), 400},
		{"oversized line", "--max-msg-size=100", slices.Insert(paddedLines(300, 100), 200, strings.Repeat("x", 101)), 200},
	} {
		for _, which := range []string{"stock", "ours"} {
			for _, program := range []string{"to_nsq", "nsqctl"} {
				t.Run(tt.name+"/"+which+"/"+program, func(t *testing.T) {
					d := harness.StartNSQDWith(t, which, []string{tt.flag, "--sync-every=1"}) // nsqraft then advises batches
					u := startLoader(t, program, d, tt.lines)
					if tt.published == len(tt.lines) {
						u.WantExit(0)
					} else {
						u.WantExit(1)
						report := fmt.Sprintf("s 1 to %d were acknowledged; no later ", tt.published)
						harness.Eventually(t, harness.ToolTimeout, "the report", u.Logs(report, 0))
					}

					if got := d.Take("t", "sink", tt.published); !slices.Equal(got, tt.lines[:tt.published]) {
						t.Errorf("the %d messages are not the first lines of the input", len(got))
					}
				})
			}
		}
	}
}

// Upstream's /mpub ignores the parameter defer.
func TestPubDefersEveryLine(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	for _, which := range []string{"stock", "ours"} {
		t.Run(which, func(t *testing.T) {
			d := harness.StartNSQDOf(t, which)
			startLoader(t, "nsqctl", d, paddedLines(50, 10), "--defer=30m").WantExit(0)
			deferred := func(c harness.ChannelState) bool { return c.Deferred == 50 && c.Depth == 0 }
			harness.Eventually(t, harness.ToolTimeout, "the lines are deferred", d.Channel("t", "sink", "deferred", deferred))
		})
	}
}
