package ops

import (
	"net/http"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

func wantProbes(t testing.TB, d *harness.NSQD, readiness int) {
	t.Helper()
	for path, want := range map[string]int{"/ping": http.StatusOK, "/livez": http.StatusOK, "/readyz?publish=true": readiness} {
		if r, err := harness.Request("GET", d.HTTP, path, ""); err != nil || r.Status != want {
			t.Errorf("%s returns %d %s, %v; want %d", path, r.Status, r.Body, err, want)
		}
	}
}

func adviceOnHungDisk(o *harness.Operator) {
	o.T.Parallel()
	l, disk := harness.StartSubject(o.T, "ours", harness.Reachable), newSlowDisk(o.T)
	o.Lookupds = []string{l.HTTP}
	d := harness.StartNSQDWith(o.T, "ours", []string{"--sync-every=1", "--data-path=" + disk.Dir}, l.TCP)
	d.CreateQueues("t/c")

	var blocked sync.WaitGroup
	thaw := disk.Freeze()
	blocked.Go(func() { harness.Request("POST", d.HTTP, "/pub?topic=t", "x") })
	o.AwaitProblem("The nsqd is not ready for publishes.",
		"Check the volume of its --data-path and the kernel log. nsqd continues when the disk responds; a restart does not help.")
	wantProbes(o.T, d, http.StatusServiceUnavailable)

	thaw()
	blocked.Wait()
	harness.MustSend(o.T, "POST", d.HTTP, "/topic/delete?topic=t", "")
	o.AwaitHealthy()
	wantProbes(o.T, d, http.StatusOK)
}

// An nsqd with a memory queue stays ready until that overflows.
func alertsOnHungDisk(d *alertTest) {
	disk := newSlowDisk(d.t)
	q := harness.StartNSQDWith(d.t, "ours", []string{harness.Unsynced, "--mem-queue-size=1", "--data-path=" + disk.Dir})
	q.CreateTopic("t")
	harness.MustSend(d.t, "POST", q.HTTP, "/topic/pause?topic=t", "") // its backlog raises no alert
	d.addTargets("nsqd", q.HTTP)

	var blocked sync.WaitGroup
	thaw := disk.Freeze()
	blocked.Go(func() { harness.Request("POST", q.HTTP, "/topic/create?topic=new", "") })
	d.awaitSeries("nsqd_disk_hung_seconds > 0 and nsqd_fsync_duration_seconds_count > 0")
	q.Publish("t", "in memory")
	wantProbes(d.t, q, http.StatusOK)
	if fire := d.awaitAlerts(2*time.Minute, "NSQDDiskHung"); fire[0].severity != "degraded" {
		d.t.Errorf("while publishes succeed, %q fires; want the severity degraded", fire)
	}

	blocked.Go(func() { harness.Request("POST", q.HTTP, "/pub?topic=t", "on disk") })
	d.awaitSeries("nsqd_healthy == 0")
	wantProbes(d.t, q, http.StatusServiceUnavailable)
	if fire := d.awaitAlerts(2*time.Minute, "NSQDDiskHung"); fire[0].severity != "down" {
		d.t.Errorf("while a publish is blocked, %q fires; want the severity down", fire)
	}

	thaw()
	blocked.Wait()
	harness.MustSend(d.t, "POST", q.HTTP, "/topic/delete?topic=t", "")
	d.awaitNoAlerts()
}
