package production

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/host"
)

const (
	workerChannel  = "worker"
	workerHandlers = 10
	// A handler works for a random time in this range.
	shortestJob, longestJob = 200 * time.Millisecond, 300 * time.Millisecond
	// workerRequeueDelay replaces the libraries' 90 s. It outlasts a drain, so no job uses up its attempts.
	workerRequeueDelay = 10 * time.Second
)

type library string

const (
	goNSQ library = "go-nsq"
	pynsq library = "pynsq"
)

// A workerKind describes an application that consumes jobs, and publishes a result for each one.
type workerKind struct {
	library library
	proxied bool // it publishes through HAProxy, and otherwise to nsq1
	// careful makes it requeue a job whose result it could not publish. Otherwise it always finishes the
	// job, and with pynsq does not even wait for the response.
	careful bool
}

func (k workerKind) String() string {
	route, care := "direct", "careless"
	if k.proxied {
		route = "haproxy"
	}
	if k.careful {
		care = "careful"
	}
	return fmt.Sprintf("%s.%s.%s", k.library, route, care)
}

func (k workerKind) publishAddress() string {
	if k.proxied {
		return proxyTCP
	}
	return "nsq1.example.com:4150"
}

// A worker is a running application with its own topics, and a consumer that records its results.
// A result has the body of its job.
type worker struct {
	*client
	kind                  workerKind
	jobTopic, resultTopic string
	python                *host.Process // nil with go-nsq
	stops                 []func()

	mu      sync.Mutex
	serial  int            // of the last job
	jobs    []string       // the acknowledged ones
	results map[string]int // deliveries by job
	failed  []string       // the jobs of go-nsq's failed publishes
}

// startWorker runs a worker until its stop or the end of the test. The names of its topics begin with prefix.
func (c *client) startWorker(prefix string, kind workerKind) *worker {
	name := prefix + "." + kind.String()
	w := &worker{client: c, kind: kind, jobTopic: name + ".jobs", resultTopic: name + ".results", results: make(map[string]int)}
	c.t.Cleanup(w.stop)

	w.subscribe(w.resultTopic, func(m *nsq.Message) error {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.results[string(m.Body)]++
		return nil
	})
	if kind.library == pynsq {
		w.startPython()
	} else {
		w.startGo()
	}
	return w
}

// stop may be called more than once.
func (w *worker) stop() {
	for _, stop := range slices.Backward(w.stops) {
		stop()
	}
	w.stops = nil
}

func (w *worker) subscribe(topic string, handle nsq.HandlerFunc) {
	config := w.config()
	config.MaxInFlight, config.DefaultRequeueDelay, config.MaxBackoffDuration = workerHandlers, workerRequeueDelay, 0
	consumer, err := nsq.NewConsumer(topic, workerChannel, config)
	must(w.t, err)
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.SetLookupdHttpClient(w.httpClient())
	consumer.AddConcurrentHandlers(handle, workerHandlers)

	must(w.t, consumer.ConnectToNSQLookupds(w.members()))
	w.stops = append(w.stops, func() {
		consumer.Stop()
		<-consumer.StopChan
	})
}

func (w *worker) startGo() {
	producer := w.producer(w.kind.publishAddress(), w.tls)
	w.stops = append(w.stops, producer.Stop)

	w.subscribe(w.jobTopic, func(m *nsq.Message) error {
		time.Sleep(shortestJob + rand.N(longestJob-shortestJob))
		err := producer.Publish(w.resultTopic, m.Body)
		if err != nil {
			w.mu.Lock()
			w.failed = append(w.failed, string(m.Body))
			w.mu.Unlock()
		}
		if w.kind.careful {
			return err
		}
		return nil
	})
}

func (w *worker) startPython() {
	files := w.machines["admin"].root + "/root/tls/"
	settings, err := json.Marshal(map[string]any{
		"jobs": w.jobTopic, "results": w.resultTopic, "channel": workerChannel,
		"address": w.kind.publishAddress(), "members": w.members(), "careful": w.kind.careful,
		"handlers": workerHandlers, "requeue": workerRequeueDelay.Seconds(),
		"work": []float64{shortestJob.Seconds(), longestJob.Seconds()},
		"tls":  map[string]string{"ca_certs": files + "ca.pem", "certfile": files + "app.pem", "keyfile": files + "app.key"},
	})
	must(w.t, err)

	script := "python/" + w.jobTopic + ".py"
	w.write(script, w.read(clientFiles+"worker.py"))
	command := shellWords([]string{"SSL_CERT_FILE=" + files + "ca.pem", "PYTHONPATH=" + w.pynsqDirectory(), "python3", "-B", w.dir + "/" + script, string(settings)})

	app := w.machines["app1"]
	w.python = &host.Process{Name: w.jobTopic, Bin: "nsenter", Args: app.enter("exec env " + command), Log: app.root + "/" + w.jobTopic + ".log"}
	must(w.t, w.python.Start())
	app.services[w.jobTopic] = w.python // a failed test prints its log
	w.stops = append(w.stops, func() { w.python.Kill() })
}

// submit publishes count new jobs in one batch.
func (w *worker) submit(producer *nsq.Producer, count int) error {
	bodies := make([][]byte, count)
	w.mu.Lock()
	for i := range bodies {
		w.serial++
		bodies[i] = fmt.Append(nil, w.serial)
	}
	w.mu.Unlock()

	if err := producer.MultiPublish(w.jobTopic, bodies); err != nil {
		return err
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, body := range bodies {
		w.jobs = append(w.jobs, string(body))
	}
	return nil
}

// A tally counts a worker's acknowledged jobs.
type tally struct {
	done, missing int // with and without a result
	repeated      int // with several results
	failed        int // with a failed publish
	pending       int // with neither a result nor a failed publish
}

func (w *worker) tally() (t tally) {
	var output string
	if w.python != nil {
		output = w.read(w.python.Log)
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	for _, job := range w.jobs {
		results := w.results[job]
		if results > 0 {
			t.done++
		}
		if results > 1 {
			t.repeated++
		}
		if slices.Contains(w.failed, job) || strings.Contains(output, "failed "+job+"\n") {
			t.failed++
		} else if results == 0 {
			t.pending++
		}
	}
	t.missing = len(w.jobs) - t.done
	return t
}

// await waits until the worker's tally satisfies ok.
func (w *worker) await(what string, ok func(tally) bool) {
	w.t.Helper()
	must(w.t, host.Eventually(limit, fmt.Sprintf("wait for %s of %s", what, w.jobTopic), func() error {
		if t := w.tally(); !ok(t) {
			return fmt.Errorf("its jobs are %+v", t)
		}
		return nil
	}))
}

func (w *worker) awaitAllResults() {
	w.t.Helper()
	w.await("all results", func(t tally) bool { return t.done > 0 && t.missing == 0 })
}
