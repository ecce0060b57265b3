package check

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

// TestPods runs a cluster through restarts, quorum loss and scaling. A consumer runs throughout,
// and must receive every message.
func TestPods(t *testing.T) { eachForm(t, testPods) }

func testPods(t *testing.T, f form) {
	s := newScenario(t, f, "copies")
	consumer := s.admin.template.DeepCopy() // it has the addresses of the nsqlookupds
	consumer.Labels = nil
	consumer.Spec.Containers[0].Command = []string{"/nsq_tail", "--topic=orders", "--channel=archive", "--consumer-opt=lookupd_poll_interval,1s"}
	s.consumer = s.add("consumer", "", *consumer)

	s.startAll()
	s.runDocumentedCommands()
	for _, p := range s.nsqds {
		s.publish(p, 10)
	}
	s.start(s.consumer)
	s.allListed()
	s.eventually("nsqadmin shows all nsqds", func() error {
		answer, err := s.admin.send("GET", "/api/nodes", "")
		return lists(answer, err, s.nsqds...)
	})

	s.restartLookupds()
	s.restartNSQDs()
	s.loseQuorum()
	s.grow()
	s.scaleIn()
	s.eventually("the consumer has received all messages", s.consumed)
}

// TestPodsWithoutComponents checks the default manifests.
func TestPodsWithoutComponents(t *testing.T) {
	s := newScenario(t, kustomization)
	s.startAll()
	s.sidecarInAnotherNamespace()
	s.browse(s.nsqds[0])

	const drained = "draining"
	last := s.nsqds[len(s.nsqds)-1]
	last.stop(func() {})
	if strings.Contains(last.lastLog, drained) {
		t.Errorf("a restart drained %s, which rejects publishes meanwhile", last.name)
	}
	s.start(last)
	s.eventually(last.name+" is ready again", last.ready)
	*s.api.sets["nsqd"].Spec.Replicas--
	last.stop(func() {})
	if !strings.Contains(last.lastLog, drained) {
		t.Errorf("a scale-down did not drain %s", last.name)
	}
	s.drainFromAdmin(s.nsqds[0])
}

// A scenario is a cluster and the messages that were published to it.
type scenario struct {
	*cluster
	form            form
	lookupds, nsqds []*pod
	admin, consumer *pod
	published       []string
}

// newScenario creates the pods of the manifests with the given components, without starting them.
func newScenario(t *testing.T, f form, components ...string) *scenario {
	m := f.manifests(t, components...)
	return scenarioIn(newCluster(t, m.services), f, m)
}

func scenarioIn(c *cluster, f form, m *manifests) *scenario {
	c.api.sets = m.statefulSets
	return &scenario{
		cluster: c, form: f, lookupds: c.replicas(m.statefulSets["nsqlookupd"]), nsqds: c.replicas(m.statefulSets["nsqd"]),
		admin: c.add("nsqadmin", "", m.deployments["nsqadmin"].Spec.Template),
	}
}

// startAll starts the daemons and waits until they pass their probes.
func (s *scenario) startAll() {
	s.t.Helper()
	all := slices.Concat(s.nsqds, s.lookupds, []*pod{s.admin})
	s.start(all...)
	for _, p := range all {
		s.eventually(p.name+" is ready", p.ready)
		p.requireLive()
	}
}

// browse checks that nsqadmin shows a message that is queued on p.
func (s *scenario) browse(p *pod) {
	s.t.Helper()
	const body = "queued-for-browsing"
	s.enqueue(p, "browsed", body)
	s.eventually("nsqadmin shows the queued message", func() error {
		page, err := s.admin.send("GET", "/waiting?topic=browsed&channel=archive", "")
		if err == nil && !strings.Contains(page, body) {
			err = fmt.Errorf("the page lacks the message: %s", page)
		}
		return err
	})
}

// drainFromAdmin checks that nsqadmin can drain p, which then exits.
func (s *scenario) drainFromAdmin(p *pod) {
	s.t.Helper()
	if _, err := s.admin.send("POST", "/api/nodes/"+p.host()+":4151", `{"action":"drain"}`); err != nil {
		s.t.Fatal(err)
	}
	if code := s.docker("wait", p.container()); code != "0" {
		s.t.Errorf("%s exited with code %s", p.name, code)
	}
}

// enqueue publishes a message to p that stays in the channel archive, which has no consumer.
func (s *scenario) enqueue(p *pod, topic, body string) {
	s.t.Helper()
	for _, path := range []string{"/topic/create?", "/channel/create?channel=archive&", "/pub?"} {
		if _, err := p.send("POST", path+"topic="+topic, body); err != nil {
			s.t.Fatal(err)
		}
	}
}

