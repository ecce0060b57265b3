package ops

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A readme holds the commands of README.md, and the output that it shows.
type readme struct {
	publish, lookup, consume string
	response                 string // of the lookup, without some fields
	drill                    string
	verdict                  []string
	start, stop              string // a cluster, by hand
}

func readREADME(t *testing.T) readme {
	t.Helper()
	page := blocks(t, "README.md")
	if len(page) != 7 || len(page[1]) != 3 {
		t.Fatalf("README.md shows %q; want 7 blocks, the second with a publish, a lookup and a consumer", page)
	}
	if !slices.Equal(page[0], []string{"make run"}) {
		t.Errorf("the first block is %q; want only make run, which reads any further pasted line as keys", page[0])
	}
	for _, line := range slices.Concat(page...) {
		if strings.Contains(line, " # ") {
			t.Errorf("an interactive zsh does not accept the comment in %q", line)
		}
	}
	text, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}

	return readme{
		publish: page[1][0], lookup: page[1][1], consume: page[1][2], response: page[2][0],
		drill: page[4][0], verdict: page[5],
		start: strings.Join(page[6], "\n"), stop: string(regexp.MustCompile(`kill "[^"]+"`).Find(text)),
	}
}

func TestREADMEQuickStartAndDrillWorkWithoutRoot(t *testing.T) {
	r, page := newUnprivilegedSandbox(t), readREADME(t)
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	r.write("Makefile", string(makefile))

	dev := r.background("make", "exec make --assume-old=build run <keys")
	harness.Eventually(t, docsLimit, "the cluster is ready", dev.Logs("Ready in", 0))
	r.quickStart()
	r.press("k")
	harness.Eventually(t, docsLimit, "the leader is killed", dev.Logs("killed n1 (leader)", 0))
	if out := r.run(page.lookup); !strings.Contains(out, `"tcp_port":4150`) {
		t.Errorf("the lookup does not list the nsqd after the leader was killed: %s", out)
	}

	// A reader starts the drill while the first cluster still runs. In a pipe, it lists each invariant.
	out := r.drill(page.drill)
	printed := shape(strings.Split(out, "\n"))
	// A busy machine can miss a bound. That changes the first line, and appends the causes of failed lookups.
	for _, line := range shape(page.verdict[1:]) {
		if !slices.ContainsFunc(printed, func(p string) bool { return p == line || strings.HasPrefix(p, line+" (") }) {
			t.Errorf("the drill's output lacks %q:\n%s", line, out)
		}
	}
	// The number of tested invariants varies, because only a slow election tests those of the overlay.
	passed := !regexp.MustCompile(`(?m)^(missed|inconclusive|violated) `).MatchString(out)
	if passed && !slices.Contains(printed, shape(page.verdict[:1])[0]) {
		t.Errorf("the drill has passed, but its output lacks a line like %q:\n%s", page.verdict[0], out)
	}

	r.press("q")
	if status, err := dev.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("make run exited with %d, %v; want 0", status, err)
	}
}

func TestREADMEClusterByHandSurvivesAMemberWithoutRoot(t *testing.T) {
	r, page := newUnprivilegedSandbox(t), readREADME(t)
	shell := r.background("shell", page.start+` && echo "the cluster has started"
		while read -r command; do eval "$command"; done <keys`)
	harness.Eventually(t, docsLimit, "the cluster starts", shell.Logs("the cluster has started", 0))
	r.quickStart()
	r.wantListed("demo", 4150)

	r.press("kill -9 %1; wait %1; echo n1 is dead")
	harness.Eventually(t, docsLimit, "n1 is killed", shell.Logs("n1 is dead\n", 0))
	r.run(strings.Replace(page.publish, "demo", "second", 1))
	r.wantHello(strings.Replace(page.consume, "demo", "second", 1))

	r.press(page.stop + "; wait; exit 0")
	if status, err := shell.Wait(docsLimit); err != nil || status != 0 {
		t.Errorf("after %q, the shell exited with %d, %v; want 0", page.stop, status, err)
	}
}

// asNobody runs the script in $0 without privileges. The PID namespace ends all its processes.
const asNobody = `exec unshare --pid --fork --kill-child --mount-proc \
	setpriv --reuid=65534 --regid=65534 --clear-groups --pdeathsig=keep bash -c "$0"`

// newUnprivilegedSandbox returns a sandbox whose commands run as the user nobody.
func newUnprivilegedSandbox(t *testing.T) *sandbox {
	r := newSandbox(t)
	if out, err := r.try("chown 65534 . && chmod o+x '" + filepath.Dir(r.dir) + "'"); err != nil {
		t.Fatalf("give the directory to nobody: %v\n%s", err, out)
	}
	r.unprivileged, r.env = true, "export HOME=$PWD TMPDIR=$PWD SHELL=/bin/bash"
	return r
}

// quickStart runs the README's publish, lookup and consumer on a new cluster.
func (r *sandbox) quickStart() {
	r.t.Helper()
	page := readREADME(r.t)
	if out := r.run(page.publish); out != "OK\n" {
		r.t.Fatalf("%s\n%s", page.publish, out)
	}

	harness.Eventually(r.t, docsLimit, page.lookup, func() error { // registration is asynchronous
		out := r.run(page.lookup)
		for _, field := range regexp.MustCompile(`[^{},]+`).FindAllString(page.response, -1) {
			if !strings.Contains(out, field) {
				return fmt.Errorf("the response lacks %s: %s", field, out)
			}
		}
		return nil
	})
	r.wantHello(page.consume)
}

// wantHello runs a consumer, which must print the README's message and exit.
func (r *sandbox) wantHello(command string) {
	r.t.Helper()
	consumer := r.background("nsq_tail", "exec "+command)
	harness.Eventually(r.t, docsLimit, command, consumer.Logs("hello\n", 0))
	if status, err := consumer.Wait(docsLimit); err != nil || status != 0 {
		r.t.Fatalf("%s exited with %d, %v", command, status, err)
	}
}
