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

	"nsqraft/interop/host"
	"nsqraft/interop/internal/harness"
)

// docsLimit is how long what a page shows may take to come true on a busy machine.
const docsLimit = 3 * time.Minute

// TestDocs does what README.md, docs/tour.md, docs/nsqctl.md and the end of docs/nsqd.md tell a newcomer to, at the
// ports that they name, and wants to see what they show.
func TestDocs(t *testing.T) {
	r := newReader(t)
	tour := blocks(t, "docs/tour.md")
	started, publish, status, killed, clusterStatus, cut := tour[0], tour[1], tour[2], tour[3], tour[4], tour[5]

	top, err := filepath.Abs("..")
	if err != nil {
		t.Fatal(err)
	}
	dev := r.background("make", "exec unshare --pid --fork --kill-child --mount-proc make -C '"+top+"' run <keys")
	r.wantSaid(dev, started[:len(started)-1]) // the last line is for a terminal
	r.quickStart()
	r.env = regexp.MustCompile(`export .*`).FindString(strings.Join(started, "\n"))
	tail := r.background("tail", "exec ./bin/nsqctl tail greetings")
	harness.Eventually(t, docsLimit, "a look that waits", tail.Logs("there is no topic greetings yet\n", 0))
	r.follow(publish)
	harness.Eventually(t, docsLimit, "the first message", tail.Logs("hello\n", 0))
	r.follow(status)

	r.press("k")
	r.wantSaid(dev, killed)
	r.follow(clusterStatus)
	r.run("curl -d 'hello again' 'http://127.0.0.1:4151/pub?topic=greetings'")
	harness.Eventually(t, docsLimit, "a message without n1", tail.Logs("hello again\n", 0))
	r.press("r")
	r.wantSaid(dev, cut[:1])
	r.press("p")
	r.wantSaid(dev, cut[1:3])
	r.press("p")
	r.wantSaid(dev, cut[3:])

	waiting := blocks(t, "docs/nsqd.md")
	r.follow(waiting[len(waiting)-1])

	r.env += "; PATH=$PWD/bin:$PATH" // these pages are for installed programs
	r.run("nsqctl channel create orders billing")
	r.follow(blocks(t, "docs/nsqctl.md")[0])
	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("make run ends with %d, %v", status, err)
	}
}

// TestDocsOnPolicies runs the examples of docs/policies.md on the tutorial's cluster.
func TestDocsOnPolicies(t *testing.T) {
	r := newReader(t)
	r.env = "PATH=$PWD/bin:$PATH"
	page := blocks(t, "docs/policies.md")
	quickStart, redrive := page[0], page[1]
	dev := r.background("dev", "exec unshare --pid --fork --kill-child --mount-proc nsqctl dev --no-admin --data-dir=data <keys")
	harness.Eventually(t, docsLimit, "the cluster is ready", dev.Logs("Ready in", 0))
	r.follow(quickStart)

	r.run("seq 1 20 | nsqctl pub orders.dead")
	if out := r.run("nsqctl peek orders.dead --waiting -n 20 -o json"); strings.Count(out, `"body"`) != 20 {
		t.Errorf("peek prints\n%s", out)
	}
	r.follow(redrive)
	if out := r.run("nsqctl policy show orders -o csv"); !strings.Contains(out, "orders,billing,true,orders/billing,20,") {
		t.Errorf("after the redrive, policy show prints\n%s", out)
	}
	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("nsqctl dev ends with %d, %v", status, err)
	}
}

// quickStart runs the README's commands. They precede the tour, as they do for a reader.
func (r *reader) quickStart() {
	r.t.Helper()
	commands := blocks(r.t, "README.md")[1]
	if len(commands) != 3 {
		r.t.Fatalf("README.md shows %q; want a publish, a lookup and a consumer", commands)
	}
	if out := r.run(commands[0]); out != "OK" {
		r.t.Fatalf("%s\n%s", commands[0], out)
	}
	harness.Eventually(r.t, docsLimit, commands[1], func() error { // registration is asynchronous
		if out := r.run(commands[1]); !strings.Contains(out, `"tcp_port":4150`) {
			return fmt.Errorf("the nsqd is not listed: %s", out)
		}
		return nil
	})
	consumer := r.background("nsq_tail", "exec "+commands[2])
	harness.Eventually(r.t, docsLimit, commands[2], consumer.Logs("hello\n", 0))
	if status, err := consumer.Wait(docsLimit); err != nil || status != 0 {
		r.t.Fatalf("%s exited with %d, %v", commands[2], status, err)
	}
}

