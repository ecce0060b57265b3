package ops

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/interop/internal/harness"
)

// setPolicy stores a policy, given as JSON. It waits until the members have reported their features.
func setPolicy(t *testing.T, lookupd, policy string) {
	t.Helper()
	harness.Eventually(t, harness.AdviceLimit, "the policy is stored", func() error {
		a, err := harness.Request("POST", lookupd, "/policy/set", policy)
		if err == nil && a.Status != http.StatusOK {
			err = fmt.Errorf("%d %s", a.Status, a.Body)
		}
		return err
	})
}

// wantAlertsAndStatus waits until the alerts fire, and until a single nsqctl call reports the same
// problems with the same severities. It returns the commands that nsqctl suggests, by kind.
func (d *alertTest) wantAlertsAndStatus(lookupd string, alerts ...string) map[string]string {
	d.t.Helper()
	var want []string
	for _, a := range d.awaitAlerts(3*time.Minute, alerts...) {
		want = append(want, a.severity+" "+a.problem)
	}
	slices.Sort(want)
	commands := make(map[string]string)
	harness.Eventually(d.t, alertLimit, "nsqctl status reports the same problems", func() error {
		var status struct {
			Problems []struct{ Severity, Kind, Command string }
		}
		_, out, _ := harness.NSQCtl(d.t, []string{lookupd}, "status", "-o", "json")
		if err := json.Unmarshal([]byte(out), &status); err != nil {
			return err
		}
		var got []string
		for _, p := range status.Problems {
			got, commands[p.Kind] = append(got, p.Severity+" "+p.Kind), p.Command
		}
		slices.Sort(got)
		if !slices.Equal(slices.Compact(got), want) {
			return fmt.Errorf("it reports %q, want %q", got, want)
		}
		return nil
	})
	return commands
}

func alertsOnPolicies(d *alertTest) {
	c := harness.StartMemoryCluster(d.t)
	lookupd := c.Nodes[0].HTTP
	q := harness.StartNSQDWith(d.t, "ours", nil, harness.TCPAddrs(c.Nodes)...)
	d.addTargets("nsqlookupd-eu", harness.HTTPAddrs(c.Nodes)...)
	d.addTargets("nsqd-eu", q.HTTP)
	enforce := func(policy string) {
		setPolicy(d.t, lookupd, policy)
		harness.Eventually(d.t, alertLimit, "nsqd has the policy", func() error {
			d.pass(time.Minute)
			if len(d.query("max(nsqd_policy_revision) == max(nsqlookupd_policy_revision)")) == 0 || len(d.query("count(count_values('r', nsqlookupd_policy_revision)) == 1")) == 0 {
				return fmt.Errorf("the revisions differ")
			}
			return nil
		})
	}
	consumer := harness.Consumer(d.t, "t", func(m *nsq.Message) error {
		m.RequeueWithoutBackoff(0)
		return nil
	})
	if err := consumer.ConnectToNSQD(q.TCP); err != nil {
		d.t.Fatal(err)
	}
	enforce(`{"topic":"t","max_attempts":2,"dead_letter_topic":"dead"}`)
	d.wantAlertsAndStatus(lookupd)

	q.Publish("t", "poison")
	d.wantAlertsAndStatus(lookupd, "NSQDeadLetters", "NSQPolicyRemovals")

	enforce(`{"topic":"dead","max_depth":1}`)
	for range 5 {
		if a, err := harness.Request("POST", q.HTTP, "/pub?topic=dead", "x"); err != nil || a.Status != http.StatusTooManyRequests {
			d.t.Fatalf("publish to a full topic: %+v, %v", a, err)
		}
	}
	q.Publish("t", "poison")
	commands := d.wantAlertsAndStatus(lookupd, "NSQDeadLetters", "NSQDeadLettersBlocked", "NSQPolicyRemovals", "NSQQueueFull")
	if want := "nsqctl redrive dead "; !strings.HasPrefix(commands["dead-letters"], want) {
		d.t.Errorf("the command for dead letters is %q, want %q", commands["dead-letters"], want)
	}
	commands["dead-letters"] += " --yes"
	for kind, command := range commands {
		if code, out, errs := harness.NSQCtl(d.t, nil, strings.Fields(command)[1:]...); code != 0 {
			d.t.Errorf("%s: %s exits with %d: %s%s", kind, command, code, out, errs)
		}
	}

	// The counter of a new policy is above 0 in its first sample.
	dropping := func(a firing) bool { return a.summary == "A policy has removed or rejected messages of topic logs." }
	harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=logs", "1\n2")
	enforce(`{"topic":"logs","max_depth":1,"overflow":"drop-oldest"}`)
	harness.Eventually(d.t, alertLimit, "the dropped message is reported", func() error {
		if fire := d.pass(time.Minute); !slices.ContainsFunc(fire, dropping) {
			return fmt.Errorf("the firing alerts are %q", fire)
		}
		return nil
	})

	// An nsqd without nsqlookupds has no policies. That is a problem only in a job of this cluster.
	clear(d.targets)
	clear(d.series)
	d.addTargets("nsqlookupd-eu", harness.HTTPAddrs(c.Nodes)...)
	d.addTargets("nsqd-us", harness.StartNSQDWith(d.t, "ours", nil).HTTP)
	d.awaitNoAlerts()
	d.addTargets("nsqd-eu", harness.StartNSQDWith(d.t, "ours", nil).HTTP)
	d.awaitAlerts(3*time.Minute, "NSQPoliciesNotEnforced")
}

