package harness

import (
	"errors"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"
)

// An Operator reads the output of `nsqctl status` and follows its advice.
type Operator struct {
	T        *testing.T
	Lookupds []string  // HTTP addresses passed to nsqctl
	Flags    []string  // additional flags for nsqctl status
	Admin    string    // HTTP address of an nsqadmin, for problems that need history; "": none
	Advice   string    // the current advice
	Followed *sync.Map // set of all advice passed to AwaitProblem
}

// AdviceLimit bounds the time until a problem is reported, and until it is no longer reported.
const AdviceLimit = 40 * time.Second

// Status returns the exit code and output of `nsqctl status`.
func (o *Operator) Status() (code int, output string) {
	o.T.Helper()
	code, stdout, stderr := NSQCtl(o.T, o.Lookupds, append([]string{"status"}, o.Flags...)...)
	return code, stdout + stderr
}

// adminStatus returns nsqadmin's health level and its problems, formatted as nsqctl prints them.
// The level is "ok" if there is no problem that is not silenced.
func (o *Operator) adminStatus() (level, output string) {
	var overview struct {
		Verdict struct {
			Level    string
			Problems []struct{ Text, Why, Do string }
		}
	}
	if err := Get(o.Admin, "/api/overview", &overview); err != nil {
		return "", err.Error()
	}
	for _, p := range overview.Verdict.Problems {
		output += p.Text + " " + p.Why + "\n  -> " + p.Do + "\n"
	}
	return overview.Verdict.Level, output
}

// Await waits up to AdviceLimit until check reports ok. On a timeout, the test fails with the last
// value of seen.
func (o *Operator) Await(what string, check func() (seen string, ok bool)) {
	o.T.Helper()
	Eventually(o.T, AdviceLimit, what, func() error {
		seen, ok := check()
		if ok {
			return nil
		}
		time.Sleep(200 * time.Millisecond) // checks are expensive
		return errors.New(seen)
	})
}

// AwaitProblem waits until problem is reported with advice, by nsqadmin if Admin is set and
// otherwise by nsqctl. It makes advice the current advice.
func (o *Operator) AwaitProblem(problem, advice string) {
	o.T.Helper()
	o.Advice = advice
	o.Followed.Store(advice, true)
	reported := regexp.MustCompile(regexp.QuoteMeta(problem) + `.*\n(  since: .*\n)? *(->|hint:) +` + regexp.QuoteMeta(advice) + `\n`)
	o.Await(problem+"\n-> "+advice, func() (output string, ok bool) {
		if o.Admin != "" {
			_, output = o.adminStatus()
		} else {
			_, output = o.Status()
		}
		return output, reported.MatchString(strings.ReplaceAll(output, "\n  evidence:", ""))
	})
}

// AwaitHealthy waits until no problem is reported and nsqctl no longer gives the current advice.
func (o *Operator) AwaitHealthy() {
	o.T.Helper()
	o.Await("no problem is reported", func() (string, bool) {
		code, output := o.Status()
		ok := code == 0 && (strings.HasPrefix(output, "All is well\n") || strings.HasPrefix(output, "No problems found;")) && (o.Advice == "" || !strings.Contains(output, o.Advice))
		if o.Admin != "" {
			level, more := o.adminStatus()
			ok = ok && level == "ok"
			output += "nsqadmin: " + level + "\n" + more
		}
		return output, ok
	})
	o.Advice = ""
}

// AwaitSilenced waits until the only problem is a silenced one whose text starts with problem.
func (o *Operator) AwaitSilenced(problem string) {
	o.T.Helper()
	o.Await("only a silenced problem is reported", func() (string, bool) {
		code, output := o.Status()
		level, more := o.adminStatus()
		return output + more, code == 0 && level == "ok" && strings.HasPrefix(output, "Nothing new is wrong, and 1 problem is silenced: "+problem)
	})
	o.Advice = ""
}

// NSQCtl runs nsqctl with the space-separated arguments in command. It fails the test unless the
// exit status is 0.
func (o *Operator) NSQCtl(command string) {
	o.T.Helper()
	if code, stdout, stderr := NSQCtl(o.T, o.Lookupds, strings.Fields(command)...); code != 0 {
		o.T.Fatalf("nsqctl %s: code %d\n%s%s", command, code, stdout, stderr)
	}
}

// Silence silences problems of the given kind in nsqadmin for a day.
func (o *Operator) Silence(kind string) {
	o.T.Helper()
	resp, err := Client.PostForm("http://"+o.Admin+"/known", url.Values{"kind": {kind}, "for": {"a day"}})
	if err != nil {
		o.T.Fatal(err)
	}
	resp.Body.Close()
	if resp.StatusCode != http.StatusSeeOther {
		o.T.Fatalf("POST /known returned %s, want 303", resp.Status)
	}
}

// RunAdvised runs the nsqctl command that the current advice names, with rest as further arguments.
func (o *Operator) RunAdvised(rest string) {
	o.T.Helper()
	_, advised, _ := strings.Cut(o.Advice, "`nsqctl ")
	command, _, ok := strings.Cut(advised, "`")
	if !ok {
		o.T.Fatalf("no command in %q", o.Advice)
	}
	o.NSQCtl(command + " " + rest)
}

// Restart restarts p with the changed flags. It fails the test unless the current advice mentions
// each of them.
func (o *Operator) Restart(p *Process, changed ...string) {
	o.T.Helper()
	o.WantNamed(changed...)
	p.Restart(changed...)
}

// WantNamed fails the test unless the current advice mentions the name of each of flags.
func (o *Operator) WantNamed(flags ...string) {
	o.T.Helper()
	for _, f := range flags {
		if name, _, _ := strings.Cut(f, "="); !strings.Contains(o.Advice, name) {
			o.T.Fatalf("%s is not in %q", name, o.Advice)
		}
	}
}

// Connect connects a consumer to an nsqd, unless it is already connected.
func (o *Operator) Connect(c *nsq.Consumer, d *NSQD) {
	o.T.Helper()
	if err := c.ConnectToNSQD(d.TCP); err != nil && !errors.Is(err, nsq.ErrAlreadyConnected) { // go-nsq also reconnects automatically
		o.T.Fatal(err)
	}
}
