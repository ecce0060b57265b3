package ops

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"nsqraft/internal/server/envfile"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// docsLimit limits the wait for the output that a page shows. It is long because the machine may be
// busy.
const docsLimit = 3 * time.Minute

// TestDocsOnGettingStarted runs the commands of README.md, docs/getting-started/tutorial.md, docs/reference/nsqctl.md and
// docs/reference/http-api.md on the documented ports, and compares their output with the pages.
func TestDocsOnGettingStarted(t *testing.T) {
	r := newSandbox(t)
	tour := blocks(t, "docs/getting-started/tutorial.md")
	started, publish, status, killed, clusterStatus, cut := tour[0], tour[1], tour[2], tour[3], tour[4], tour[5]
	replicated, wiped, consumed := tour[6], tour[7], tour[8]

	top, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dev := r.background("make", "exec unshare --pid --fork --kill-child --mount-proc make -C '"+top+"' run <keys")
	r.wantLogged(dev, started[:len(started)-2]) // the keys are printed only on a terminal
	r.quickStart()
	r.env = regexp.MustCompile(`export .*`).FindString(strings.Join(started, "\n"))
	tail := r.background("tail", "exec ./bin/nsqctl tail greetings")
	harness.Eventually(t, docsLimit, "nsqctl tail waits for the topic", tail.Logs("there is no topic greetings yet\n", 0))
	r.follow(publish)
	harness.Eventually(t, docsLimit, "the first message", tail.Logs("hello\n", 0))
	r.run("./bin/nsqctl topic empty --match '.*' --yes")
	r.follow(status)

	r.press("k")
	r.wantLogged(dev, killed)
	if out := r.run(readREADME(t).lookup); !strings.Contains(out, `"tcp_port":4150`) {
		t.Errorf("the README's lookup does not list the nsqd after the leader was killed: %s", out)
	}
	r.follow(clusterStatus)
	r.run("curl -d 'hello again' 'http://127.0.0.1:4151/pub?topic=greetings'")
	harness.Eventually(t, docsLimit, "a message without n1", tail.Logs("hello again\n", 0))
	r.press("r")
	r.wantLogged(dev, cut[:1])
	r.press("p")
	r.wantLogged(dev, cut[1:3])
	r.press("p")
	r.wantLogged(dev, cut[3:])

	r.run("./bin/nsqctl topic empty greetings --yes") // the pages do not publish "hello again"
	r.follow(blocks(t, "docs/reference/http-api.md")[0])

	r.env += "; PATH=$PWD/bin:$PATH" // these pages are for installed programs
	r.run("nsqctl channel create orders billing")
	r.follow(blocks(t, "docs/reference/nsqctl.md")[0])

	// The message failover comes last, because the other pages assume the topics of nsqd1.
	r.follow(replicated)
	replica := 4250 // either of the other nsqds can be the replica
	if strings.Contains(r.run("curl http://127.0.0.1:4151/copies"), `"keeper":"127.0.0.1:4351"`) {
		replica = 4350
	}
	r.press("w")
	r.wantLogged(dev, wiped)
	r.wantListed("invoices", replica)
	r.follow(consumed)
	r.press("r")
	harness.Eventually(t, docsLimit, "nsqd1 restarts", dev.Logs("started nsqd1 -> listed by", 0))
	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("make run exited with %d, %v; want 0", status, err)
	}
}