// TestDocsOnMachines runs the commands of the pages for operators, each on the host that
// it names. Those that want a whole system, with systemd, deploy/package/test.sh types.
func TestDocsOnMachines(t *testing.T) {
	r := newReader(t)
	r.openNetwork()
	command := func(page string) string { return strings.Join(blocks(t, page)[0], "\n") }
	for i := 1; i <= 3; i++ {
		own := strings.NewReplacer("-id=n1", fmt.Sprint("-id=n", i), "-address=lookup1", fmt.Sprint("-address=lookup", i))
		r.machine(fmt.Sprint("n", i), i, own.Replace(command("docs/cluster.md")))
	}
	r.machine("queue1", 4, command("docs/nsqd.md"))
	r.machine("admin", 5, command("docs/nsqadmin.md"))

	wantAnswer := func(url, want string) {
		harness.Eventually(t, docsLimit, url, func() error {
			if out := r.run("curl '" + url + "' || true"); !strings.Contains(out, want) {
				return fmt.Errorf("it answers %q, and not %s", out, want)
			}
			return nil
		})
	}
	wantAnswer("http://10.0.0.4:4151/readyz", "OK")
	r.run("curl -d hello 'http://10.0.0.4:4151/pub?topic=greetings'")
	for i := 1; i <= 3; i++ {
		wantAnswer(fmt.Sprintf("http://10.0.0.%d:4161/lookup?topic=greetings", i), `"broadcast_address":"queue1.example.com"`)
	}
	wantAnswer("http://10.0.0.5:4171/api/topics", `"greetings"`)

	watched := regexp.MustCompile(`[\w.]+:\d+`).FindAllString(strings.Join(blocks(t, "docs/watch.md")[0], "\n"), -1)
	for _, target := range watched {
		if out := r.run("./ssh admin curl -s http://" + target + "/metrics"); !strings.Contains(out, "_build_info{") {
			t.Errorf("%s does not tell its metrics, but %s", target, out)
		}
	}
	if len(watched) != 4 {
		t.Errorf("docs/watch.md has Prometheus look at %q", watched)
	}

	// The flags of docs/drill-your-cluster.md for ssh and systemd.
	flags := blocks(t, "docs/drill-your-cluster.md")[2]
	out := r.drill("PATH=$PWD:$PWD/bin:$PATH; nsqdrill run leader-kill leader-stop leader-isolated --yes-break-it --nsqd-http-address=10.0.0.4:4151 " +
		"--lookupd-http-address=10.0.0.1:4161 --lookupd-http-address=10.0.0.2:4161 --lookupd-http-address=10.0.0.3:4161 \\\n" +
		strings.Join(flags, "\n"))
	if !strings.Contains(out, "3 drills injected faults 3 times") {
		t.Errorf("the drill says\n%s", out)
	}
}

