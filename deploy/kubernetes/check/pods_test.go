package check

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/util/intstr"
)

// timeout limits each wait. It allows for a busy machine.
const timeout = time.Minute

const (
	namespace = "nsq"
	domain    = "cluster.local"
)

// A cluster simulates Kubernetes for its pods. It provides DNS names for the headless Services,
// volumes that outlive a pod, and a new IP address at each start.
type cluster struct {
	t         *testing.T
	image     string
	id        string // name of the network, and prefix of all container and volume names
	services  map[string]*corev1.Service
	newest    netip.Addr // the highest address assigned so far
	free      []string   // released addresses, oldest first
	pods      map[string]*pod
	api       *api
	resolver  []string          // flags of docker run
	secrets   map[string]string // directories by name
	transport *http.Transport
}

// A pod is a pod with one container.
type pod struct {
	*cluster
	name, subdomain string // subdomain is the name of its StatefulSet's Service
	namespace       string
	lastLog         string   // of the previous container
	hosts           []string // NAME:ADDRESS entries that precede DNS; SELF stands for the pod's address
	template        corev1.PodTemplateSpec
	address         string // empty while the pod is not running
}

func newCluster(t *testing.T, services map[string]*corev1.Service) *cluster {
	image := os.Getenv("NSQRAFT_IMAGE")
	if image == "" {
		t.Skip("requires the name of an image in NSQRAFT_IMAGE")
	}
	c := &cluster{t: t, image: image, id: fmt.Sprint("nsqraft-kubernetes-", os.Getpid()), services: services, pods: map[string]*pod{}}
	c.secrets = map[string]string{}
	c.transport = &http.Transport{DisableKeepAlives: true} // addresses move between pods
	// Docker accepts --ip only in an explicit subnet. Let it choose a free subnet first.
	c.docker("network", "create", c.id)
	subnet, err := netip.ParsePrefix(c.docker("network", "inspect", "--format", "{{(index .IPAM.Config 0).Subnet}}", c.id))
	c.docker("network", "rm", c.id)
	if err != nil {
		t.Fatal(err)
	}
	c.docker("network", "create", "--subnet", subnet.String(), c.id)
	t.Cleanup(c.remove)
	c.newest = subnet.Addr().Next() // the gateway, which is this host
	c.api, c.resolver = newAPI(t, c.newest), denyUnknownNames(t, c.newest)
	return c
}

// takeAddress prefers an address that another pod has released. The pod that stopped last does not
// get its previous address.
func (c *cluster) takeAddress() string {
	if len(c.free) > 1 {
		address := c.free[0]
		c.free = c.free[1:]
		return address
	}
	c.newest = c.newest.Next()
	return c.newest.String()
}

func (c *cluster) remove() {
	for _, p := range c.pods {
		if c.t.Failed() {
			out, _ := command("docker", "logs", "--tail=60", p.container())
			c.t.Logf("%s:\n%s", p.name, out)
		}
		command("docker", "rm", "--force", "--volumes", p.container())
		command("docker", "volume", "rm", "--force", p.volume("data"))
	}
	c.docker("network", "rm", c.id)
}

// command runs a command and returns its combined output.
func command(name string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, name, args...).CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

func (c *cluster) docker(args ...string) string {
	c.t.Helper()
	out, err := command("docker", args...)
	if err != nil {
		c.t.Fatalf("docker %s: %v: %s", strings.Join(args, " "), err, out)
	}
	return out
}

// add creates a pod without starting it.
func (c *cluster) add(name, subdomain string, template corev1.PodTemplateSpec) *pod {
	p := &pod{cluster: c, name: name, subdomain: subdomain, namespace: namespace, template: template}
	c.pods[name] = p
	return p
}

func (p *pod) container() string          { return p.id + "-" + p.name }
func (p *pod) volume(claim string) string { return p.container() + "-" + claim }
func (p *pod) host() string               { return p.name + "." + p.subdomain + "." + namespace + ".svc" }
func (p *pod) running() bool              { return p.address != "" }
func (p *pod) spec() *corev1.Container    { return &p.template.Spec.Containers[0] }
func (p *pod) selectedBy(s *corev1.Service) bool {
	for key, value := range s.Spec.Selector {
		if p.template.Labels[key] != value {
			return false
		}
	}
	return true
}

