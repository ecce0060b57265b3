package queue

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/stats"
	"nsqraft/nsqd/internal/testkit"
)

func TestExpiryOnAFullDiskFreesSpaceOrWaits(t *testing.T) {
	for name, deadLetters := range map[string]string{"expiry frees it": "", "dead letters wait": "dead"} {
		for _, memory := range []int64{0, 1000} {
			t.Run(name, func(t *testing.T) {
				inLab(t, onTmpfs(t, smallVolumeSize, memory), func(l *lab) {
					queueOf(t, l.Broker, "t", "c")
					queueOf(t, l.Broker, "dead", "")
					time.Sleep(time.Second)
					n := int64(l.fillDisk(0))
					l.setPolicies(policy.Policy{Selector: testkit.On("t", ""), MaxAge: policy.Duration(time.Second), DeadLetterTopic: deadLetters})
					time.Sleep(3 * probeInterval)
					if s := l.status("t", "c"); deadLetters != "" {
						if s.Blocked == "" || s.Depth+int64(s.ExpiredMoved) != n {
							t.Errorf("with %d messages on a full disk, the status is %+v; want a blocked move and no loss", n, s)
						}
						if err := syscall.Mount("", l.opts.DataPath, "", syscall.MS_REMOUNT, "size=64m"); err != nil {
							t.Fatal(err)
						}
						time.Sleep(3 * probeInterval)
						if moved := l.Stats(stats.Filter{Topic: "dead"}).Topics[0].Depth; moved != n {
							t.Errorf("%d of %d messages were moved", moved, n)
						}
					}
					if s, err := l.status("t", "c"), l.Health(); s.Depth != 0 || s.Expired.Total != uint64(n) || err != nil {
						t.Errorf("after %d messages expired, health is %v and the status %+v; want no error and an empty queue", n, err, s)
					}
					if err := os.WriteFile(filepath.Join(l.opts.DataPath, "filler"), make([]byte, smallVolumeSize/2), 0o600); err != nil {
						t.Error(err)
					}
				})
			})
		}
	}
}