// TestDocsOnTLS uses tokens and the drills of docs/drill-your-cluster.md on a secured cluster.
// Package production runs the procedures of docs/tls.md.
func TestDocsOnTLS(t *testing.T) {
	r := newReader(t)
	r.openNetwork()
	r.env = "PATH=$PWD/bin:$PATH"
	r.run("nsqctl tls init --dir=tls")
	r.write("tls/users.toml", fmt.Sprintf("[users.consumers]\nrole = \"viewer\"\ntoken_sha256 = \"%x\"\n", sha256.Sum256([]byte("TOKEN"))))
	for i := 1; i <= 3; i++ {
		r.run(fmt.Sprintf("nsqctl tls issue lookup%d lookup%[1]d.example.com 10.0.0.%[1]d --role=member --dir=tls", i))
	}
	r.run("nsqctl tls issue queue1 queue1.example.com 10.0.0.4 --role=nsqd --dir=tls")
	r.run("nsqctl tls issue operator --role=admin --dir=tls")
	for i := 1; i <= 3; i++ {
		own := strings.NewReplacer("-id=n1", fmt.Sprint("-id=n", i), "-address=lookup1", fmt.Sprint("-address=lookup", i))
		pair := func(of string) string {
			return fmt.Sprintf(" --%[1]stls-cert=tls/lookup%[2]d.pem --%[1]stls-key=tls/lookup%[2]d.key", of, i)
		}
		r.machine(fmt.Sprint("n", i), i, own.Replace(strings.Join(blocks(t, "docs/cluster.md")[0], "\n"))+
			pair("raft-")+" --raft-tls-ca=tls/ca.pem"+pair("")+" --tls-root-ca-file=tls/ca.pem --tls-required --auth-file=tls/users.toml")
	}
	r.machine("queue1", 4, strings.Join(blocks(t, "docs/nsqd.md")[0], "\n")+" --lookupd-tls --tls-cert=tls/queue1.pem --tls-key=tls/queue1.key --tls-root-ca-file=tls/ca.pem")
	r.machine("admin", 5, "nsqadmin --lookupd-http-address=https://lookup1.example.com:4161 --http-client-tls-cert=tls/operator.pem --http-client-tls-key=tls/operator.key --http-client-tls-root-ca-file=tls/ca.pem")
	harness.Eventually(t, docsLimit, "nsqd takes a message", func() error {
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
		{"curl --cacert tls/ca.pem -H 'Authorization: Bearer TOKEN' 'https://10.0.0.2:4161/lookup?topic=greetings'", `"broadcast_address":"queue1.example.com"`},
		{"curl --cacert tls/ca.pem -H 'Authorization: Bearer TOKEN' https://10.0.0.3:4161/metrics", "nsqlookupd_raft_has_leader 1"},
		{"curl 'http://10.0.0.2:4161/lookup?topic=greetings'", "TLS_REQUIRED"},
		{"curl http://10.0.0.3:4161/readyz", "ok"},
		{"curl http://10.0.0.5:4171/api/topics", `"greetings"`},
	} {
		harness.Eventually(t, docsLimit, tt.command, func() error {
			if out, err := r.try(tt.command); !strings.Contains(out, tt.want) {
				return fmt.Errorf("it says %q, %v; want %q", out, err, tt.want)
			}
			return nil
		})
	}
	breaking := blocks(t, "docs/drill-your-cluster.md")
	r.write("story", "mount --bind hosts /etc/hosts; PATH=$PWD:$PATH\n"+strings.Join(breaking[len(breaking)-1], "\n")+"\n")
	if out := r.drill("unshare --mount bash story"); !strings.Contains(out, "2 drills injected faults 2 times") {
		t.Errorf("the drill says\n%s", out)
	}
}

// TestDocsOnBreaking drills a cluster as docs/nsqdrill.md says, and another as
// docs/drill-your-cluster.md says, with its script that starts members.
func TestDocsOnBreaking(t *testing.T) {
	r := newReader(t)
	page := blocks(t, "docs/drill-your-cluster.md")
	r.env = "PATH=$PWD/bin:$PATH"
	if out := r.drill(blocks(t, "docs/nsqdrill.md")[0][0]); !strings.Contains(out, "leader-kill, 1 time") {
		t.Errorf("nsqdrill says\n%s", out)
	}
	r.write("run/start", strings.Join(page[1], "\n")+"\n")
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
	r.write("story", "chmod +x run/start; mkdir run/nsqd1 run/nsqd2\n"+
		"for name in n1 n2 n3 nsqd1 nsqd2; do run/start $name; done\n"+
		"nsqctl --lookupd-http-address=127.0.0.1:14161 cluster wait\n"+
		strings.Join(page[0], "\n")+"\n")
	// What it starts ends with it.
	out := r.drill("unshare --pid --fork --kill-child --mount-proc bash story")
	if !strings.Contains(out, "2 drills injected faults 2 times") {
		t.Errorf("the drill says\n%s", out)
	}
}

// A reader types what a page says, in a folder with bin/ and on a network of its own,
// where stock's ports are free.
type reader struct {
	t    *testing.T
	dir  string
	keys *os.File
	env  string // the line that the page has each terminal begin with
}

func newReader(t *testing.T) *reader {
	t.Parallel()
	if *harness.Against != "ours" || *harness.RaceOurs {
		t.Skip("the pages show what our programs do at their usual speed")
	}
	if os.Geteuid() != 0 {
		t.Skip("a network of its own takes root")
	}
	for _, name := range []string{"ip", "unshare", "nsenter", "iptables", "pgrep", "curl", "make"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip(err)
		}
	}
	ownNetwork(t)
	r := &reader{t: t, dir: t.TempDir(), env: ":"}
	programs, err := filepath.Abs(harness.OurBin(""))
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

// ownNetwork gives the test's thread, and what it starts, a network of its own until the test
// ends. The thread lives on: its end would end what it has started for other tests.
func ownNetwork(t *testing.T) {
	runtime.LockOSThread()
	t.Cleanup(runtime.UnlockOSThread)
	before, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		before.Close()
		t.Skipf("no network of its own: %v", err)
	}
	t.Cleanup(func() {
		defer before.Close()
		if err := unix.Setns(int(before.Fd()), unix.CLONE_NEWNET); err != nil {
			panic(fmt.Sprintf("a thread cannot leave a network namespace: %v", err))
		}
	})
}