// start starts the containers of pods concurrently.
func (c *cluster) start(pods ...*pod) {
	c.t.Helper()
	var wg sync.WaitGroup
	errs := make([]error, len(pods))
	for i, p := range pods {
		p.address = c.takeAddress()
		args := slices.Concat([]string{"run", "--detach", "--name", p.container()}, p.network(), p.privileges(), p.program())
		wg.Go(func() {
			if out, err := command("docker", args...); err != nil {
				errs[i] = fmt.Errorf("start %s: %w: %s", p.name, err, out)
			}
		})
	}
	wg.Wait()
	if err := errors.Join(errs...); err != nil {
		c.t.Fatal(err)
	}
}

// network returns the flags of docker run for the pod's address and name resolution.
func (p *pod) network() []string {
	args := []string{"--hostname", p.name, "--network", p.id, "--ip", p.address, "--dns-option", "ndots:5", "--add-host", p.api.host + ":" + p.api.address}
	for _, name := range p.names() {
		args = append(args, "--network-alias", name)
	}
	for _, entry := range p.hosts {
		args = append(args, "--add-host", strings.Replace(entry, "SELF", p.address, 1))
	}
	for _, domain := range []string{p.namespace + ".svc." + domain, "svc." + domain, domain} {
		args = append(args, "--dns-search", domain)
	}
	return append(args, p.resolver...)
}

// privileges returns the flags of docker run for the pod's security context and volumes.
func (p *pod) privileges() []string {
	s, user := p.spec(), p.template.Spec.SecurityContext
	args := []string{"--user", fmt.Sprintf("%d:%d", *user.RunAsUser, *user.RunAsGroup)}
	if s.SecurityContext.ReadOnlyRootFilesystem != nil && *s.SecurityContext.ReadOnlyRootFilesystem {
		args = append(args, "--read-only")
	}
	for _, capability := range s.SecurityContext.Capabilities.Drop {
		args = append(args, "--cap-drop", string(capability))
	}
	if a := s.SecurityContext.AllowPrivilegeEscalation; a != nil && !*a {
		args = append(args, "--security-opt", "no-new-privileges")
	}
	for _, m := range s.VolumeMounts {
		source := p.volume(m.Name)
		for _, v := range p.template.Spec.Volumes {
			if v.Name == m.Name {
				source = p.secrets[v.Secret.SecretName]
			}
		}
		args = append(args, "--volume", source+":"+m.MountPath)
	}
	if *p.template.Spec.AutomountServiceAccountToken {
		args = append(args, "--volume", p.api.account+":/var/run/secrets/kubernetes.io/serviceaccount:ro")
	}
	return args
}

// program returns the arguments of docker run for the pod's environment and expanded command.
func (p *pod) program() (args []string) {
	env, command := p.expand()
	if p.spec().Name == "nsqadmin" { // the test's requests stand for kubectl port-forward, which connects from loopback
		env = append(env, "NSQADMIN_ALLOW_CONFIG_FROM_CIDR="+p.api.address)
	}
	for _, e := range append(env, "KUBERNETES_SERVICE_HOST="+p.api.host, "KUBERNETES_SERVICE_PORT="+p.api.port) {
		args = append(args, "--env", e)
	}
	return slices.Concat(args, []string{"--entrypoint", command[0], p.image}, command[1:])
}

// expand returns the pod's environment, and its command with the variables replaced.
func (p *pod) expand() (env, command []string) {
	s := p.spec()
	var variables []string // pairs of a reference and its value
	for _, e := range s.Env {
		value := p.value(e)
		env = append(env, e.Name+"="+value)
		variables = append(variables, "$("+e.Name+")", value)
	}
	for _, a := range slices.Concat(s.Command, s.Args) {
		command = append(command, strings.NewReplacer(variables...).Replace(a))
	}
	return env, command
}

func (p *pod) value(e corev1.EnvVar) string {
	if e.ValueFrom == nil {
		return e.Value
	}
	fields := map[string]string{"metadata.name": p.name, "metadata.namespace": p.namespace, "spec.nodeName": "node-of-" + p.name}
	value, ok := fields[e.ValueFrom.FieldRef.FieldPath]
	if !ok {
		p.t.Fatalf("%s: the field %s is not simulated", e.Name, e.ValueFrom.FieldRef.FieldPath)
	}
	return value
}

// names returns the DNS names that the pod has before it is ready.
func (p *pod) names() (names []string) {
	for _, s := range p.services {
		if s.Spec.ClusterIP != corev1.ClusterIPNone || !s.Spec.PublishNotReadyAddresses || !p.selectedBy(s) {
			continue
		}
		name := s.Name + "." + namespace + ".svc." + domain
		names = append(names, name)
		if s.Name == p.subdomain {
			names = append(names, p.name+"."+name)
		}
	}
	return names
}

