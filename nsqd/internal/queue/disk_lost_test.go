package queue

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/server/logline"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/testkit"
)

// While the data directory is missing, nsqd reports that and acknowledges only messages that fit in memory. When
// the directory returns, nsqd is healthy again and has every acknowledged message.
func TestMissingDataDirectoryIsReportedAndLosesNothing(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change func(*options.Options)
		answer string // to a publish while the directory is missing
	}{
		"in memory":          {unsynced, "200 OK"},
		"--sync-every=1":     {func(o *options.Options) { o.SyncEvery = 1 }, "503 " + testkit.ErrorBody("WRITE_FAILED")},
		"--mem-queue-size=0": {unsyncedWith(0), "503 " + testkit.ErrorBody("WRITE_FAILED")},
		"memory is full":     {unsyncedWith(1), "503 " + testkit.ErrorBody("WRITE_FAILED")},
	} {
		simulateSubtest(t, name, func(t *testing.T) {
			o := testkit.Options(t)
			o.DataPath = filepath.Join(o.DataPath, "data")
			if err := os.Mkdir(o.DataPath, 0o700); err != nil {
				t.Fatal(err)
			}
			tt.change(o)
			lines := new(testkit.LogBuffer)
			log, err := logline.New(logline.Options{Output: lines})
			if err != nil {
				t.Fatal(err)
			}
			s := newMachine(t).newNSQD(o, log)
			if err := s.Open(); err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			c := s.httpClient()
			acknowledged := int64(0)
			publish := func(want string) {
				t.Helper()
				got := c.Call("POST /pub?topic=t", strings.NewReader("m"))
				if got != want {
					t.Errorf("publish: got %s, want %s", got, want)
				}
				if got == "200 OK" {
					acknowledged++
				}
			}
			publish("200 OK")
			publish("200 OK") // leaves a file open, unless the message stays in memory

			away := o.DataPath + ".away"
			if err := os.Rename(o.DataPath, away); err != nil {
				t.Fatal(err)
			}
			const problem = "was deleted or replaced while it was in use"
			testkit.Eventually(t, "/ping reports the missing directory", func() bool {
				got := c.Call("GET /ping", nil)
				return strings.HasPrefix(got, "500 NOK - ") && strings.Contains(got, problem)
			})
			// nsqd records a failure before it logs it, because it holds no lock during I/O.
			testkit.Eventually(t, "the missing directory is logged", func() bool { return strings.Contains(lines.String(), problem) })
			if got := c.Call("GET /readyz", nil); !strings.HasPrefix(got, "503 NOK - ") || !strings.Contains(got, problem) {
				t.Errorf("/readyz returned %s, want 503 with %q", got, problem)
			}
			if got := c.Stats("").Health; !strings.Contains(got, problem) {
				t.Errorf("health is %s, want it to contain %q", got, problem)
			}
			publish(tt.answer)
			publish(tt.answer)
			if got := strings.Count(lines.String(), problem); got != 1 {
				t.Errorf("the problem was logged %d times, want once:\n%s", got, lines)
			}

			if err := os.Rename(away, o.DataPath); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "the server is healthy again", func() bool { return c.Call("GET /ping", nil) == "200 OK" })
			publish("200 OK")
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}
			if depth := openServer(t, o).FindTopic("t").stats(stats.Filter{}).Depth; depth != acknowledged {
				t.Errorf("after a restart there are %d messages, want the %d that were acknowledged", depth, acknowledged)
			}
		})
	}
}
