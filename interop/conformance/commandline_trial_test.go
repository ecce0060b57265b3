package conformance

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// A valueCase is one configuration of a program. Unless rejects is set, it must work both in
// upstream NSQ and in nsqraft.
type valueCase struct {
	args string // separated by spaces
	file string // content of the --config file

	warns     string // part of a warning that nsqraft must log
	rejects   string // part of the error with which nsqraft must exit; upstream must not work
	deviation string // with rejects: why nsqraft exits although upstream runs

	get  string // a route of the daemon, whose response must contain want
	want string // for utilities, see their try function
}

const failsOpen = "upstream runs without the access control that the options request"

// trialBody is the message of every trial.
const trialBody = "trial-message"

// A trial runs one valueCase with one implementation.
type trial struct {
	valueCase
	t          *testing.T
	which, app string
	timeout    time.Duration

	source     *harness.NSQD // an upstream nsqd, shared by all cases
	lookupd    string        // HTTP address of the nsqlookupd of source
	cert, key  string
	topic, dir string
	tcp, http  string   // addresses for a daemon under test
	paths      sync.Map // URL paths at which ${WEB} has received trialBody
	process    *harness.Process
}

// compareValues runs every case with both implementations of app. The function try starts the
// program and returns nil if it works.
func compareValues(t *testing.T, app string, try func(*trial) error, cases []valueCase) {
	t.Parallel()
	lookupd := harness.StartSubject(t, "stock", harness.Reachable)
	source := harness.StartNSQD(t, lookupd.TCP)
	cert, key := harness.Certificate(t)
	for _, c := range cases {
		for which := range subjects() {
			t.Run(fmt.Sprintf("%s/%.90s", which, c.args+c.file), func(t *testing.T) {
				r := &trial{
					valueCase: c, t: t, which: which, app: app, timeout: harness.ToolTimeout,
					source: &harness.NSQD{Process: &harness.Process{T: t}, TCP: source.TCP, HTTP: source.HTTP}, lookupd: lookupd.HTTP, cert: cert, key: key,
					topic: rand.Text(), dir: t.TempDir(), tcp: harness.FreeAddr(t), http: harness.FreeAddr(t),
				}
				r.run(try)
			})
		}
	}
}

func (r *trial) run(try func(*trial) error) {
	t, nsqraft := r.t, r.which == "ours"
	if r.rejects != "" && (nsqraft || r.deviation == "") {
		r.timeout = time.Second // a slow machine cannot make this expectation fail
		if try(r) == nil {
			t.Fatal("the program works, want it to fail")
		}
		if nsqraft {
			code, err := r.process.Wait(harness.ExitTimeout)
			if err = cmp.Or(err, r.process.Logs(r.rejects, 0)()); err != nil || code == 0 {
				t.Errorf("exit code %d: %v", code, err)
			}
		}
		return
	}
	err := try(r)
	if err == nil && r.get != "" {
		err = r.await(r.responds(r.get, r.want))
	}
	if err == nil && nsqraft && r.warns != "" {
		err = r.await(r.prints("WARNING: .*" + regexp.QuoteMeta(r.warns)))
	}
	if err != nil {
		t.Error(err)
	}
}

// start runs the program in r.dir, with args before those of the case.
func (r *trial) start(args string) {
	bin, err := filepath.Abs(harness.UtilityBin(r.which, r.app))
	if err != nil {
		r.t.Fatal(err)
	}
	all := []string{"-c", `cd "$0" && exec "$@"`, r.dir, bin}
	if r.file != "" {
		all = append(all, "--config="+harness.WriteFile(r.t, "file.cfg", r.file))
	}
	web := httptest.NewServer(r)
	r.t.Cleanup(web.Close)
	variables := map[string]string{
		"TCP": r.tcp, "HTTP": r.http, "TOPIC": r.topic, "WEB": web.Listener.Addr().String(),
		"NSQD": r.source.TCP, "NSQD_HTTP": r.source.HTTP, "LOOKUPD": r.lookupd, "LOOKUPD_PORT": harness.PortOf(r.lookupd),
		"CERT": r.cert, "KEY": r.key, "DIR": r.dir,
		"BUNDLE": harness.WriteFile(r.t, "bundle.pem", string(host.Tail(r.cert, 100))+string(host.Tail(r.key, 100))),
	}
	for arg := range strings.FieldsSeq(args + " " + r.args) {
		all = append(all, os.Expand(arg, func(name string) string { return variables[name] }))
	}
	r.process = harness.NewProcess(r.t, r.app, "/bin/sh", all...)
	r.process.In = strings.NewReader(trialBody + "\n")
	r.process.MustStart()
}