// TestDocsOnPolicies runs the examples of docs/concepts/queue-policies.md on the tutorial's cluster.
func TestDocsOnPolicies(t *testing.T) {
	r := newSandbox(t)
	r.env = "PATH=$PWD/bin:$PATH"
	page := blocks(t, "docs/concepts/queue-policies.md")
	quickStart, redrive := page[0], page[1]
	dev := r.background("dev", "exec unshare --pid --fork --kill-child --mount-proc nsqctl dev --no-admin --data-dir=data <keys")
	harness.Eventually(t, docsLimit, "the cluster is ready", dev.Logs("Ready in", 0))
	r.follow(quickStart)

	r.run("seq 1 20 | nsqctl pub orders.dead")
	if out := r.run("nsqctl peek orders.dead --queued -n 20 -o json"); strings.Count(out, `"body"`) != 20 {
		t.Errorf("peek printed the following, want 20 messages:\n%s", out)
	}
	r.follow(redrive)
	if out := r.run("nsqctl policy show orders -o csv"); !strings.Contains(out, "orders,billing,true,orders/billing,20,") {
		t.Errorf("after the redrive, policy show printed the following, want a depth of 20:\n%s", out)
	}
	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("nsqctl dev exited with %d, %v; want 0", status, err)
	}
}

// TestDocsOnMonitoring runs the nsqctl commands of docs/operations/monitoring.md on the tutorial's cluster.
func TestDocsOnMonitoring(t *testing.T) {
	r := newSandbox(t)
	r.env = "PATH=$PWD/bin:$PATH"
	page := blocks(t, "docs/operations/monitoring.md")
	status, limits, silences := page[0], page[1], slices.Concat(page[2:]...)
	dev := r.background("dev", "exec unshare --pid --fork --kill-child --mount-proc nsqctl dev --no-admin --data-dir=data <keys")
	harness.Eventually(t, docsLimit, "the cluster is ready", dev.Logs("Ready in", 0))
	wantOutput := func(command string, want ...string) string {
		out := r.run(command)
		for _, text := range want {
			if !strings.Contains(out, text) {
				t.Errorf("%s printed the following, want %q:\n%s", command, text, out)
			}
		}
		return out
	}

	r.run("nsqctl channel create orders archive && nsqctl channel create orders nightly")
	wantOutput(status[0], "1 topic, 2 channels")
	for _, command := range slices.Concat(limits, silences) {
		command = strings.ReplaceAll(command, "nsq1.example.com", "127.0.0.1")
		if out, err := r.try(command); err != nil {
			t.Errorf("%s: %v\n%s", command, err, out)
		}
	}
	wantOutput("nsqctl policy ls", "--delay-limit=6h", "--loss-limit=50")
	if out := wantOutput("nsqctl silence ls", "kernel update", "nightly"); strings.Contains(out, "consumer upgrade") {
		t.Errorf("the deleted silence is still listed:\n%s", out)
	}
	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("nsqctl dev exited with %d, %v; want 0", status, err)
	}
}

// TestDocsOnGoClients compiles the Go programs of docs/getting-started/clients.md and runs them on the tutorial's
// cluster, with messages on three nsqds.
func TestDocsOnGoClients(t *testing.T) {
	r := newSandbox(t)
	r.env = "PATH=$PWD/bin:$PATH"
	page := blocks(t, "docs/getting-started/clients.md")
	for i, name := range []string{"publisher", "consumer"} {
		r.write(name+".go", strings.Join(page[i], "\n")+"\n")
		harness.BuildExample(t, filepath.Join(r.dir, name), filepath.Join(r.dir, name+".go"))
	}
	dev := r.background("dev", "exec unshare --pid --fork --kill-child --mount-proc nsqctl dev --no-admin --nsqds=3 --data-dir=data <keys")
	harness.Eventually(t, docsLimit, "the cluster is ready", dev.Logs("Ready in", 0))

	if out, err := r.try("./publisher"); err != nil {
		t.Fatalf("the publisher failed: %v\n%s", err, out)
	}
	for _, port := range []int{4150, 4250, 4350} {
		r.run(fmt.Sprintf("curl -d hello 'http://127.0.0.1:%d/pub?topic=orders'", port+1))
		r.wantListed("orders", port)
	}

	consumer := r.background("consumer", "exec ./consumer")
	harness.Eventually(t, docsLimit, "the consumer is ready on all nsqds at once", func() error {
		out := r.run("curl 'http://127.0.0.1:'{4151,4251,4351}'/stats?format=json&topic=orders'")
		if ready := regexp.MustCompile(`"ready_count":[1-9]`).FindAllString(out, -1); len(ready) != 3 {
			return fmt.Errorf("it is ready on %d of 3 nsqds: %s", len(ready), out)
		}
		return nil
	})
	harness.Eventually(t, docsLimit, "the consumer prints the messages", func() error {
		if out := r.run("cat " + consumer.Log); strings.Count(out, "hello\n") != 13 {
			return fmt.Errorf("want 13 messages in its output:\n%s", out)
		}
		return nil
	})
	if err := unix.Kill(consumer.PID(), unix.SIGINT); err != nil {
		t.Fatal(err)
	}
	if status, err := consumer.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("after Ctrl-C, the consumer exited with %d, %v; want 0", status, err)
	}
	harness.Eventually(t, docsLimit, "the messages are finished", func() error {
		out := r.run("curl 'http://127.0.0.1:4151/stats?format=json&topic=orders'")
		if !regexp.MustCompile(`"channel_name":"billing","depth":0,[^}]*"in_flight_count":0,`).MatchString(out) {
			return fmt.Errorf("the channel is not empty: %s", out)
		}
		return nil
	})
	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("nsqctl dev exited with %d, %v; want 0", status, err)
	}
}

