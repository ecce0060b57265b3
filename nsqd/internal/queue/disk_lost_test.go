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

// While the data path is gone nsqd says so, and acknowledges only what it can keep in
// memory. When it is put back all is well, and nothing that was acknowledged is missing.
func TestDataPathLost(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*options.Options)
		answer string // to a publisher meanwhile
	}{
		"in memory":          {func(*options.Options) {}, "200 OK"},
		"--sync-every=1":     {func(o *options.Options) { o.SyncEvery = 1 }, "503 " + testkit.ErrorBody("WRITE_FAILED")},
		"--mem-queue-size=0": {func(o *options.Options) { o.MemQueueSize = 0 }, "503 " + testkit.ErrorBody("WRITE_FAILED")},
		"memory is full":     {func(o *options.Options) { o.MemQueueSize = 1 }, "503 " + testkit.ErrorBody("WRITE_FAILED")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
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
			s := newServer(o, log)
			if err := s.Open(); err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			c := testkit.NewHTTPClient(t, s.Server)
			acknowledged := int64(0)
			publish := func(want string) {
				t.Helper()
				got := c.Ask("POST /pub?topic=t", strings.NewReader("m"))
				if got != want {
					t.Errorf("publish: got %s, want %s", got, want)
				}
				if got == "200 OK" {
					acknowledged++
				}
			}
			publish("200 OK")
			publish("200 OK") // which leaves a file open, but in memory

			away := o.DataPath + ".away"
			if err := os.Rename(o.DataPath, away); err != nil {
				t.Fatal(err)
			}
			const said = "was deleted or replaced while it was in use"
			testkit.Eventually(t, "ping says so", func() bool {
				got := c.Ask("GET /ping", nil)
				return strings.HasPrefix(got, "500 NOK - ") && strings.Contains(got, said)
			})
			if got := c.Ask("GET /readyz", nil); !strings.HasPrefix(got, "503 NOK - ") || !strings.Contains(got, said) {
				t.Errorf("readyz: got %s", got)
			}
			if got := c.Stats("").Health; !strings.Contains(got, said) {
				t.Errorf("health: got %s", got)
			}
			publish(tt.answer)
			publish(tt.answer)
			if got := strings.Count(lines.String(), said); got != 1 {
				t.Errorf("the log says it %d times, want once:\n%s", got, lines)
			}

			if err := os.Rename(away, o.DataPath); err != nil {
				t.Fatal(err)
			}
			testkit.Eventually(t, "all is well again", func() bool { return c.Ask("GET /ping", nil) == "200 OK" })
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
