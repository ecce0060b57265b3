package interop

import (
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

// TestAdvice brings systems that are well into trouble, reads what is said of it, does exactly
// what it advises, and wants to be told that all is well again.
func TestAdvice(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	stories := map[string]func(*operator){
		"members":              adviceOnMembers,
		"a cluster that grows": adviceOnGrowing,
		"links and names":      adviceOnNetworks,
		"nsqds":                adviceOnNSQDs,
		"an nsqd that went":    adviceOnGone,
		"copies":               adviceOnCopies,
		"certificates":         adviceOnCertificates,
		"consumers":            adviceOnConsumers,
		"registry pauses":      adviceOnRegistryPauses,
		"a member that moves":  adviceOnMoving,
		"disks":                adviceOnDisks,
		"stock nsqlookupds":    adviceOnStock,
	}
	var done atomic.Int32
	var heeded sync.Map
	for name, live := range stories {
		t.Run(name, func(t *testing.T) {
			live(&operator{t: t, heeded: &heeded})
			done.Add(1)
		})
	}
	t.Cleanup(func() { // when the stories, which run in parallel, have ended
		if int(done.Load()) == len(stories) {
			wantAllHeeded(t, &heeded)
		}
	})
}

// unheeded is advice that no story follows, with the reason.
var unheeded = map[string]string{
	"The member catches up automatically once it can reach the leader. If it does not, check its log.":                            "it has, before anybody can look",
	"Some members are catching up or unhealthy; `nsqctl cluster status` shows which. This usually resolves without intervention.": "it is, before anybody can look",
	"Synchronize the clocks with NTP.": "a clock of its own takes a machine",
	"Check for a slow disk, packet loss or CPU starvation. The members' logs show the reason for the elections.":                                                                                                              "it is told for ten minutes",
	"This is normal if each message takes this long to process. Otherwise, check whether the consumers are hung.":                                                                                                             "it is told after five minutes",
	"The consumers are hung, or take this long to process each message. Check their logs.":                                                                                                                                    "it is told after five minutes",
	"The consumers should have discovered this nsqd by now. Configure them with the nsqlookupds that list it, instead of fixed nsqd addresses or other nsqlookupds. Check that they can reach it at its --broadcast-address.": "it is told after two minutes",
	"The consumers are probably hung: nsqd disconnects an unresponsive consumer even if its process is running. Check their logs and restart them.":                                                                           "it takes two minutes",
	"If the end of its log shows that the drain completed, no action is needed. Otherwise, start it again.":                                                                                                                   "whether it is told depends on when nsqadmin asks",
	"Messages are published faster than the consumers finish them. Add consumers, or raise their max-in-flight setting.":                                                                                                      "it is told after a minute, and for some",
	"Let consumers reduce the backlog, or add disk space.":                                                                                                                                                                    "it is told after half an hour",
	"If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl topic unpause`.":                                                                                                                                "it is told of a backlog, and after an hour",
	"If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl channel unpause`.":                                                                                                                              "it is told of a backlog, and after an hour",
	"Run `nsqctl debug bundle` to collect data for a bug report. Then stop the member whose registry differs from the others, and let it rejoin with an empty --data-path.":                                                   "it cannot be brought about",
}

// wantAllHeeded wants all advice that the judge's situations end with to be in heeded or unheeded.
func wantAllHeeded(t *testing.T, heeded *sync.Map) {
	situations, err := os.ReadFile("../internal/judge/testdata/situations.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(situations)) {
		advice, ok := strings.CutPrefix(strings.TrimSpace(line), "-> ")
		if _, done := heeded.Load(advice); ok && !done && unheeded[advice] == "" {
			t.Errorf("nobody has followed the advice %q", advice)
		}
	}
}

// TestWellMeanwhile wants no alarm while nothing is wrong: as soon as a cluster is there, while it
// grows and shrinks, and after each step of an upgrade.
func TestWellMeanwhile(t *testing.T) {
	skipWithoutOurs(t)
	t.Parallel()
	c := startSwiftCluster(t)
	o := &operator{t: t, lookupds: httpAddrs(c.nodes), admin: startOurAdmin(t, httpAddrs(c.nodes)...)}
	wantWell := func(when string) {
		t.Helper()
		var said string
		for range 3 { // on a busy machine an answer may come too late
			code := 0
			if code, said = o.status(); code == 0 {
				return
			}
		}
		t.Errorf("%s it says\n%s", when, said)
	}
	wantWell("as soon as all are ready")
	first := startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	wantWell("with a first nsqd")
	first.publish("orders", "x")
	orders := consumer(t, "orders", func(*nsq.Message) error { return nil })
	o.connect(orders, first)
	eventually(t, seenTimeout, "the message is finished", first.empty("orders", "c", 1))
	second := startNSQDOf(t, "ours", tcpAddrs(c.nodes)...)
	wantWell("scaled out")
	for _, n := range c.nodes {
		n.stop()
		n.start()
		c.waitsWell()
		wantWell(n.id + " was upgraded")
	}
	second.stop()
	second.start()
	awaitPing(t, second.process, second.http)
	wantWell("an nsqd was upgraded")
	o.nsqctl("nsqd drain " + first.http + " --yes")
	wantWell("an nsqd drains")
	orders.Stop()
	first.ends(0)
	wantWell("scaled in")
	o.well() // in nsqadmin, too, which remembers all of it
}

// An operator knows of an NSQ what `nsqctl status` says, and does what it advises.
type operator struct {
	t        *testing.T
	lookupds []string  // HTTP addresses that nsqctl is given
	flags    []string  // of nsqctl status
	admin    string    // HTTP address of an nsqadmin, which remembers; empty: there is none
	advice   string    // that is being followed
	heeded   *sync.Map // all that was
}

// adviceLimit bounds how long it takes until a problem is told, and until it is over.
const adviceLimit = 40 * time.Second

// status is what nsqctl says.
func (o *operator) status() (code int, said string) {
	o.t.Helper()
	code, stdout, stderr := nsqctl(o.t, o.lookupds, append([]string{"status"}, o.flags...)...)
	return code, stdout + stderr
}

// remembered is what nsqadmin says: its level, which is "ok" if all is well or known, and the problems
// as nsqctl prints them.
func (o *operator) remembered() (level, said string) {
	var overview struct {
		Verdict struct {
			Level    string
			Problems []struct{ Text, Why, Do string }
		}
	}
	if err := get(o.admin, "/api/overview", &overview); err != nil {
		return "", err.Error()
	}
	for _, p := range overview.Verdict.Problems {
		said += p.Text + " " + p.Why + "\n  -> " + p.Do + "\n"
	}
	return overview.Verdict.Level, said
}

// await waits until check has nothing to say, which returns what it has seen.
func (o *operator) await(what string, check func() (seen string, ok bool)) {
	o.t.Helper()
	eventually(o.t, adviceLimit, what, func() error {
		seen, ok := check()
		if ok {
			return nil
		}
		time.Sleep(200 * time.Millisecond) // each question costs
		return errors.New(seen)
	})
}

// sees waits for a problem and its advice, which is followed from now on.
func (o *operator) sees(problem, advice string) {
	o.t.Helper()
	o.advice = advice
	o.heeded.Store(advice, true)
	told := regexp.MustCompile(regexp.QuoteMeta(problem) + `.*\n *(->|hint:) ` + regexp.QuoteMeta(advice) + `\n`)
	o.await(problem+"\n-> "+advice, func() (said string, ok bool) {
		if o.admin != "" {
			_, said = o.remembered()
		} else {
			_, said = o.status()
		}
		return said, told.MatchString(said)
	})
}

// well waits until all is, and nsqctl does not give the last advice any more.
func (o *operator) well() {
	o.t.Helper()
	o.await("all is well", func() (string, bool) {
		code, said := o.status()
		ok := code == 0 && strings.HasPrefix(said, "All is well\n") && (o.advice == "" || !strings.Contains(said, o.advice))
		if o.admin != "" {
			level, more := o.remembered()
			ok = ok && level == "ok"
			said += "nsqadmin: " + level + "\n" + more
		}
		return said, ok
	})
	o.advice = ""
}

// calm waits until nothing is wrong but one problem that is known, which begins so.
func (o *operator) calm(known string) {
	o.t.Helper()
	o.await("nothing new is wrong", func() (string, bool) {
		code, said := o.status()
		level, more := o.remembered()
		return said + more, code == 0 && level == "ok" && strings.HasPrefix(said, "Nothing new is wrong, and 1 problem is silenced: "+known)
	})
	o.advice = ""
}

// nsqctl runs a command, which has to succeed.
func (o *operator) nsqctl(command string) {
	o.t.Helper()
	if code, stdout, stderr := nsqctl(o.t, o.lookupds, strings.Fields(command)...); code != 0 {
		o.t.Fatalf("nsqctl %s: code %d\n%s%s", command, code, stdout, stderr)
	}
}

// knows says in nsqadmin that problems of that kind are known.
func (o *operator) knows(kind string) {
	o.t.Helper()
	resp, err := client.PostForm("http://"+o.admin+"/known", url.Values{"kind": {kind}, "for": {"a day"}})
	if err != nil {
		o.t.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusSeeOther {
		o.t.Fatalf("nsqadmin answers %s", resp.Status)
	}
}

// types runs the nsqctl command that the advice names, with what it leaves to the reader.
func (o *operator) types(rest string) {
	o.t.Helper()
	_, advised, _ := strings.Cut(o.advice, "`nsqctl ")
	command, _, ok := strings.Cut(advised, "`")
	if !ok {
		o.t.Fatalf("no command in %q", o.advice)
	}
	o.nsqctl(command + " " + rest)
}

// restarts starts a daemon with other flags, which the advice has to name.
func (o *operator) restarts(p *process, changed ...string) {
	o.t.Helper()
	o.wantNamed(changed...)
	p.restart(changed...)
}

// restart starts a process with other flags, whether it runs or not.
func (p *process) restart(changed ...string) {
	p.t.Helper()
	if p.Started() {
		p.stop()
	}
	p.Args = (&node{process: p}).with(changed...)
	p.start()
}

// wantNamed fails the test unless the advice names the flags.
func (o *operator) wantNamed(flags ...string) {
	o.t.Helper()
	for _, f := range flags {
		if name, _, _ := strings.Cut(f, "="); !strings.Contains(o.advice, name) {
			o.t.Fatalf("%s is not in %q", name, o.advice)
		}
	}
}

// startSwiftCluster is startCluster on disks that are never slow.
func startSwiftCluster(t *testing.T) *cluster {
	t.Helper()
	c := newCluster(t, func(id string) string { return filepath.Join(memoryDir(t), id) })
	for _, n := range c.nodes {
		n.start()
	}
	c.waitReady(c.nodes...)
	return c
}