// wantListed waits until every member of the tutorial's cluster lists the nsqd with the given TCP
// port for a topic. Registration is asynchronous.
func (r *sandbox) wantListed(topic string, port int) {
	r.t.Helper()
	for _, member := range []int{4161, 4261, 4361} {
		command := fmt.Sprintf("curl 'http://127.0.0.1:%d/lookup?topic=%s'", member, topic)
		harness.Eventually(r.t, docsLimit, command, func() error {
			if out := r.run(command); !strings.Contains(out, fmt.Sprintf(`"tcp_port":%d`, port)) {
				return fmt.Errorf("the nsqd is not listed: %s", out)
			}
			return nil
		})
	}
}

// memberCommand returns the command of the first member in docs/getting-started/installation.md.
func memberCommand(t *testing.T) string {
	file, err := envfile.Parse(strings.Join(blocks(t, "docs/getting-started/installation.md")[2], "\n"))
	if err != nil {
		t.Fatal(err)
	}
	return "env " + strings.Join(file.Environ(), " ") + " nsqlookupd --data-path=/var/lib/nsqlookupd"
}

// TestDocsOnSeparateHosts runs the commands of the operator pages, each on the host that it names.
// deploy/package/test.sh runs the commands that require systemd.
func TestDocsOnSeparateHosts(t *testing.T) {
	r := newSandbox(t)
	r.openNetwork()
	command := func(page string) string { return strings.Join(blocks(t, page)[0], "\n") }
	for i := 1; i <= 3; i++ {
		own := strings.NewReplacer("_ID=n1", fmt.Sprint("_ID=n", i), "_ADDRESS=nsq1", fmt.Sprint("_ADDRESS=nsq", i))
		r.machine(fmt.Sprint("n", i), i, own.Replace(memberCommand(t)))
	}
	r.machine("nsq4", 4, command("docs/reference/nsqd.md"))
	r.machine("admin", 5, command("docs/reference/nsqadmin.md"))

	wantResponse := func(url, want string) {
		harness.Eventually(t, docsLimit, url, func() error {
			if out := r.run("curl '" + url + "' || true"); !strings.Contains(out, want) {
				return fmt.Errorf("the response is %q, want it to contain %s", out, want)
			}
			return nil
		})
	}
	wantResponse("http://10.0.0.4:4151/readyz", "OK")
	r.run("curl -d hello 'http://10.0.0.4:4151/pub?topic=greetings'")
	for i := 1; i <= 3; i++ {
		wantResponse(fmt.Sprintf("http://10.0.0.%d:4161/lookup?topic=greetings", i), `"broadcast_address":"nsq4.example.com"`)
	}
	wantResponse("http://10.0.0.5:4171/api/topics", `"greetings"`)

	for _, target := range []string{"nsq1.example.com:4161", "nsq2.example.com:4161", "nsq3.example.com:4161", "nsq4.example.com:4151"} {
		if out := r.run("./ssh admin curl -s http://" + target + "/metrics"); !strings.Contains(out, "_build_info{") {
			t.Errorf("%s returned no build_info metric: %s", target, out)
		}
	}

	// The example in the help of --exec-begin must stop the daemon that each drill names.
	example := regexp.MustCompile(`'stop=ssh [^']*'`).FindString(strings.Join(strings.Fields(r.run("bin/nsqdrill run --help")), " "))
	out := r.drill("PATH=$PWD:$PWD/bin:$PATH; nsqdrill run leader-stop nsqd-stop --yes-break-it --nsqd-http-address=10.0.0.4:4151 " +
		"--lookupd-http-address=10.0.0.1:4161 --lookupd-http-address=10.0.0.2:4161 --lookupd-http-address=10.0.0.3:4161 " +
		"--exec-begin=" + example + " --exec-end=" + strings.Replace(example, "systemctl stop", "systemctl start", 1))
	if !strings.Contains(out, "2 drills injected faults 2 times") {
		t.Errorf("unexpected output of nsqdrill:\n%s", out)
	}
}

