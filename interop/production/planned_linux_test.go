package production

import (
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/api/stats"
	"nsqraft/interop/internal/harness"
)

// workersCommitVariable names a commit whose programs TestWorkersDuringPlannedWork runs, for a comparison.
const workersCommitVariable = "NSQRAFT_WORKERS_COMMIT"

// healthCheck makes HAProxy remove an nsqd within 1.25 s after it stops being ready.
const healthCheck = "check inter 1s fastinter 250ms downinter 250ms fall 2 "

// A plannedWork is a graceful way to end the nsqd on nsq1.
type plannedWork struct {
	name    string
	jobs    int    // for each worker, enough to keep it busy
	command string // precedes SIGTERM
	drains  bool
}

var plannedWorks = []plannedWork{
	{"restart", 300, "true", false},
	{"eviction", 600, preStopHook, false},
	{"drain", 300, "nsqctl nsqd drain --yes --wait nsq1.example.com:4151", true},
	{"hand-over", 300, "nsqctl nsqd drain --yes --wait --hand-over nsq1.example.com:4151", true},
}

// preStopHook runs the chart's hook with the host name and the service account of a pod; see serveStatefulSet.
const preStopHook = `KUBERNETES_SERVICE_HOST=kubernetes.example.com KUBERNETES_SERVICE_PORT=6443 unshare --uts --mount bash -ec '
	echo nsqd-0 >/proc/sys/kernel/hostname
	mount -t tmpfs account /var/run
	install -D -t /var/run/secrets/kubernetes.io/serviceaccount "$SITE"/account/*
	nsqctl nsqd drain --if-scaled-in 127.0.0.1:4151 --hand-over'`

// serveStatefulSet stands in for the Kubernetes API, with a StatefulSet that still includes nsq1.
func (s *site) serveStatefulSet() {
	listener, err := net.Listen("tcp", "10.0.0.254:6443")
	must(s.t, err)
	handle := func(w http.ResponseWriter, _ *http.Request) {
		io.WriteString(w, `{"spec":{"replicas":3,"template":{"spec":{"terminationGracePeriodSeconds":90}}}}`)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(handle), ReadHeaderTimeout: limit}}
	server.StartTLS()
	s.t.Cleanup(server.Close)

	s.machines["nsq1"].appendTo("/etc/hosts", "10.0.0.254 kubernetes.example.com\n")
	s.write("account/ca.crt", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	s.write("account/namespace", "test")
	s.write("account/token", "test")
}

// TestWorkersDuringPlannedWork ends the nsqd from which each kind of worker consumes, and to which it publishes.
func TestWorkersDuringPlannedWork(t *testing.T) {
	requireDebianServices(t)
	programs := currentRelease()
	if commit := os.Getenv(workersCommitVariable); commit != "" {
		programs = release{dir: buildCommit(t, commit)}
	}

	isolated(t, func(s *site) {
		s.install(programs)
		s.serveStatefulSet()
		s.startNameServer().zone.Store(clusterZone("10.0.0.1"))
		s.machines["admin"].run("touch " + packageFile)
		s.followAll(recipePage, recipeSteps[:4]...)
		s.machines["nsq1"].run("source /etc/nsq/nsqctl.env")
		s.machines["app1"].run("sed -i 's/balance random/balance first/' /etc/haproxy/haproxy.cfg && systemctl restart haproxy")
		s.machines["app1"].run(shellWords([]string{"grep", "-F", healthCheck, "/etc/haproxy/haproxy.cfg"}))

		c := &client{site: s, tls: s.clientTLS("tls/ca.pem", "tls/app")}
		for _, work := range plannedWorks {
			work.run(c)
		}
	})
}

func (p plannedWork) run(c *client) {
	workers, nsq1 := p.startWorkers(c), c.machines["nsq1"]

	// Only healthCheck determines the loss of a careless worker behind HAProxy, provided that nsq1 is never
	// ready while it refuses publishes, and that the other nsqds refuse none.
	readiness, producer := make(chan error, 1), c.producer("nsq1.example.com:4150", c.tls)
	defer producer.Stop()
	go func() { readiness <- checkUnreadyAtFirstFailure(producer, p.name+".probe") }()
	nsq1.run(p.command + " && systemctl stop nsqd")
	if err := <-readiness; err != nil {
		c.t.Errorf("%s: %v", p.name, err)
	}
	for n := 2; n <= 3; n++ {
		for reason, refused := range c.nsqdStats(n, "").Refusals.Publishes {
			c.t.Errorf("%s: nsq%d has refused %d publishes: %s", p.name, n, refused.Count, reason)
		}
	}

	for _, w := range workers {
		if !p.drains && w.tally().pending == 0 {
			c.t.Errorf("%s: %v was idle at the stop", p.name, w.kind)
		}
		if p.drains && w.kind.proxied && len(c.topicStats(2, w.resultTopic))+len(c.topicStats(3, w.resultTopic)) == 0 {
			c.t.Errorf("%s: %v has not left the draining nsqd", p.name, w.kind)
		}
	}

	nsq1.run("systemctl start nsqd && " + awaitCluster)
	for _, w := range workers {
		w.await("all publishes", func(t tally) bool { return t.pending == 0 })
		c.awaitEmpty(w.jobTopic)
		c.awaitEmpty(w.resultTopic)
		w.stop()

		t := w.tally()
		c.t.Logf("%-9s %-23v %3d lost, %3d failed publishes, %2d repeated", p.name, w.kind, t.missing, t.failed, t.repeated)
		if err := p.check(w.kind, t); err != nil {
			c.t.Errorf("%s: %v: %v", p.name, w.kind, err)
		}
	}
}

