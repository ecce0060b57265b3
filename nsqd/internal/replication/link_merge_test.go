package replication

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

func TestMergeLogsHowManyOfItsOwnMessagesItDiscards(t *testing.T) {
	for name, c := range map[string]struct {
		failover bool
		want     string
	}{
		"the replica has finished no message":         {false, ""},
		"the replica has finished newer messages too": {true, "30"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScenario(t, 3)
			s.put(s.a, "backlog:c", 30, 0)
			s.advance(2 * saveInterval)
			disk, storage := cloneDisk(s.a.disk, s.rng), s.a.storage.clone()
			s.put(s.a, "backlog:c", 7, 0)
			s.awaitAcknowledgements()
			s.kill(s.a.process, false)
			if c.failover {
				s.until("the failover is over", func() bool { return s.record(s.a.id).Failover.Replicated })
			}

			var log strings.Builder
			s.a.disk, s.a.storage = disk, storage
			s.boot(s.a)
			s.a.process.primary.o.Log = hclog.New(&hclog.LoggerOptions{Output: &log})
			s.advance(time.Minute)

			var counts []string
			for _, match := range regexp.MustCompile(`discarding messages .* messages=(\d+)`).FindAllStringSubmatch(log.String(), -1) {
				counts = append(counts, match[1])
			}
			if got := strings.Join(counts, " "); got != c.want {
				t.Errorf("logged %q discarded messages, want %q:\n%s", got, c.want, &log)
			}
		})
	}
}