// TestDocsOnTLS uses tokens and the drills of docs/operations/live-drills.md on a secured cluster.
// Package production runs the procedures of docs/operations/tls-and-access-control.md.
func TestDocsOnTLS(t *testing.T) {
	r := newSandbox(t)
	r.openNetwork()
	r.env = "PATH=$PWD/bin:$PATH"
	r.run("nsqctl tls init --dir=tls")
	r.write("tls/users.toml", fmt.Sprintf("[users.consumers]\nrole = \"viewer\"\ntoken_sha256 = \"%x\"\n", sha256.Sum256([]byte("TOKEN"))))
	for i := 1; i <= 3; i++ {
		r.run(fmt.Sprintf("nsqctl tls issue lookup%d nsq%[1]d.example.com 10.0.0.%[1]d --role=member --dir=tls", i))
	}
	r.run("nsqctl tls issue queue1 nsq4.example.com 10.0.0.4 --role=nsqd --dir=tls")
	r.run("nsqctl tls issue operator --role=admin --dir=tls")
	for i := 1; i <= 3; i++ {
		own := strings.NewReplacer("_ID=n1", fmt.Sprint("_ID=n", i), "_ADDRESS=nsq1", fmt.Sprint("_ADDRESS=nsq", i))
		pair := func(of string) string {
			return fmt.Sprintf(" --%[1]stls-cert=tls/lookup%[2]d.pem --%[1]stls-key=tls/lookup%[2]d.key", of, i)
		}
		r.machine(fmt.Sprint("n", i), i, own.Replace(memberCommand(t))+
			pair("raft-")+" --raft-tls-ca=tls/ca.pem"+pair("")+" --tls-root-ca-file=tls/ca.pem --tls-required --auth-file=tls/users.toml")
	}
	r.machine("nsq4", 4, strings.Join(blocks(t, "docs/reference/nsqd.md")[0], "\n")+" --lookupd-tls --tls-cert=tls/queue1.pem --tls-key=tls/queue1.key --tls-root-ca-file=tls/ca.pem")
	r.machine("admin", 5, "nsqadmin --lookupd-http-address=https://nsq1.example.com:4161 --http-client-tls-cert=tls/operator.pem --http-client-tls-key=tls/operator.key --http-client-tls-root-ca-file=tls/ca.pem")
	harness.Eventually(t, docsLimit, "nsqd accepts a message", func() error {
		_, err := r.try("curl -sf -d hello 'http://10.0.0.4:4151/pub?topic=greetings'")
		return err
	})

	const operator = "NSQ_LOOKUPD_HTTP_ADDRESSES=https://10.0.0.1:4161 NSQ_TLS_ROOT_CA_FILE=tls/ca.pem "
	const certificate = "NSQ_TLS_CERT=tls/operator.pem NSQ_TLS_KEY=tls/operator.key "
	for _, tt := range []struct{ command, want string }{
		{operator + certificate + "nsqctl cluster wait --members=3", "Healthy: 3 of 3 voters"},
		{operator + certificate + "nsqctl cluster transfer", " is now the leader (term "},
		{operator + "nsqctl topic ls", "a token or a client certificate is required"},
		{operator + "NSQ_LOOKUPD_TOKEN=TOKEN nsqctl topic ls", "greetings"},
		{operator + "NSQ_LOOKUPD_TOKEN=TOKEN nsqctl topic create other", "role operator is required, but consumers has role viewer"},
		{operator + "NSQ_LOOKUPD_TOKEN=TOKEN nsqdrill list --lookupd-http-address=https://10.0.0.1:4161", "no --exec-begin command was given for fault kill"},
		{"curl --cacert tls/ca.pem -H 'Authorization: Bearer TOKEN' 'https://10.0.0.2:4161/lookup?topic=greetings'", `"broadcast_address":"nsq4.example.com"`},
		{"curl --cacert tls/ca.pem -H 'Authorization: Bearer TOKEN' https://10.0.0.3:4161/metrics", "nsqlookupd_raft_has_leader 1"},
		{"curl 'http://10.0.0.2:4161/lookup?topic=greetings'", "TLS_REQUIRED"},
		{"curl http://10.0.0.3:4161/readyz", "ok"},
		{"curl http://10.0.0.5:4171/api/topics", `"greetings"`},
	} {
		harness.Eventually(t, docsLimit, tt.command, func() error {
			if out, err := r.try(tt.command); !strings.Contains(out, tt.want) {
				return fmt.Errorf("the output is %q, %v; want %q", out, err, tt.want)
			}
			return nil
		})
	}
	secured := blocks(t, "docs/operations/live-drills.md")[3]
	r.write("drill.sh", "mount --bind hosts /etc/hosts; PATH=$PWD:$PATH\n"+strings.Join(secured, "\n")+"\n")
	if out := r.drill("unshare --mount bash drill.sh"); !strings.Contains(out, "2 drills injected faults 2 times") {
		t.Errorf("unexpected output of nsqdrill:\n%s", out)
	}
}