// sidecarInAnotherNamespace checks that an nsqd can reach the members by the names that they
// advertise. It needs them to fetch the channels of a new topic.
func (s *scenario) sidecarInAnotherNamespace() {
	s.t.Helper()
	template := s.nsqds[0].template.DeepCopy()
	template.Labels = nil
	template.Spec.Containers[0].Args = []string{"--data-path=/data", "--lookupd-tcp-address=nsqlookupd-0.nsqlookupd." + namespace + ":4160"}
	sidecar := s.add("sidecar", "", *template)
	sidecar.namespace = "application"
	s.start(sidecar)
	var cluster struct {
		Members []struct {
			HTTPAddress string `json:"http_address"`
		}
	}
	s.eventually("all members are advertised", func() error {
		answer, err := s.lookupds[0].send("GET", "/cluster", "")
		if err == nil {
			err = json.Unmarshal([]byte(answer), &cluster)
		}
		for _, m := range cluster.Members {
			if out, failure := command("docker", "exec", sidecar.container(), "/nsqd", "--check-health", "http://"+m.HTTPAddress+"/ping"); failure != nil {
				return fmt.Errorf("reach %q from another namespace: %s", m.HTTPAddress, out)
			}
		}
		if err == nil && len(cluster.Members) != len(s.lookupds) {
			err = fmt.Errorf("members are missing: %s", answer)
		}
		return err
	})
	sidecar.kill()
}

// replicas returns the pods of a StatefulSet.
func (c *cluster) replicas(s *appsv1.StatefulSet) (pods []*pod) {
	for i := range *s.Spec.Replicas {
		pods = append(pods, c.add(fmt.Sprint(s.Name, "-", i), s.Spec.ServiceName, s.Spec.Template))
	}
	return pods
}

// grow adds two members with the flag from the manual. The name in that flag resolves to the joining
// pod first, as it does on IPv6, where the resolver prefers the pod's own network.
func (s *scenario) grow() {
	s.t.Helper()
	set := s.api.sets["nsqlookupd"]
	join := strings.Replace(regexp.MustCompile("--join=[^ `]+").FindString(manualPage(s.t)), "=", "="+s.form.prefix, 1)
	args := set.Spec.Template.Spec.Containers[0].Args
	args[slices.IndexFunc(args, func(a string) bool { return strings.HasPrefix(a, "--initial-cluster=") })] = join
	var added []*pod
	for i := range 2 {
		added = append(added, s.add(fmt.Sprint(set.Name, "-", len(s.lookupds)+i), set.Spec.ServiceName, set.Spec.Template))
	}
	host, _, _ := strings.Cut(strings.TrimPrefix(join, "--join="), ":")
	for _, p := range added {
		p.hosts = []string{host + ":SELF", host + ":" + s.lookupds[0].address}
	}
	s.start(added...)
	for _, p := range added {
		s.eventually(p.name+" is ready", p.ready)
	}
}

// scaleIn restarts the last nsqd, which must keep its message. It then removes that nsqd, which must
// hand the message over.
func (s *scenario) scaleIn() {
	s.t.Helper()
	set := s.api.sets["nsqd"]
	last, rest := s.nsqds[len(s.nsqds)-1], s.nsqds[:len(s.nsqds)-1]
	s.enqueue(last, "kept", "x")
	s.eventually("the replica is in sync", last.inSync)
	last.stop(func() {})
	s.start(last)
	s.eventually(last.name+" has its message after a restart", last.holdsMessage)
	s.eventually("the replica is in sync again", last.inSync)
	*set.Spec.Replicas--
	last.stop(func() {})
	s.eventually("another nsqd has the message of "+last.name, func() error { return anyHoldsMessage(rest...) })
}

// holdsMessage returns an error unless the channel kept/archive of p has one message.
func (p *pod) holdsMessage() error {
	return hasMessage(p.send("GET", "/stats?format=json&topic=kept&channel=archive", ""))
}

// anyHoldsMessage returns an error unless holdsMessage succeeds for one of pods.
func anyHoldsMessage(pods ...*pod) (errs error) {
	for _, p := range pods {
		err := p.holdsMessage()
		if err == nil {
			return nil
		}
		errs = errors.Join(errs, err)
	}
	return errs
}

// hasMessage returns an error unless a channel's statistics have a depth of 1.
func hasMessage(answer string, err error) error {
	if err == nil && !strings.Contains(answer, `"depth":1,`) {
		err = fmt.Errorf("the channel is empty: %s", answer)
	}
	return err
}

// inSync returns an error unless the replica of p has all its messages.
func (p *pod) inSync() error {
	answer, err := p.send("GET", "/readyz", "")
	if err == nil && answer != "OK" {
		err = errors.New(answer)
	}
	return err
}

// runDocumentedCommands runs the kubectl exec commands of docs/getting-started/kubernetes.md.
func (s *scenario) runDocumentedCommands() {
	s.t.Helper()
	for _, c := range documentedCommands(s.t, s.form) {
		out := s.docker(append([]string{"exec", s.pods[c[1]].container()}, strings.Fields(c[2])...)...)
		s.t.Logf("%s\n%s", c[0], out)
	}
}

