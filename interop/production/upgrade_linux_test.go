package production

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"nsqraft/internal/version"
	"nsqraft/interop/internal/harness"
	"nsqraft/interop/internal/releases"
)

// A release is a version of the programs.
type release struct{ version, dir string }

func currentRelease() release { return release{version.Version, harness.NSQRaftBin("")} }

func previousRelease(t *testing.T) release {
	return release{releases.Previous().Reported(), buildCommit(t, releases.Previous().Commit)}
}

// buildCommit builds the programs that the recipe needs, unless an earlier call has built them.
func buildCommit(t *testing.T, commit string) (dir string) {
	for _, program := range []string{"nsqd", "nsqlookupd", "nsqadmin", "nsqctl"} {
		dir = filepath.Dir(harness.ReleasedBin(t, commit, program))
	}
	return dir
}

// At the end, a host is destroyed, so that its messages come from a copy that both releases have written.
func TestRollingUpgradeAndRollbackLoseNoMessage(t *testing.T) {
	requireDebianServices(t)
	previous := previousRelease(t)
	isolated(t, func(s *site) {
		u := s.startRelease(previous)
		stopClient, stopProducer := u.start("billing"), u.startSharedProducer()
		finishWorkers := u.startWorkers()
		u.awaitLoad()

		for _, r := range []release{currentRelease(), previous} {
			s.install(r)
			s.follow("operations/upgrades.md", "Upgrade")
			u.awaitRunning(r)
			u.awaitLoad()
		}

		stopProducer()
		finishWorkers()
		stopClient()
		u.destroyNSQD("nsq1")
		u.verify()
	})
}

func TestDataOfThePreviousReleaseOpensAfterSIGTERM(t *testing.T) { upgradeAfter(t, "systemctl stop") }

func TestDataOfThePreviousReleaseOpensAfterSIGKILL(t *testing.T) {
	upgradeAfter(t, "systemctl kill --signal=KILL")
}

// upgradeAfter ends all daemons of the previous release under load, and starts the current ones on their data.
// It then returns to the previous release in the same way, but with the graceful stop of nsqd that the manual requires.
func upgradeAfter(t *testing.T, end string) {
	requireDebianServices(t)
	previous := previousRelease(t)
	isolated(t, func(s *site) {
		const registry = "curl -sf --cacert tls/ca.pem https://nsq1.example.com:4161/{channels?topic=declared,policies}"
		u, admin := s.startRelease(previous), s.machines["admin"]
		admin.run("nsqctl channel create declared unused")
		stopConsumer, stopProducer := u.consume("billing"), u.startSharedProducer()
		finishWorkers := u.startWorkers()
		u.awaitLoad()
		before := admin.run(registry)

		for _, r := range []release{currentRelease(), previous} {
			s.onClusterHosts(end + " nsqd nsqlookupd")
			if r.version == previous.version && end != "systemctl stop" { // only the current release can recover its message log
				s.onClusterHosts("systemctl start nsqlookupd nsqd")
				u.awaitRunning(currentRelease())
				s.onClusterHosts("systemctl stop nsqd && " + end + " nsqlookupd")
			}
			s.install(r)
			s.onClusterHosts("systemctl start nsqlookupd nsqd")
			u.awaitRunning(r)
			if after := admin.run(registry); after != before {
				s.t.Errorf("the registry had\n%s\nand has\n%s", before, after)
			}
			u.awaitLoad()
		}

		stopConsumer()
		stopClient := u.start("billing")
		u.awaitLoad()
		stopProducer()
		finishWorkers()
		stopClient()
		u.destroyNSQD("nsq1")
		u.verify()
	})
}

// An upgrade is a production cluster with its application. The channel archive has no consumer until
// the end, so every nsqd has a backlog.
type upgrade struct {
	*client
	proxied atomic.Int64 // acknowledged publishes of the shared producer
}