// TestDocsOnDrills runs the drills of docs/operations/fault-injection.md. It then drills a second cluster as
// "Fault commands" in live-drills.md describes, using that section's start script. Package playbook runs drill.sh.
func TestDocsOnDrills(t *testing.T) {
	r := newSandbox(t)
	page := blocks(t, "docs/operations/fault-injection.md")
	r.env = "PATH=$PWD/bin:$PATH"
	if out := r.drill(page[0][0]); !strings.Contains(out, "leader-kill, 1 time") {
		t.Errorf("unexpected output of nsqdrill:\n%s", out)
	}
	custom := r.drill(strings.Join(page[1], "\n"))
	if !strings.Contains(custom, "custom, 1 time") {
		t.Errorf("unexpected output of nsqdrill:\n%s", custom)
	}
	live := blocks(t, "docs/operations/live-drills.md")
	r.write("run/start", strings.Join(live[2], "\n")+"\n")
	for i := 1; i <= 3; i++ {
		r.write(fmt.Sprintf("run/n%d.command", i), fmt.Sprintf("nsqlookupd --node-id=n%d --data-path=run/n%[1]d --broadcast-address=127.0.0.1 "+
			"--tcp-address=127.0.0.1:14%d60 --http-address=127.0.0.1:14%[2]d61 --raft-address=127.0.0.1:14%[2]d62 "+
			"--initial-cluster=n1=127.0.0.1:14162,n2=127.0.0.1:14262,n3=127.0.0.1:14362", i, i))
	}
	for i := 1; i <= 2; i++ {
		r.write(fmt.Sprintf("run/nsqd%d.command", i), fmt.Sprintf("nsqd --data-path=run/nsqd%d --broadcast-address=127.0.0.1 "+
			"--tcp-address=127.0.0.1:14%[1]d50 --http-address=127.0.0.1:14%[1]d51 "+
			"--lookupd-tcp-address=127.0.0.1:14160 --lookupd-tcp-address=127.0.0.1:14260", i))
	}
	r.write("drill.sh", "chmod +x run/start; mkdir run/nsqd1 run/nsqd2\n"+
		"for name in n1 n2 n3 nsqd1 nsqd2; do run/start $name; done\n"+
		"nsqctl --lookupd-http-address=127.0.0.1:14161 cluster wait\n"+
		strings.Join(live[1], "\n")+"\n")
	// The PID namespace ends all processes that the script starts.
	out := r.drill("unshare --pid --fork --kill-child --mount-proc bash drill.sh")
	if !strings.Contains(out, "2 drills injected faults 2 times") {
		t.Errorf("unexpected output of nsqdrill:\n%s", out)
	}
}