// checkUnreadyAtFirstFailure publishes to nsq1 until a publish fails. It returns an error if nsq1 is still ready then.
func checkUnreadyAtFirstFailure(producer *nsq.Producer, topic string) error {
	for producer.Publish(topic, []byte("probe")) == nil {
		time.Sleep(10 * time.Millisecond)
	}

	probe := http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: limit}
	if response, err := probe.Get("http://nsq1.example.com:4151/readyz?publish=true"); err == nil { // a closed port is not ready
		defer response.Body.Close()
		if response.StatusCode != http.StatusServiceUnavailable {
			return fmt.Errorf("after a failed publish, /readyz of nsq1 returned %s", response.Status)
		}
	}
	return nil
}

// check returns an error if a final tally contradicts "Consumers that publish" in the manual. That section lets a
// careless worker lose the results that a drain has refused. A loss without an error leaves a job pending.
func (p plannedWork) check(kind workerKind, t tally) error {
	switch {
	case kind.careful && t.missing > 0:
		return errors.New("results are lost despite the requeues")
	case !p.drains && t.missing+t.failed+t.repeated > 0:
		return errors.New("a stop must not lose, delay or repeat a result")
	case p.drains && t.failed == 0:
		return errors.New("the drain refused no publish")
	}
	return nil
}

// startWorkers returns when one worker of each kind is busy with a backlog on nsq1.
func (p plannedWork) startWorkers(c *client) (workers []*worker) {
	c.awaitProxyToNSQ1(p.name + ".probe")
	for _, l := range []library{goNSQ, pynsq} {
		for _, proxied := range []bool{false, true} {
			for _, careful := range []bool{true, false} {
				workers = append(workers, c.startWorker(p.name, workerKind{l, proxied, careful}))
			}
		}
	}

	producer := c.producer("nsq1.example.com:4150", c.tls)
	defer producer.Stop()
	for _, jobs := range []int{1, p.jobs} { // the first job opens all connections
		for _, w := range workers {
			must(c.t, w.submit(producer, jobs))
		}
		for _, w := range workers {
			w.await("the first results", func(t tally) bool { return t.done >= min(jobs, 2*workerHandlers) })
		}
	}
	return workers
}

// awaitProxyToNSQ1 publishes to a new topic until HAProxy selects nsq1.
func (c *client) awaitProxyToNSQ1(topic string) {
	harness.Eventually(c.t, limit, "HAProxy to select nsq1", func() error {
		producer := c.proxiedProducer(c.tls)
		defer producer.Stop()
		if err := producer.Publish(topic, []byte("probe")); err != nil {
			return err
		}
		if len(c.topicStats(1, topic)) == 0 {
			return errors.New("it has selected another nsqd")
		}
		return nil
	})
}

// awaitEmpty waits until no nsqd has an unfinished message of the topic.
func (c *client) awaitEmpty(topic string) {
	busy := func(ch stats.Channel) bool { return ch.Depth > 0 || ch.InFlightCount > 0 || ch.DeferredCount > 0 }
	harness.Eventually(c.t, limit, topic+" to be empty", func() error {
		for n := 1; n <= 3; n++ {
			for _, t := range c.topicStats(n, topic) {
				if t.Depth > 0 || slices.ContainsFunc(t.Channels, busy) {
					time.Sleep(200 * time.Millisecond)
					return fmt.Errorf("nsq%d has %+v", n, t)
				}
			}
		}
		return nil
	})
}

// topicStats returns the statistics of the topic on the nsqd with the number n, or none if it lacks the topic.
func (c *client) topicStats(n int, topic string) []stats.Topic { return c.nsqdStats(n, topic).Topics }

// nsqdStats returns the statistics of the nsqd with the number n. An empty topic selects all topics.
func (c *client) nsqdStats(n int, topic string) stats.Stats {
	operator := http.Client{Transport: &http.Transport{TLSClientConfig: c.clientTLS("tls/ca.pem", "tls/operator"), DisableKeepAlives: true}, Timeout: limit}
	response, err := operator.Get(fmt.Sprintf("https://nsq%d.example.com:4152/stats?format=json&topic=%s", n, topic))
	must(c.t, err)
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		c.t.Fatalf("read the statistics of nsq%d: %s", n, response.Status)
	}

	var all stats.Stats
	must(c.t, json.NewDecoder(response.Body).Decode(&all))
	return all
}
