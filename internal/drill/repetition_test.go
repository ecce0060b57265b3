package drill

import (
	"testing"
	"testing/synctest"
)

func TestNextDrillWaitsForReconnectionsOnlyAfterARollback(t *testing.T) {
	for first, waits := range map[string]bool{"rebuilt": true, "lost-majority": true, "kill-all": false} {
		synctest.Test(t, func(t *testing.T) {
			run := newFakeCluster().must(t, Options{Drills: []string{first, "leader-kill"}})
			if pause := run.Faults[1].Begin - run.Faults[0].Healed; pause >= reconnectDuration != waits {
				t.Errorf("the drill after %s started %s after the cluster was healthy; nsqds reconnect in %s", first, pause, reconnectDuration)
			}
		})
	}
}

func TestHeaderRecordsRepetitionsAndMachineLoad(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		run := newFakeCluster().must(t, Options{Drills: []string{"rolling-restart"}, Times: 2, Runnable: func() int { return 9 }})
		if h := run.Header; h.Ran["rolling-restart"] != 2 || h.Runnable != 9 {
			t.Errorf("the header has the repetitions %v and %v runnable threads, want 2 and 9", h.Ran, h.Runnable)
		}
	})
}