// startWithPolicies starts a cluster and n nsqds that Prometheus scrapes, and waits until they have the policies.
func (d *alertTest) startWithPolicies(n int, policies ...string) (lookupd string, nsqds []*harness.NSQD) {
	c := harness.StartMemoryCluster(d.t)
	for _, policy := range policies {
		setPolicy(d.t, c.Nodes[0].HTTP, policy)
	}
	for range n {
		q := harness.StartNSQDWith(d.t, "ours", nil, harness.TCPAddrs(c.Nodes)...)
		d.addTargets("nsqd", q.HTTP)
		harness.Eventually(d.t, alertLimit, "nsqd has the policies", func() error {
			var doc struct{ Policies []json.RawMessage }
			if err := harness.Get(q.HTTP, "/policies", &doc); err != nil || len(doc.Policies) == len(policies) {
				return err
			}
			return fmt.Errorf("it has %s", doc.Policies)
		})
		nsqds = append(nsqds, q)
	}
	return c.Nodes[0].HTTP, nsqds
}

// mustNSQCtl runs an nsqctl command that must succeed.
func (d *alertTest) mustNSQCtl(lookupd string, args ...string) {
	d.t.Helper()
	if code, out, errs := harness.NSQCtl(d.t, []string{lookupd}, args...); code != 0 {
		d.t.Fatalf("nsqctl %q exits with %d: %s%s", args, code, out, errs)
	}
}

func alertsOnOutcomes(d *alertTest) {
	lookupd, nsqds := d.startWithPolicies(1, `{"topic":"orders","max_attempts":1,"dead_letter_topic":"dead"}`, `{"topic":"*","delay_limit":"1s"}`)
	q := nsqds[0]
	requeue := func(topic string, delay time.Duration) {
		consumer := harness.Consumer(d.t, topic, func(m *nsq.Message) error {
			m.RequeueWithoutBackoff(delay)
			return nil
		})
		if err := consumer.ConnectToNSQD(q.TCP); err != nil {
			d.t.Fatal(err)
		}
	}

	// Dead letters in a channel without a consumer are a note, whatever their delay.
	q.CreateTopic("dead")
	q.CreateChannel("dead", "kept")
	requeue("orders", 0)
	harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=orders", strings.Repeat("x\n", 8))
	d.wantAlertsAndStatus(lookupd, "NSQChannelHighLoss", "NSQDeadLetters")
	d.mustNSQCtl(lookupd, "policy", "update", "orders", "--channel=c", "--loss-limit=100", "--timeout=1m")
	d.wantAlertsAndStatus(lookupd, "NSQDeadLetters", "NSQPolicyRemovals")

	requeue("retried", 30*time.Minute)
	q.Publish("retried", "x")
	d.wantAlertsAndStatus(lookupd, "NSQChannelDelayed", "NSQDeadLetters", "NSQPolicyRemovals")
	d.mustNSQCtl(lookupd, "policy", "update", "retried", "--delay-limit=2h", "--timeout=1m")
	d.wantAlertsAndStatus(lookupd, "NSQDeadLetters", "NSQPolicyRemovals")
}

func alertsOnSizeLimits(d *alertTest) {
	lookupd, nsqds := d.startWithPolicies(2, `{"topic":"t","max_depth":2}`)
	for _, q := range nsqds {
		q.CreateTopic("t")
		q.CreateChannel("t", "c")
	}
	refuse := func(q *harness.NSQD, body string, status int) {
		if a, err := harness.Request("POST", q.HTTP, "/mpub?topic=t", body); err != nil || a.Status != status {
			d.t.Fatalf("publish: got %+v and %v, want status %d", a, err, status)
		}
	}
	fill := func(q *harness.NSQD) {
		harness.MustSend(d.t, "POST", q.HTTP, "/mpub?topic=t", "1\n2")
		refuse(q, "3", http.StatusTooManyRequests)
	}

	d.betweenScrapes = func() { refuse(nsqds[0], "1\n2\n3", http.StatusRequestEntityTooLarge) }
	d.wantAlertsAndStatus(lookupd, "NSQPublishExceedsLimit")
	fill(nsqds[0])
	d.wantAlertsAndStatus(lookupd, "NSQPublishExceedsLimit", "NSQQueueFull")
	fill(nsqds[1])
	d.wantAlertsAndStatus(lookupd, "NSQPublishExceedsLimit", "NSQTopicRefusesPublishes")
	if _, out, _ := harness.NSQCtl(d.t, []string{lookupd}, "status"); !strings.HasPrefix(out, "DOWN: No nsqd accepts publishes for topic t\nnsqlookupd cluster: ") {
		d.t.Errorf("nsqctl status prints\n%s", out)
	}
}