// A sandbox runs the commands of a page in a directory that contains bin/. It has its own network
// namespace, so the default ports are free.
type sandbox struct {
	t    *testing.T
	dir  string
	keys *os.File
	env  string // the command that the page runs first in each terminal

	unprivileged bool // the commands run as the user nobody
}

func newSandbox(t *testing.T) *sandbox {
	t.Parallel()
	if *harness.Against != "ours" || *harness.Race {
		t.Skip("the examples require nsqraft's programs at normal speed")
	}
	if os.Geteuid() != 0 {
		t.Skip("creating a network namespace requires root")
	}
	for _, name := range []string{"ip", "unshare", "nsenter", "iptables", "pgrep", "curl", "make"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip(err)
		}
	}
	ownNetwork(t)
	r := &sandbox{t: t, dir: t.TempDir(), env: ":"}
	programs, err := filepath.Abs(harness.NSQRaftBin(""))
	if err != nil {
		t.Fatal(err)
	}
	r.run("ip link set lo up && mkfifo keys && mkdir bin && (cp -l '" + programs + "'/* bin || cp '" + programs + "'/* bin)")
	if r.keys, err = os.OpenFile(filepath.Join(r.dir, "keys"), os.O_RDWR, 0); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { r.keys.Close() })
	return r
}

// ownNetwork moves the test's thread, and the processes that it starts, to a new network namespace
// until the test ends. The thread must not exit, because that would kill the processes that it
// started for other tests.
func ownNetwork(t *testing.T) {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	before, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		before.Close()
		t.Skipf("cannot create a network namespace: %v", err)
	}
	t.Cleanup(func() {
		defer before.Close()
		if err := unix.Setns(int(before.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(fmt.Sprintf("a thread cannot leave a network namespace: %v", err))
		}
	})
}

// quietCurl disables the progress meter, which curl shows unless its output is a terminal.
const quietCurl = `curl() { command curl -sS "$@"; }`

// script returns the arguments with which bash runs command in the sandbox.
func (r *sandbox) script(command string) []string {
	script := fmt.Sprintf("cd '%s'; %s; %s; %s", r.dir, quietCurl, r.env, command)
	if r.unprivileged {
		return []string{"-c", asNobody, script}
	}
	return []string{"-c", script}
}

// run returns the output of a command. It accepts exit status 1, with which nsqctl reports a
// problem.
func (r *sandbox) run(command string) string {
	r.t.Helper()
	out, err := r.try(command)
	var exit *exec.ExitError
	if err != nil && !(errors.As(err, &exit) && exit.ExitCode() == 1) {
		r.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return out
}

// drill returns the output of a script whose last command is nsqdrill. The drill must reach a
// verdict and violate no invariant. A missed time bound (exit status 2) is accepted, because only
// an idle machine can measure it.
func (r *sandbox) drill(command string) string {
	r.t.Helper()
	out, err := r.try(command)
	root := *r
	root.unprivileged = false
	root.run("for run in nsqdrill-*/; do [ ! -d $run ] || mv $run '" + nsqtest.DrillDir(r.t) + "'; done")
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		err = nil
		harness.WantSafe(r.t, out, exit.ExitCode())
	}
	if err != nil {
		r.t.Errorf("%s: %v\n%s", command, err, out)
	}
	return out
}

