package queue

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/nsqd/internal/testkit"
)

func TestLargePublishesTakeTurnsWhileMemoryIsShort(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	overTCP := func(command string) func(*lab) {
		return func(l *lab) { l.Dial(command).Want("OK") }
	}
	overHTTP := func(path string) func(*lab) {
		return func(l *lab) {
			if got := l.HTTPClient().Call("POST "+path+"?topic=t", strings.NewReader(large)); got != "200 OK" {
				l.T.Errorf("%s returned %s", path, got)
			}
		}
	}
	for name, tt := range map[string]struct {
		publish func(*lab)
		use     int64
		other   time.Duration // how long another publisher takes to send its body
		want    time.Duration
	}{
		"PUB":              {overTCP(testkit.Pub("t", large)), fullUse, time.Second, time.Second},
		"MPUB":             {overTCP(testkit.MPub("t", large, large)), fullUse, time.Second, time.Second},
		"/pub":             {overHTTP("/pub"), fullUse, time.Second, time.Second},
		"/mpub":            {overHTTP("/mpub"), fullUse, time.Second, time.Second},
		"a stalled upload": {overHTTP("/pub"), fullUse, time.Minute, maxBodyWait},
		"alone":            {overHTTP("/pub"), fullUse, 0, 0},
		"enough memory":    {overHTTP("/pub"), plentifulUse, time.Second, 0},
		"a small body":     {overTCP(testkit.Pub("t", "m")), fullUse, time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inLab(t, nil, func(l *lab) {
				l.useMemory(tt.use)
				queueOf(l.T, l.Broker, "t", "c")
				command := testkit.Pub("t", large)
				other := l.Dial(command[:100])
				finishing := time.AfterFunc(tt.other, func() { other.Send(command[100:]) })
				defer finishing.Stop()
				synctest.Wait()

				began := time.Now()
				tt.publish(l)
				if took := time.Since(began); took < tt.want || took > tt.want+100*time.Millisecond {
					l.T.Errorf("the publish took %v, want %v", took, tt.want)
				}
			})
		})
	}
}