// quietCurl keeps curl from showing its progress, as it does unless it writes to a terminal.
const quietCurl = `curl() { command curl -sS "$@"; }`

// script is a command as a terminal of the reader's runs it.
func (r *reader) script(command string) []string {
	return []string{"-c", fmt.Sprintf("cd '%s'; %s; %s; %s", r.dir, quietCurl, r.env, command)}
}

// run returns what a command prints. It may end with 1, as nsqctl does if not all is well.
func (r *reader) run(command string) string {
	r.t.Helper()
	out, err := r.try(command)
	var exit *exec.ExitError
	if err != nil && !(errors.As(err, &exit) && exit.ExitCode() == 1) {
		r.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return out
}

// drill returns what a command that ends with nsqdrill prints. All must have been decided, and nothing unsafe
// been seen. That a claim did not hold within its time (2) is for a quiet machine to judge.
func (r *reader) drill(command string) string {
	r.t.Helper()
	out, err := r.try(command)
	r.run("for run in nsqdrill-*/; do [ ! -d $run ] || mv $run '" + harness.DrillDir(r.t) + "'; done")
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

// try returns what a command prints, and an error if it does not end with 0.
func (r *reader) try(command string) (string, error) {
	cmd := exec.Command("bash", r.script(command)...)
	cmd.SysProcAttr = host.DieWithParent()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// write makes a file in the reader's folder.
func (r *reader) write(name, text string) {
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

// background starts a command in a terminal of its own.
func (r *reader) background(name, command string) *harness.Process {
	p := harness.NewProcess(r.t, name, "bash", r.script(command)...)
	p.MustStart()
	return p
}

// hosts are those that the pages speak of.
const hosts = `127.0.0.1 localhost
10.0.0.1 lookup1.example.com
10.0.0.2 lookup2.example.com
10.0.0.3 lookup3.example.com
10.0.0.4 queue1.example.com
`

// ssh and systemctl are what the pages take for granted: the first runs a command on a
// machine of the reader's, the second knows that machine's one program.
const (
	ssh = `#!/bin/sh
host=$1 && shift
dir=$(cd "$(dirname "$0")" && pwd)
exec nsenter --target "$(pgrep --parent "$(cat "$dir/$host.pid")")" --net --mount --pid sh -c "cd '$dir'; PATH='$dir':$PATH; $*"
`
	systemctl = `#!/bin/sh
case $1 in
start) sh -c 'echo $$ >/var/lib/program.pid && exec sh /var/lib/program' >>/proc/1/fd/1 2>&1 </dev/null & ;;
stop) kill "$(cat /var/lib/program.pid)" && while kill -0 "$(cat /var/lib/program.pid)" 2>/dev/null; do sleep 0.01; done ;;
kill) kill "$2" "$3" "$(cat /var/lib/program.pid)" ;;
esac
`
	sudo = `#!/bin/sh
exec "$@"
`
)

// openNetwork makes what the machines are connected by, and what they take for granted.
func (r *reader) openNetwork() {
	r.t.Helper()
	r.write("hosts", hosts)
	for name, script := range map[string]string{"ssh": ssh, "systemctl": systemctl, "sudo": sudo} {
		r.write(name, script)
		r.run("chmod +x " + name)
	}
	r.run("ip link add net type bridge && ip addr add 10.0.0.254/24 dev net && ip link set net up")
}

// machine runs a page's command on host 10.0.0.i, with a /var/lib of its own, which ssh knows by the name.
func (r *reader) machine(name string, i int, command string) {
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
	r.write(name+".pid", fmt.Sprint(host.PID()))
}

// press types a key where the cluster runs.
func (r *reader) press(key string) {
	if _, err := fmt.Fprintln(r.keys, key); err != nil {
		r.t.Fatal(err)
	}
}

// follow runs the commands of a block, each behind a "$", and wants what it shows.
func (r *reader) follow(block []string) {
	r.t.Helper()
	for len(block) > 0 {
		command, ok := strings.CutPrefix(block[0], "$ ")
		if !ok {
			r.t.Fatalf("no command: %q", block[0])
		}
		shown := block[1:]
		if next := slices.IndexFunc(shown, func(line string) bool { return strings.HasPrefix(line, "$ ") }); next >= 0 {
			shown = shown[:next]
		}
		harness.Eventually(r.t, docsLimit, command, func() error {
			out, err := r.try(command) // which may not end with 0, as nsqctl if not all is well
			if diff := cmp.Diff(shape(shown), shape(strings.Split(out, "\n"))); diff != "" {
				return fmt.Errorf("-shown +printed (%v):\n%s", err, diff)
			}
			return nil
		})
		block = block[1+len(shown):]
	}
}

// wantSaid waits until a process has said all lines of a block, in any order.
func (r *reader) wantSaid(p *harness.Process, block []string) {
	r.t.Helper()
	harness.Eventually(r.t, docsLimit, p.Name, func() error {
		log, err := os.ReadFile(p.Log)
		if err != nil {
			return err
		}
		said := shape(strings.Split(string(log), "\n"))
		for _, line := range shape(block) {
			if !slices.Contains(said, line) {
				return fmt.Errorf("it does not say %q, but\n%s", line, log)
			}
		}
		return nil
	})
}

// blocks returns the lines of each fenced block of a page, without its empty ones.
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

// What differs from run to run: figures with their units, hashes, and which of the members.
var (
	varying = regexp.MustCompile(`\([0-9a-f]{8}\)|(([0-9]+[dhm])*[0-9][0-9.,:]*( ?(ns|µs|ms|s|m|h|[KMGT]?iB|B)\b)?)+|(^| )-( |$)`)
	spaces  = regexp.MustCompile(` +`)
	// slowDisk matches the problem that nsqctl status reports on a busy machine, with its details.
	slowDisk = regexp.MustCompile(`(?m)^.*The disk of member n\d is slow.*(?:\n +(?:evidence|since|hint|run):.*)*`)
)

// shape returns what of the lines is the same in every run, in order of the alphabet:
// another member may lead than in the page.
func shape(lines []string) []string {
	host, _ := os.Hostname()
	var shapes []string
	for line := range strings.SplitSeq(slowDisk.ReplaceAllString(strings.Join(lines, "\n"), ""), "\n") {
		line = strings.ReplaceAll(line, " "+host+" ", " vm ")
		line = spaces.ReplaceAllString(line, " ")
		line = strings.ReplaceAll(line, " slow disk ", " up ")
		line = varying.ReplaceAllString(line, " 0 ")
		if line = strings.TrimSpace(spaces.ReplaceAllString(line, " ")); line != "" {
			shapes = append(shapes, line)
		}
	}
	slices.Sort(shapes)
	return shapes
}
