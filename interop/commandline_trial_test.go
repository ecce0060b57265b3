package interop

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

	source     *nsqd  // an upstream nsqd, shared by all cases
	lookupd    string // HTTP address of the nsqlookupd of source
	cert, key  string
	topic, dir string
	tcp, http  string   // addresses for a daemon under test
	paths      sync.Map // URL paths at which ${WEB} has received trialBody
	process    *process
}

// compareValues runs every case with both implementations of app. The function try starts the
// program and returns nil if it works.
func compareValues(t *testing.T, app string, try func(*trial) error, cases []valueCase) {
	t.Parallel()
	lookupd := startSubject(t, "stock", reachable)
	source := startNSQD(t, lookupd.tcp)
	cert, key := certificate(t)
	for _, c := range cases {
		for which := range subjects() {
			t.Run(fmt.Sprintf("%s/%.90s", which, c.args+c.file), func(t *testing.T) {
				r := &trial{
					valueCase: c, t: t, which: which, app: app, timeout: toolTimeout,
					source: &nsqd{&process{t: t}, source.tcp, source.http}, lookupd: lookupd.http, cert: cert, key: key,
					topic: rand.Text(), dir: t.TempDir(), tcp: freeAddr(t), http: freeAddr(t),
				}
				r.run(try)
			})
		}
	}
}

func (r *trial) run(try func(*trial) error) {
	t, ours := r.t, r.which == "ours"
	if r.rejects != "" && (ours || r.deviation == "") {
		r.timeout = time.Second // a slow machine cannot make this expectation fail
		if try(r) == nil {
			t.Fatal("the program works")
		}
		if ours {
			code, err := r.process.Wait(endTimeout)
			if err = cmp.Or(err, r.process.says(r.rejects, 0)()); err != nil || code == 0 {
				t.Errorf("exit code %d: %v", code, err)
			}
		}
		return
	}
	err := try(r)
	if err == nil && r.get != "" {
		err = r.await(r.responds(r.get, r.want))
	}
	if err == nil && ours && r.warns != "" {
		err = r.await(r.prints("WARNING: .*" + regexp.QuoteMeta(r.warns)))
	}
	if err != nil {
		t.Error(err)
	}
}

// start runs the program in r.dir, with args before those of the case.
func (r *trial) start(args string) {
	bin, err := filepath.Abs(utilityBin(r.which, r.app))
	if err != nil {
		r.t.Fatal(err)
	}
	all := []string{"-c", `cd "$0" && exec "$@"`, r.dir, bin}
	if r.file != "" {
		all = append(all, "--config="+writeFile(r.t, "file.cfg", r.file))
	}
	web := httptest.NewServer(r)
	r.t.Cleanup(web.Close)
	variables := map[string]string{
		"TCP": r.tcp, "HTTP": r.http, "TOPIC": r.topic, "WEB": web.Listener.Addr().String(),
		"NSQD": r.source.tcp, "NSQD_HTTP": r.source.http, "LOOKUPD": r.lookupd, "LOOKUPD_PORT": portOf(r.lookupd),
		"CERT": r.cert, "KEY": r.key, "DIR": r.dir,
		"BUNDLE": writeFile(r.t, "bundle.pem", string(host.Tail(r.cert, 100))+string(host.Tail(r.key, 100))),
	}
	for arg := range strings.FieldsSeq(args + " " + r.args) {
		all = append(all, os.Expand(arg, func(name string) string { return variables[name] }))
	}
	r.process = newProcess(r.t, r.app, "/bin/sh", all...)
	r.process.In = strings.NewReader(trialBody + "\n")
	r.process.start()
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
	for deadline := time.Now().Add(r.timeout); ; time.Sleep(5 * time.Millisecond) {
		exited := r.process.Alive()
		if err := check(); err == nil || exited != nil || time.Now().After(deadline) {
			return err
		}
	}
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
		a, err := request("GET", r.http, target, "")
		if err == nil && !strings.Contains(string(a.body), want) {
			err = fmt.Errorf("GET %s returns %s, want %s", target, a.body, want)
		}
		return err
	}
}

// seed queues the message on the shared nsqd, in channel c.
func (r *trial) seed() {
	r.source.publish(r.topic, trialBody)
	r.source.createChannel(r.topic, "c")
	eventually(r.t, toolTimeout, "the topic is registered", listed([]string{r.lookupd}, r.topic, r.source.http))
}

// arrives returns a check that the shared nsqd has the message in topic.
func (r *trial) arrives(topic string) func() error {
	r.source.createTopic(topic)
	r.source.createChannel(topic, "c")
	return r.source.channel(topic, "c", "holding the message", func(c channelState) bool { return c.Depth > 0 })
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
	c, err := dialV2(addr)
	if err != nil {
		return err
	}
	defer c.Close()
	// send writes a command and returns the next frame. After an error it does nothing.
	send := func(command, body string) (f frame) {
		if body != "" {
			command += string(binary.BigEndian.AppendUint32(nil, uint32(len(body)))) + body
		}
		if err == nil {
			_, err = io.WriteString(c, command)
		}
		if err == nil {
			f, err = c.next(r.timeout)
		}
		if err == nil && f.kind == frameError {
			err = errors.New(string(f.data))
		}
		return f
	}
	if strings.Contains(r.args, "--tls-cert") {
		send("IDENTIFY\n", `{"feature_negotiation":true,"tls_v1":true}`)
		c.Conn = tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
		c.r = bufio.NewReader(c.Conn)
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
		if err != nil || !strings.HasSuffix(string(f.data), trialBody) {
			return cmp.Or(err, fmt.Errorf("received %q", f.data))
		}
		next = "FIN " + string(f.data[10:26]) + "\n"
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
	d := startNSQDWith(r.t, r.which, []string{"--broadcast-address=0.0.0.0"}, r.tcp)
	d.createTopic("first")
	if err := r.await(listed([]string{r.http}, "first", "0.0.0.0:"+portOf(d.http))); err != nil {
		return err
	}
	return r.roundTrip("0.0.0.0:" + portOf(d.tcp))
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