// ServeHTTP serves ${WEB}: a destination for nsq_to_http, and an auth server that permits everything.
func (r *trial) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	if body, _ := io.ReadAll(req.Body); string(body) == trialBody {
		r.paths.Store(req.URL.Path, true)
	}
	io.WriteString(w, `{"ttl":3600,"authorizations":[{"topic":".*","channels":[".*"],"permissions":["subscribe","publish"]}]}`)
}

// await repeats check until it passes, the program exits or the timeout expires.
func (r *trial) await(check func() error) error {
	var last error
	timeout := host.Eventually(r.timeout, r.app, func() error {
		exited := r.process.Alive()
		last = check()
		if exited != nil {
			return nil // the result cannot change any more
		}
		return last
	})
	return cmp.Or(timeout, last)
}

// prints returns a check that the program's output matches pattern.
func (r *trial) prints(pattern string) func() error {
	return func() error {
		if !regexp.MustCompile(pattern).Match(host.Tail(r.process.Log, 1000)) {
			return fmt.Errorf("no output matches %s", pattern)
		}
		return nil
	}
}

// responds returns a check that the daemon's response to a GET of target contains want.
func (r *trial) responds(target, want string) func() error {
	return func() error {
		a, err := harness.Request("GET", r.http, target, "")
		if err == nil && !strings.Contains(string(a.Body), want) {
			err = fmt.Errorf("GET %s returns %s, want %s", target, a.Body, want)
		}
		return err
	}
}

// seed queues the message on the shared nsqd, in channel c.
func (r *trial) seed() {
	r.source.Publish(r.topic, trialBody)
	r.source.CreateChannel(r.topic, "c")
	harness.Eventually(r.t, harness.ToolTimeout, "the topic is registered", harness.Listed([]string{r.lookupd}, r.topic, r.source.HTTP))
}

// arrives returns a check that the shared nsqd has the message in topic.
func (r *trial) arrives(topic string) func() error {
	r.source.CreateTopic(topic)
	r.source.CreateChannel(topic, "c")
	return r.source.Channel(topic, "c", "holding the message", func(c harness.ChannelState) bool { return c.Depth > 0 })
}

// tryNSQD publishes and consumes messages.
func tryNSQD(r *trial) error {
	r.start("--tcp-address=${TCP} --http-address=${HTTP} --https-address=127.0.0.1:0")
	if err := r.await(r.prints("TCP: listening")); err != nil {
		return err
	}
	return r.roundTrip(r.tcp)
}

