//go:build long

package production

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

const (
	// alertSpeedup divides Prometheus's scrape and evaluation intervals, and the "for" of each
	// alert. The ranges in the expressions and the daemons' own windows are unchanged.
	alertSpeedup = 10
	// steadyFor is how long a verdict must last. A healthy one must last twice as long, which
	// exceeds the scaled "for: 2m".
	steadyFor = 7 * time.Second
	// minimumScore is the percentage of situations that must be right in all three tools.
	minimumScore = 90
)

// TestOperatorSituations causes and repairs each situation on one cluster, and compares the
// applications' experience with nsqctl, nsqadmin and the alerts. No tool may call an outage healthy.
// The environment variable SITUATIONS selects situations by a regular expression.
func TestOperatorSituations(t *testing.T) {
	requireDebianServices(t)
	pattern, err := regexp.Compile(os.Getenv("SITUATIONS"))
	must(t, err)
	selected := slices.DeleteFunc(slices.Clone(situations), func(s situation) bool { return !pattern.MatchString(s.name) })
	if len(selected) == 0 {
		t.Fatalf("SITUATIONS=%s matches no situation", pattern)
	}

	isolated(t, func(s *site) {
		o := startOperation(s)
		var missed []string
		for i, current := range selected {
			next := situation{want: healthy}
			if i+1 < len(selected) {
				next = selected[i+1]
			}
			reported := o.run(current)
			if recovered := o.awaitRecovery(next); !reported || !recovered {
				missed = append(missed, current.name)
			}
		}

		right := len(selected) - len(missed)
		t.Logf("%d of %d situations are right in all three tools; missed: %v", right, len(selected), missed)
		if right*100 < minimumScore*len(selected) {
			t.Errorf("want at least %d%%", minimumScore)
		}

		o.apps.stop("shop")
		harness.Eventually(t, limit, "the delivery of all acknowledged orders", func() error {
			if missing := o.apps.orders.missing("billing"); len(missing) > 0 {
				return fmt.Errorf("%d are missing", len(missing))
			}
			return nil
		})
		t.Logf("all %d acknowledged orders were delivered", len(o.apps.orders.acknowledged))
	})
}

// An operation is the recipe's cluster with running applications.
type operation struct {
	*site
	admin *machine
	apps  *applications
}

func startOperation(s *site) *operation {
	o := &operation{site: s, admin: s.machines["admin"]}
	for n := 1; n <= 3; n++ {
		o.host(n).run("for d in /var/lib/{nsqd,nsqlookupd}; do mkdir $d; mount -t tmpfs -o size=16G data $d; done")
	}
	o.admin.run("touch " + packageFile)
	s.followAll(recipePage, recipeSteps[:4]...)
	o.speedUpAlerts()
	o.admin.run("systemctl restart prometheus")

	o.permit("web --publish=clicks")
	o.permit("billing --subscribe=orders,clicks")
	o.setProxyCertificate("tls/web")
	o.admin.await("curl -s http://127.0.0.1:9090/api/v1/query -d 'query=sum(up)'", `,"6"\]`)
	o.apps = startApplications(s)
	if !o.awaitRecovery(situation{want: healthy}) {
		s.t.Fatal("the new cluster is not healthy")
	}
	return o
}

func (o *operation) speedUpAlerts() {
	setting := regexp.MustCompile(`(?m)^ *(for|scrape_interval|evaluation_interval): \w+`)
	for _, file := range []string{"admin/etc/prometheus/prometheus.yml", "admin/etc/prometheus/alerts.yaml"} {
		o.write(file, setting.ReplaceAllStringFunc(o.read(o.dir+"/"+file), func(line string) string {
			key, value, _ := strings.Cut(line, ": ")
			d, err := time.ParseDuration(value)
			must(o.t, err)
			return fmt.Sprintf("%s: %dms", key, d.Milliseconds()/alertSpeedup)
		}))
	}
}

func (o *operation) host(n int) *machine { return o.machines[fmt.Sprint("nsq", n)] }

// install copies a file from tls/ to the three hosts.
func (o *operation) install(file string) {
	o.admin.run(fmt.Sprintf("for host in $HOSTS; do scp tls/%s $host:; ssh $host install -o nsq -m 400 -t /etc/nsq %[1]s; done", file))
}

// permit runs application.sh with arguments, and installs the permissions.
func (o *operation) permit(arguments string) {
	o.admin.run("/usr/share/nsqraft/production/application.sh " + arguments)
	o.install("users.toml")
}

func (o *operation) signal(service string, sig syscall.Signal, hosts ...int) {
	for _, n := range hosts {
		must(o.t, o.host(n).services[service].Signal(sig))
	}
}

// An observation is what the applications and the tools report at one time.
type observation struct {
	stopped  outage
	verdicts []verdict
}

func (o observation) String() string {
	text := fmt.Sprintf("stopped at the clients: %+v", o.stopped)
	for _, v := range o.verdicts {
		text += "\n" + v.String()
	}
	return text
}

// watch observes until the applications have had the outage stops, and no verdict has been wrong,
// for the duration steady. It fails if such a period does not begin within limit.
func (o *operation) watch(stops outage, steady time.Duration, wrong func(verdict) bool) (last observation, ok bool) {
	var since time.Time
	for deadline := time.Now().Add(limit); !since.IsZero() || time.Now().Before(deadline); time.Sleep(time.Second) {
		last.verdicts = []verdict{nsqctlVerdict(o.admin), nsqadminVerdict(o.admin), prometheusVerdict(o.admin)}
		last.stopped = o.apps.outage()
		switch {
		case last.stopped != stops || slices.ContainsFunc(last.verdicts, wrong):
			since = time.Time{}
		case since.IsZero():
			since = time.Now()
		case time.Since(since) >= steady:
			return last, true
		}
	}
	return last, false
}

// run causes and repairs s, and reports whether all tools described it. A harmless situation must
// not cause even a brief alarm.
func (o *operation) run(s situation) bool {
	steady := steadyFor
	if s.want == healthy {
		steady *= 2
	}
	start := time.Now()
	s.cause(o)
	falseAlarm := false
	last, right := o.watch(s.stops, steady, func(v verdict) bool {
		if s.want == healthy && v.overall != healthy && !falseAlarm {
			falseAlarm = true
			o.t.Logf("false alarm of %s", v)
		}
		return !v.describes(s)
	})
	right = right && !falseAlarm

	o.t.Logf("situation %s: want %s, right: %t, after %.0f s\n%s", s.name, s.want, right, time.Since(start).Seconds(), last)
	for _, v := range last.verdicts {
		if last.stopped != (outage{}) && v.overall == healthy {
			o.t.Errorf("%s: %s calls an outage healthy", s.name, v.tool)
		}
	}
	if s.repair != nil {
		s.repair(o)
	}
	return right
}

// awaitRecovery waits until the applications work, and no remaining problem could hide next or be
// mistaken for it. Other problems may remain, because refusals stay reported for about a minute.
func (o *operation) awaitRecovery(next situation) bool {
	start := time.Now()
	last, ok := o.watch(outage{}, 0, func(v verdict) bool {
		return v.overall > next.want || (next.want != healthy && v.describes(next))
	})
	o.t.Logf("recovered: %t, after %.0f s", ok, time.Since(start).Seconds())
	if !ok {
		o.t.Log(last)
	}
	return ok
}