// startRelease follows the recipe with the programs and the production files of the previous release.
// The first two nsqds share a zone and start first, so that their replicas must move.
func (s *site) startRelease(previous release) *upgrade {
	s.install(previous)
	s.shell(`git -C .. archive ` + releases.Previous().Commit + ` deploy | tar -x -C "$SITE"
		cd "$SITE/deploy" && install -t "$SITE/share/nsqraft/production" ` + recipeFiles)
	admin := s.machines["admin"]
	admin.run("touch " + packageFile)
	s.followAll(recipePage, recipeSteps[:4]...)

	s.onClusterHosts("systemctl stop nsqd")
	for name, zone := range map[string]string{"nsq1": "a", "nsq2": "a", "nsq3": "b"} {
		s.machines[name].appendTo("/etc/default/nsqd", "NSQD_TOPOLOGY_ZONE="+zone+"\n")
		s.machines[name].run("source /etc/nsq/nsqctl.env")
	}
	s.machines["nsq1"].run("systemctl start nsqd")
	s.machines["nsq2"].run("systemctl start nsqd")
	admin.await("nsqctl nsqd replication", `(?ms)^nsq1\S+ +nsq2\S+ [^\n]*in sync.*^nsq2\S+ +nsq1\S+ [^\n]*in sync`)
	s.machines["nsq3"].run("systemctl start nsqd")

	l := &ledger{received: map[string]map[string]int{"billing": {}, "archive": {}}}
	u := &upgrade{client: &client{site: s, ledger: l, tls: s.clientTLS("tls/ca.pem", "tls/app")}}
	u.awaitRunning(previous)
	admin.run("nsqctl channel create orders billing && nsqctl channel create orders archive")

	s.publishBacklogs(topic, 1)
	for range 3 * backlogSize {
		l.acknowledged = append(l.acknowledged, fmt.Sprint(l.serial.Add(1)))
	}
	return u
}

// install replaces the programs on all machines. As with a package, the running daemons are unaffected.
func (s *site) install(r release) {
	// The machines cannot see a checkout below /root.
	dir := filepath.Join(s.dir, filepath.Base(r.dir))
	s.shell(fmt.Sprintf("test -d %[1]s || install -D -t %[1]s %s/nsq{d,lookupd,admin,ctl}", shellWords([]string{dir}), shellWords([]string{r.dir})))
	for _, m := range s.machines {
		m.run(shellWords([]string{"mount", "--bind", dir, "/usr/local/bin"}))
	}
}

// awaitRunning waits until all six daemons run r, and all messages are replicated. The replicas
// must also have moved out of their primaries' zone.
func (u *upgrade) awaitRunning(r release) {
	admin := u.machines["admin"]
	admin.run(awaitCluster)
	admin.await("curl -sf --cacert tls/ca.pem --cert tls/operator.pem --key tls/operator.key "+
		"https://nsq{1,2,3}.example.com:{4161,4152}/info | grep -oF "+r.version+" | wc -l", "^6\n")
	admin.await("nsqctl nsqd replication", `(?ms)^nsq1\S+ +nsq3\S+ [^\n]*in sync.*^nsq2\S+ +nsq3\S+ [^\n]*in sync`)
}

// startSharedProducer publishes from several goroutines with one producer, through HAProxy. Publishes fail
// when its nsqd stops, so only the acknowledged ones are recorded.
func (u *upgrade) startSharedProducer() (stop func()) {
	producer := u.proxiedProducer(u.tls)
	publish := func() {
		body := fmt.Sprint(u.ledger.serial.Add(1))
		if producer.Publish(topic, []byte(body)) == nil {
			u.ledger.update(func() { u.ledger.acknowledged = append(u.ledger.acknowledged, body) })
			u.proxied.Add(1)
		}
	}

	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() { every(ctx, publishInterval, publish) })
	}
	stop = sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		producer.Stop()
	})
	u.t.Cleanup(stop)
	return stop
}

// startWorkers keeps two careful workers busy. finish waits for the result of each acknowledged job, and stops them.
func (u *upgrade) startWorkers() (finish func()) {
	producer := u.proxiedProducer(u.tls)
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	stopJobs := sync.OnceFunc(func() {
		cancel()
		wg.Wait()
		producer.Stop()
	})
	u.t.Cleanup(stopJobs)

	var workers []*worker
	for _, l := range []library{goNSQ, pynsq} {
		w := u.startWorker("upgrade", workerKind{library: l, proxied: true, careful: true})
		workers = append(workers, w)
		wg.Go(func() {
			every(ctx, shortestJob, func() {
				w.submit(producer, 2) // a job that is not acknowledged needs no result
			})
		})
	}

	return func() {
		stopJobs()
		for _, w := range workers {
			w.awaitAllResults()
			w.stop()
			u.t.Logf("jobs of %v: %+v", w.kind, w.tally())
		}
	}
}

func (u *upgrade) awaitLoad() {
	want := u.proxied.Load() + 2000
	harness.Eventually(u.t, limit, "publishes through HAProxy", func() error {
		if got := u.proxied.Load(); got < want {
			return fmt.Errorf("%d are acknowledged, want %d", got, want)
		}
		return nil
	})
}

func (u *upgrade) destroyNSQD(host string) {
	u.machines["admin"].run(awaitCluster)
	u.machines[host].run("systemctl kill --signal=KILL nsqd && rm -r /var/lib/nsqd")
}