// publish sends n messages to one nsqd.
func (s *scenario) publish(p *pod, n int) {
	s.t.Helper()
	var bodies []string
	for i := range n {
		bodies = append(bodies, fmt.Sprint("message ", len(s.published)+i, " to ", p.name))
	}
	s.published = append(s.published, bodies...)
	if _, err := p.send("POST", "/mpub?topic=orders", strings.Join(bodies, "\n")); err != nil {
		s.t.Fatal(err)
	}
}

// consumed returns an error unless the consumer has received all published messages.
func (s *scenario) consumed() error {
	out, err := command("docker", "logs", s.consumer.container())
	if err != nil {
		return err
	}
	lines := strings.Split(out, "\n")
	slices.Sort(lines)
	var lacks []string
	for _, body := range s.published {
		if _, found := slices.BinarySearch(lines, body); !found {
			lacks = append(lacks, body)
		}
	}
	if len(lacks) > 0 {
		return fmt.Errorf("%d of %d messages are missing, such as %q", len(lacks), len(s.published), lacks[0])
	}
	return nil
}

// lists returns an error unless a response lists exactly these nsqds.
func lists(answer string, err error, nsqds ...*pod) error {
	for _, p := range nsqds {
		if err == nil && !strings.Contains(answer, `"`+p.host()+`"`) {
			err = fmt.Errorf("%s is not in %s", p.name, answer)
		}
	}
	if err == nil && strings.Count(answer, `"broadcast_address"`) != len(nsqds) {
		err = fmt.Errorf("other nsqds are listed: %s", answer)
	}
	return err
}

const lookup = "/lookup?topic=orders"

// allListed waits until every member lists every nsqd.
func (s *scenario) allListed() {
	s.t.Helper()
	for _, p := range s.lookupds {
		s.eventually(p.name+" lists all nsqds", func() error {
			answer, err := p.send("GET", lookup, "")
			return lists(answer, err, s.nsqds...)
		})
	}
}

// stillListed fails the test unless a lookup through the Service returns exactly these nsqds.
func (s *scenario) stillListed(nsqds ...*pod) {
	s.t.Helper()
	answer, err := s.service("lookup", "GET", lookup, "")
	if err := lists(answer, err, nsqds...); err != nil {
		s.t.Error(err)
	}
}

// restartLookupds restarts the members one at a time, as a rollout does.
func (s *scenario) restartLookupds() {
	s.t.Helper()
	if _, err := s.service("lookup", "POST", "/topic/create?topic=by_hand", ""); err != nil {
		s.t.Fatal(err)
	}
	for _, p := range slices.Backward(s.lookupds) {
		p.stop(func() { s.stillListed(s.nsqds...) })
		s.stillListed(s.nsqds...)
		s.start(p)
		s.stillListed(s.nsqds...)
		s.eventually(p.name+" is ready again", p.ready)
	}
	s.allListed()
	for _, p := range s.lookupds {
		if topics, err := p.send("GET", "/topics", ""); !strings.Contains(topics, `"by_hand"`) {
			s.t.Errorf("%s lost a topic: %s, %v", p.name, topics, err)
		}
	}
}

// restartNSQDs restarts the nsqds one at a time. Each receives messages just before SIGTERM.
func (s *scenario) restartNSQDs() {
	s.t.Helper()
	for i, p := range slices.Backward(s.nsqds) {
		p.stop(func() { s.publish(p, 1000) })
		rest := slices.Delete(slices.Clone(s.nsqds), i, i+1)
		s.stillListed(rest...)
		meanwhile := "message while " + p.name + " is away"
		if _, err := s.service("publish", "POST", "/pub?topic=orders", meanwhile); err != nil {
			s.t.Error(err)
		}
		s.published = append(s.published, meanwhile)
		s.start(p)
		s.eventually(p.name+" is ready again", p.ready)
		s.allListed()
	}
}

// loseQuorum kills two members at once, and deletes the volume of one.
func (s *scenario) loseQuorum() {
	s.t.Helper()
	last, lost := s.lookupds[0], s.lookupds[1:]
	for _, p := range lost {
		p.kill()
	}
	s.eventually(last.name+" is not ready without a quorum", func() error {
		if last.ready() == nil {
			return errors.New("the member is still ready")
		}
		return nil
	})
	last.requireLive()
	answer, err := last.send("GET", lookup, "")
	if err := lists(answer, err, s.nsqds...); err != nil {
		s.t.Errorf("without a quorum: %v", err)
	}
	for _, p := range s.nsqds {
		if err := p.ready(); err != nil {
			s.t.Errorf("without a quorum: %v", err)
		}
		s.publish(p, 10)
	}
	s.docker("volume", "rm", lost[1].volume("data"))
	s.start(lost...)
	for _, p := range s.lookupds {
		s.eventually(p.name+" is ready again", p.ready)
	}
	s.allListed()
}