// try returns the output of a command, and an error if its exit status is not 0.
func (r *sandbox) try(command string) (string, error) {
	cmd := exec.Command("bash", r.script(command)...)
	cmd.SysProcAttr = host.DieWithParent()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// write creates a file in the sandbox's directory.
func (r *sandbox) write(name, text string) {
	r.t.Helper()
	path := filepath.Join(r.dir, name)
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err == nil {
		err = os.WriteFile(path, []byte(text), 0o644)
	}
	if err != nil {
		r.t.Fatal(err)
	}
}

// background starts a command without waiting for it.
func (r *sandbox) background(name, command string) *harness.Process {
	p := harness.NewProcess(r.t, name, "bash", r.script(command)...)
	p.MustStart()
	return p
}

// hosts is the /etc/hosts file with the host names that the pages use.
const hosts = `127.0.0.1 localhost
10.0.0.1 nsq1.example.com
10.0.0.2 nsq2.example.com
10.0.0.3 nsq3.example.com
10.0.0.4 nsq4.example.com
`

// These scripts replace the programs that the pages assume. ssh runs a command on a simulated host,
// and systemctl controls that host's only program. It refuses the name of another program.
const (
	ssh = `#!/bin/sh
host=$1 && shift
dir=$(cd "$(dirname "$0")" && pwd)
exec nsenter --target "$(pgrep --parent "$(cat "$dir/$host.pid")")" --net --mount --pid sh -c "cd '$dir'; PATH='$dir':$PATH; $*"
`
	systemctl = `#!/bin/sh
[ $# = 1 ] || grep -Eq "(^| )$2 " /var/lib/program || { echo "this host does not run $2" >&2; exit 5; }
case $1 in
start) sh -c 'echo $$ >/var/lib/program.pid && exec sh /var/lib/program' >>/proc/1/fd/1 2>&1 </dev/null & ;;
stop) kill "$(cat /var/lib/program.pid)" && while kill -0 "$(cat /var/lib/program.pid)" 2>/dev/null; do sleep 0.01; done ;;
esac
`
	sudo = `#!/bin/sh
exec "$@"
`
)

// openNetwork creates the bridge that connects the simulated hosts, and installs the hosts file and
// the scripts.
func (r *sandbox) openNetwork() {
	r.t.Helper()
	r.write("hosts", hosts)
	for name, script := range map[string]string{"ssh": ssh, "systemctl": systemctl, "sudo": sudo} {
		r.write(name, script)
		r.run("chmod +x " + name)
	}
	r.run("ip link add net type bridge && ip addr add 10.0.0.254/24 dev net && ip link set net up")
}

// machine runs a page's command on a simulated host with the address 10.0.0.i and its own /var/lib.
// ssh reaches the host by name, by its address, or as nsqI.example.com.
func (r *sandbox) machine(name string, i int, command string) {
	r.t.Helper()
	r.write(name, "exec "+command+"\n")
	host := r.background(name, fmt.Sprintf(`exec unshare --net --mount --pid --fork --kill-child --mount-proc bash -c '
		PATH=$PWD:$PWD/bin:$PATH
		mount --bind hosts /etc/hosts
		mount -t tmpfs none /var/lib && mkdir /var/lib/nsqd && cp %s /var/lib/program
		echo it is up
		until ip link set eth0 up 2>/dev/null; do sleep 0.01; done
		ip link set lo up && ip addr add 10.0.0.%d/24 dev eth0
		systemctl start
		sleep infinity & wait $!'`, name, i))
	harness.Eventually(r.t, docsLimit, host.Name, host.Logs("it is up", 0))
	r.run(fmt.Sprintf("ip link add to%d type veth peer name eth0 netns %d && ip link set to%[1]d master net up", i, host.PID()))
	for _, alias := range []string{name, fmt.Sprint("10.0.0.", i), fmt.Sprintf("nsq%d.example.com", i)} {
		r.write(alias+".pid", fmt.Sprint(host.PID()))
	}
}

// press sends a key to the development cluster.
func (r *sandbox) press(key string) {
	if _, err := fmt.Fprintln(r.keys, key); err != nil {
		r.t.Fatal(err)
	}
}

// follow runs each line of a block that starts with "$", and waits until its output matches the
// following lines.
func (r *sandbox) follow(block []string) {
	r.t.Helper()
	for len(block) > 0 {
		command, ok := strings.CutPrefix(block[0], "$ ")
		if !ok {
			r.t.Fatalf("the line %q is not a command", block[0])
		}
		shown := block[1:]
		if next := slices.IndexFunc(shown, func(line string) bool { return strings.HasPrefix(line, "$ ") }); next >= 0 {
			shown = shown[:next]
		}
		harness.Eventually(r.t, docsLimit, command, func() error {
			out, err := r.try(command) // nsqctl exits with a non-zero status if it reports a problem
			if diff := cmp.Diff(shape(shown), shape(strings.Split(out, "\n"))); diff != "" {
				return fmt.Errorf("-shown +printed (%v):\n%s", err, diff)
			}
			return nil
		})
		block = block[1+len(shown):]
	}
}

// wantLogged waits until a process has printed all lines of a block, in any order.
func (r *sandbox) wantLogged(p *harness.Process, block []string) {
	r.t.Helper()
	harness.Eventually(r.t, docsLimit, p.Name, func() error {
		log, err := os.ReadFile(p.Log)
		if err != nil {
			return err
		}
		output := shape(strings.Split(string(log), "\n"))
		for _, line := range shape(block) {
			if !slices.Contains(output, line) {
				return fmt.Errorf("the output lacks %q:\n%s", line, log)
			}
		}
		return nil
	})
}

// blocks returns the non-empty lines of each fenced block of a page.
func blocks(t *testing.T, page string) [][]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", page))
	if err != nil {
		t.Fatal(err)
	}
	var found [][]string
	for i, part := range strings.Split(string(text), "\n```") {
		if i%2 == 1 {
			lines := strings.Split(part, "\n")[1:] // the first names the language
			found = append(found, slices.DeleteFunc(lines, func(line string) bool { return line == "" }))
		}
	}
	return found
}