// stop terminates the pod as a kubelet does: preStop, SIGTERM, and SIGKILL after the grace period.
// It calls beforeSignal between the first two. The test fails unless the pod exits with code 0.
func (p *pod) stop(beforeSignal func()) {
	p.t.Helper()
	begun, grace := time.Now(), time.Duration(*p.template.Spec.TerminationGracePeriodSeconds)*time.Second
	if hook := p.spec().Lifecycle.PreStop; hook.Sleep != nil {
		time.Sleep(time.Duration(hook.Sleep.Seconds) * time.Second)
	} else {
		out, err := command("docker", append([]string{"exec", p.container()}, hook.Exec.Command...)...)
		p.t.Logf("preStop of %s: %v: %s", p.name, err, out)
		// Docker kills the hook when the drained nsqd exits, so only nsqctl's own errors count.
		if strings.Contains(out, "nsqctl") {
			p.t.Errorf("preStop of %s failed", p.name)
		}
	}
	beforeSignal()
	p.docker("stop", "--time", fmt.Sprint(int((grace - time.Since(begun)).Seconds())), p.container())
	if code := p.docker("inspect", "--format", "{{.State.ExitCode}}", p.container()); code != "0" {
		p.t.Errorf("%s exited with code %s", p.name, code)
	}
	p.release()
}

// kill simulates the loss of the pod's node.
func (p *pod) kill() {
	p.docker("kill", p.container())
	p.release()
}

func (p *pod) release() {
	p.lastLog, _ = command("docker", "logs", p.container())
	p.docker("rm", p.container())
	p.free = append(p.free, p.address)
	p.address = ""
}

// probe returns nil if the pod would pass the probe.
func (p *pod) probe(probe *corev1.Probe) error {
	_, err := p.sendTo("http", probe.HTTPGet.Port, "GET", probe.HTTPGet.Path, "")
	return err
}

func (p *pod) ready() error { return p.probe(p.spec().ReadinessProbe) }

// requireLive fails the test if the pod would fail its liveness probe.
func (p *pod) requireLive() {
	p.t.Helper()
	if err := p.probe(p.spec().LivenessProbe); err != nil {
		p.t.Errorf("%s would be restarted: %v", p.name, err)
	}
}

// send sends a request to the pod, over TLS if it has an HTTPS port. A status other than 200 is an
// error.
func (p *pod) send(method, path, body string) (string, error) {
	scheme := "http"
	if slices.ContainsFunc(p.spec().Ports, func(port corev1.ContainerPort) bool { return port.Name == "https" }) {
		scheme = "https"
	}
	return p.sendTo(scheme, intstr.FromString(scheme), method, path, body)
}

func (p *pod) sendTo(scheme string, port intstr.IntOrString, method, path, body string) (string, error) {
	if !p.running() {
		return "", fmt.Errorf("%s is not running", p.name)
	}
	number := port.IntVal
	for _, named := range p.spec().Ports {
		if named.Name == port.StrVal {
			number = named.ContainerPort
		}
	}
	request, err := http.NewRequest(method, fmt.Sprintf("%s://%s:%d%s", scheme, p.address, number, path), strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := (&http.Client{Timeout: 5 * time.Second, Transport: p.transport}).Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s of %s: %s: %s", method, path, p.name, response.Status, answer)
	}
	return string(answer), err
}

// service sends a request to a ready pod of a Service.
func (c *cluster) service(name, method, path, body string) (string, error) {
	s := c.services[name]
	for _, p := range slices.Collect(maps.Values(c.pods)) {
		if !p.selectedBy(s) || p.ready() != nil {
			continue
		}
		for _, port := range s.Spec.Ports {
			if port.Name == "http" {
				return p.sendTo("http", target(port), method, path, body)
			}
		}
	}
	return "", fmt.Errorf("no pod is ready behind %s", name)
}

func target(port corev1.ServicePort) intstr.IntOrString {
	if port.TargetPort != (intstr.IntOrString{}) {
		return port.TargetPort
	}
	return intstr.FromInt32(port.Port)
}

// eventually waits until f returns nil.
func (c *cluster) eventually(what string, f func() error) {
	c.t.Helper()
	begun := time.Now()
	for {
		err := f()
		if err == nil {
			c.t.Logf("%5.1f s  %s", time.Since(begun).Seconds(), what)
			return
		}
		if time.Since(begun) > timeout {
			c.t.Fatalf("%s: %v", what, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