// roundTrip publishes, receives and finishes messages at an nsqd. It uses TLS and AUTH if the
// case configures them.
func (r *trial) roundTrip(addr string) error {
	c, err := harness.DialV2(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	// send writes a command and returns the next frame. After an error it does nothing.
	send := func(command, body string) (f harness.Frame) {
		if body != "" {
			command += string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body
		}
		if err == nil {
			_, err = io.WriteString(c, command)
		}
		if err == nil {
			f, err = c.Next(r.timeout)
		}
		if err == nil && f.Kind == harness.FrameError {
			err = errors.New(string(f.Data))
		}
		return f
	}
	if strings.Contains(r.args, "--tls-cert") {
		send("IDENTIFY\n", `{"feature_negotiation":true,"tls_v1":true}`)
		c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
		c.R = bufio.NewReader(c.Conn)
		send("", "")
	}
	if strings.Contains(r.args, "--auth-http-address") {
		send("AUTH\n", "secret")
	}
	const messages = 3
	for range messages {
		send("PUB "+r.topic+"\n", trialBody)
	}
	send("SUB "+r.topic+" c\n", "")
	next := "RDY 1\n"
	for range messages {
		f := send(next, "")
		if err != nil || !strings.HasSuffix(string(f.Data), trialBody) {
			return cmp.Or(err, fmt.Errorf("received %q", f.Data))
		}
		next = "FIN " + string(f.Data[10:26]) + "\n"
	}
	return nil
}

// tryNSQLookupd looks up an nsqd of the same implementation, which broadcasts 0.0.0.0 as many
// single-host setups do. It then publishes to a new topic there, and consumes.
func tryNSQLookupd(r *trial) error {
	r.start("--tcp-address=${TCP} --http-address=${HTTP} --broadcast-address=127.0.0.1")
	if err := r.await(r.responds("/ping", "OK")); err != nil {
		return err
	}
	d := harness.StartNSQDWith(r.t, r.which, []string{"--broadcast-address=0.0.0.0"}, r.tcp)
	d.CreateTopic("first")
	if err := r.await(harness.Listed([]string{r.http}, "first", "0.0.0.0:"+harness.PortOf(d.HTTP))); err != nil {
		return err
	}
	return r.roundTrip("0.0.0.0:" + harness.PortOf(d.TCP))
}

// tryNSQAdmin reads the statistics of a topic.
func tryNSQAdmin(r *trial) error {
	r.seed()
	r.start("--http-address=${HTTP}")
	return r.await(r.responds("/api/topics/"+r.topic, `"message_count":1`))
}

const trialChannel = "--topic=${TOPIC} --channel=c "

func tryNSQTail(r *trial) error {
	r.seed()
	r.start(trialChannel + "--consumer-opt=output_buffer_timeout,25ms")
	return r.await(r.prints(trialBody))
}

func tryNSQStat(r *trial) error {
	r.seed()
	r.start(trialChannel + "--interval=20ms")
	return r.await(r.prints(`\| +1 +1 +0 `))
}

func tryToNSQ(r *trial) error {
	r.start(fromNSQD + "--topic=${TOPIC}")
	if err := r.await(r.prints("connecting to nsqd")); err != nil {
		return err
	}
	// to_nsq may exit before nsqd has moved the message to the channel.
	return host.Eventually(r.timeout, "the message arrives", r.arrives(r.topic))
}

func tryNSQToNSQ(r *trial) error {
	r.seed()
	r.start(fromNSQD + trialChannel + "--max-in-flight=1 --destination-nsqd-tcp-address=${NSQD} --destination-topic=${TOPIC}.copy")
	return r.await(r.arrives(r.topic + ".copy"))
}

// tryNSQToHTTP expects the message at each of the URL paths in r.want.
func tryNSQToHTTP(r *trial) error {
	r.seed()
	r.start(fromNSQD + trialChannel + "--max-in-flight=1")
	return r.await(func() error {
		for path := range strings.FieldsSeq(r.want) {
			if _, ok := r.paths.Load(path); !ok {
				return fmt.Errorf("no message at %s", path)
			}
		}
		return nil
	})
}

// tryNSQToFile expects the message in a file that matches the pattern r.want.
func tryNSQToFile(r *trial) error {
	r.seed()
	r.start(fromNSQD + trialChannel + "--max-in-flight=1 --output-dir=out")
	return r.await(func() error {
		files, err := fs.Glob(os.DirFS(r.dir), r.want)
		hasMessage := func(name string) bool { return string(host.Tail(filepath.Join(r.dir, name), 10)) == trialBody+"\n" }
		if err == nil && !slices.ContainsFunc(files, hasMessage) {
			err = fmt.Errorf("no message in %s: %q", r.want, files)
		}
		return err
	})
}