// These patterns match the output that varies between runs: numbers with their units, hashes and
// member numbers.
var (
	varying = regexp.MustCompile(`\([0-9a-f]{8}\)|(([0-9]+[dhm])*[0-9][0-9.,:]*( ?(ns|µs|ms|s|m|h|[KMGT]?iB|B)\b)?)+|(^| )-( |$)`)
	spaces  = regexp.MustCompile(` +`)
	// slowDisk matches the problem that nsqctl status reports on a busy machine, with its details.
	slowDisk = regexp.MustCompile(`(?m)^.*The disk of member n\d is slow.*(?:\n +(?:evidence|since|hint|run|manual):.*)*`)
)

// shape returns the lines without the parts that vary between runs. It sorts them, because the
// leader may differ from the one in the page.
func shape(lines []string) []string {
	host, _ := os.Hostname()
	var shapes []string
	for line := range strings.SplitSeq(slowDisk.ReplaceAllString(strings.Join(lines, "\n"), ""), "\n") {
		line = strings.ReplaceAll(line, " "+host+" ", " vm ")
		line = spaces.ReplaceAllString(line, " ")
		line = strings.ReplaceAll(line, " slow disk ", " up ")
		line = varying.ReplaceAllString(line, " 0 ")
		line = strings.TrimSpace(spaces.ReplaceAllString(line, " "))
		if line != "" {
			shapes = append(shapes, line)
		}
	}
	slices.Sort(shapes)
	return shapes
}
