package check

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"
)

var programDir = sync.OnceValues(func() (string, error) {
	return goBuild("../../..", "-ldflags=-s -w", "./cmd/nsqlookupd", "./cmd/nsqd", "./cmd/nsqadmin", "./cmd/nsqctl")
})

// TestChartRunsAsProcesses gives the real programs the chart's flags, variables and Secrets.
func TestChartRunsAsProcesses(t *testing.T) {
	for name, components := range map[string][]string{"unauthenticated": {"copies"}, "secured": {"copies", "roles"}} {
		t.Run(name, func(t *testing.T) {
			values := allMetrics + valuesOf(t, components...)
			m := decode(t, chart.prefix, render(t, values))
			h := newHost(t, m)
			if name == "secured" {
				h.issueCertificates()
			}
			h.run(slices.Concat(h.lookupds, h.nsqds, []*pod{h.admin})...)
			for _, c := range documentedCommands(t, chart) {
				h.eventually(c[0], func() error { return h.exec(h.pods[c[1]], strings.Fields(c[2])...) })
			}
			h.scrape(m.monitors["nsqlookupd"], h.lookupds[0])
			h.scrape(m.monitors["nsqd"], h.nsqds[0])
			h.enqueue(h.nsqds[1], "kept", "x")
			h.eventually("nsqadmin shows the message", func() error { return hasMessage(h.admin.send("GET", "/api/topics/kept/archive", "")) })
			if name == "secured" {
				h.checkRoles()
			}
			h.growAndShrink(values)
			h.handOver()
		})
	}
}

const oneMember = "nsqlookupd: {replicaCount: 1}\n---\n"

// TestChartValuesGivePodsThatStart covers the documented values that change a flag, and that the other tests leave unset.
func TestChartValuesGivePodsThatStart(t *testing.T) {
	for _, values := range []string{
		`{replication: {enabled: true, failoverDelay: "0"}, nsqadmin: {extraArgs: [--base-path=/nsq]}}`,
		`{replication: {enabled: true, failoverDelay: 15m, handOverTimeoutSeconds: 3600}, nsqlookupd: {extraArgs: [--log-level=warn]}}`,
		`{replication: {enabled: true, failoverDelay: 1d, failoverDelayAfterStop: "0"}}`,
		`{nsqd: {replicaCount: 1, drainTimeoutSeconds: 1, allowConfigFromCIDRs: [], persistence: {enabled: false}}}`,
	} {
		t.Run("", func(t *testing.T) {
			t.Log(values)
			h := newHost(t, decode(t, chart.prefix, render(t, oneMember+values)))
			h.run(slices.Concat(h.lookupds, h.nsqds, []*pod{h.admin})...)
		})
	}
}

// TestChartAddsTLSWithRequiredReplication restarts the pods that the chart's notes select.
func TestChartAddsTLSWithRequiredReplication(t *testing.T) {
	const before = oneMember + requiredReplication
	h := newHost(t, decode(t, chart.prefix, render(t, before)))
	running := slices.Concat(h.lookupds, h.nsqds)
	h.run(running...)
	h.enqueue(h.nsqds[1], "kept", "x")

	after := before + valuesOf(t, "roles") + "tls: {acceptDowntime: true}"
	notes := renderFiles(t, after)["nsqraft/templates/NOTES.txt"]
	command := regexp.MustCompile(`delete pod -l '(.*)'`).FindStringSubmatch(notes)
	if command == nil {
		t.Fatalf("the notes name no pods to delete:\n%s", notes)
	}
	selector, err := labels.Parse(command[1])
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range slices.Backward(running) {
		if !selector.Matches(labels.Set(p.template.Labels)) {
			t.Fatalf("%s keeps running without TLS", p.name)
		}
		h.terminate(p)
	}
	h.issueCertificates()
	sets := decode(t, chart.prefix, render(t, after)).statefulSets
	nsqds := h.replicas(sets["nsqd"])
	h.run(slices.Concat(h.replicas(sets["nsqlookupd"]), nsqds)...)
	h.eventually("the message remains", nsqds[1].holdsMessage)
}

func TestDocumentedCertificatesHaveEveryFormOfTheAddresses(t *testing.T) {
	h := newHost(t, decode(t, chart.prefix, render(t, "")))
	h.createSecrets(fmt.Sprintf(`'%s/nsqctl' "$@"`, h.bin))
	for name, secret := range map[string]string{"nsq-publish": "nsqd-tls", "nsq-lookup": "nsqlookupd-tls", "nsq-nsqlookupd-0.nsq-nsqlookupd": "nsqlookupd-tls"} {
		for _, suffix := range []string{"", ".nsq", ".nsq.svc", ".nsq.svc.cluster.local"} {
			if err := clientConfig(t, h.secrets[secret], "").Certificates[0].Leaf.VerifyHostname(name + suffix); err != nil {
				t.Error(err)
			}
		}
	}
}

// A host runs the pods of a scenario as processes. Each pod has its own loopback address, which
// replaces its DNS name, and a directory for each of its mount paths.
type host struct {
	*scenario
	bin, dir  string
	subnet    string // the first two numbers of the addresses
	processes map[*pod]*exec.Cmd
}

func newHost(t *testing.T, m *manifests) *host {
	bin, err := programDir()
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, services: m.services, pods: map[string]*pod{}, api: new(api), secrets: map[string]string{}, transport: &http.Transport{DisableKeepAlives: true}}
	h := &host{scenarioIn(c, chart, m), bin, t.TempDir(), fmt.Sprint("127.", 1+os.Getpid()%250), map[*pod]*exec.Cmd{}}
	t.Cleanup(func() {
		for p, process := range h.processes {
			process.Process.Kill()
			process.Wait()
			if t.Failed() {
				t.Logf("%s: %q\n%s", p.name, process.Args, fileText(t, h.logFile(p)))
			}
		}
	})
	return h
}

func (h *host) logFile(p *pod) string { return filepath.Join(h.dir, p.name+".log") }

// podName matches the DNS names of pods that the Services provide, and captures the daemon and the ordinal.
var podName = regexp.MustCompile(`nsq-(nsqlookupd|nsqd)-(\d)\.nsq-(?:nsqlookupd|nsqd)(?:\.nsq\.svc)?`)

// resolve replaces the DNS names of pods in text with their addresses.
func (h *host) resolve(text string) string {
	return podName.ReplaceAllStringFunc(text, func(name string) string {
		parts := podName.FindStringSubmatch(name)
		return h.subnet + map[string]string{"nsqlookupd": ".1.1", "nsqd": ".2.1"}[parts[1]] + parts[2]
	})
}

// issueCertificates creates the manual's Secrets, with addresses in place of the pods' names.
func (h *host) issueCertificates() {
	h.t.Helper()
	replace := fmt.Sprintf(`s/^nsq-nsqlookupd-(.)\.nsq-nsqlookupd.*/%[1]s.1.1\1/; s/^nsq-nsqd-(.)\.nsq-nsqd\.nsq\.svc$/%[1]s.2.1\1/`, h.subnet)
	h.createSecrets(fmt.Sprintf(`printf '%%s\n' "$@" | sed -E '%s' | uniq | xargs '%s/nsqctl'`, replace, h.bin))
}

// command returns the command that runs args in p's environment.
func (h *host) command(ctx context.Context, p *pod, args []string) *exec.Cmd {
	h.t.Helper()
	var paths []string // pairs of a mount path and its directory
	for _, mount := range p.spec().VolumeMounts {
		dir := filepath.Join(h.dir, p.name+"-"+mount.Name)
		for _, v := range p.template.Spec.Volumes {
			if v.Name == mount.Name && v.Secret != nil {
				dir = h.secrets[v.Secret.SecretName]
			}
		}
		if err := os.MkdirAll(dir, 0o755); err != nil {
			h.t.Fatalf("the volume %s of %s: %v", mount.Name, p.name, err)
		}
		paths = append(paths, "="+mount.MountPath, "="+dir)
	}
	adapt := func(texts []string) (adapted []string) {
		for _, text := range texts {
			text = h.resolve(text)
			if strings.Contains(text, "."+chart.prefix) || strings.Contains(text, ".svc") {
				h.t.Fatalf("%s: no pod has the name in %s", p.name, text)
			}
			adapted = append(adapted, strings.NewReplacer(paths...).Replace(text))
		}
		return adapted
	}
	env, _ := p.expand()
	command := exec.CommandContext(ctx, h.bin+args[0], adapt(args[1:])...)
	command.Dir, command.Env = h.dir, append(adapt(env), "HOME="+h.dir)
	return command
}

// exec runs a command as kubectl exec does.
func (h *host) exec(p *pod, args ...string) error {
	ctx, cancel := context.WithTimeout(h.t.Context(), timeout)
	defer cancel()
	if out, err := h.command(ctx, p, args).CombinedOutput(); err != nil {
		return fmt.Errorf("%q: %w: %s", args, err, out)
	}
	return nil
}

// run starts the pods, and waits until they pass their probes.
func (h *host) run(pods ...*pod) {
	h.t.Helper()
	for i, p := range pods {
		p.address = h.resolve(p.host())
		if p == h.admin { // it has no DNS name
			p.address = h.subnet + ".3.1"
		}
		_, args := p.expand()
		for _, port := range p.spec().Ports {
			args = append(args, fmt.Sprintf("--%s-address=%s:%d", port.Name, p.address, port.ContainerPort))
		}
		// The node IDs default to the host name, which only pods have to themselves.
		switch p.spec().Name {
		case "nsqlookupd":
			args = append(args, "--node-id="+p.name)
		case "nsqd":
			args = append(args, fmt.Sprint("--node-id=", i))
		}
		log, err := os.Create(h.logFile(p))
		if err != nil {
			h.t.Fatal(err)
		}
		process := h.command(h.t.Context(), p, args)
		process.Stdout, process.Stderr = log, log
		process.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := errors.Join(process.Start(), log.Close()); err != nil {
			h.t.Fatal(err)
		}
		h.processes[p] = process
	}
	for _, p := range pods {
		h.eventually(p.name+" is ready", p.ready)
		p.requireLive()
	}
}

// terminate sends SIGTERM to p, and waits until it has exited.
func (h *host) terminate(p *pod) {
	h.processes[p].Process.Signal(syscall.SIGTERM)
	h.processes[p].Wait()
	delete(h.processes, p)
}

// scrape reads p's metrics with the settings of monitor.
func (h *host) scrape(monitor *serviceMonitor, p *pod) {
	h.t.Helper()
	endpoint, scheme := monitor.Spec.Endpoints[0], "http"
	if endpoint.Scheme != "" {
		own := h.transport.TLSClientConfig
		defer func() { h.transport.TLSClientConfig = own }()
		scheme, h.transport.TLSClientConfig = endpoint.Scheme, clientConfig(h.t, h.secrets[endpoint.TLSConfig.KeySecret.Name], endpoint.TLSConfig.ServerName)
	}
	if metrics, err := p.sendTo(scheme, intstr.FromString(endpoint.Port), "GET", "/metrics", ""); !strings.Contains(metrics, "\n"+p.spec().Name+"_") {
		h.t.Errorf("scrape %s: %v: %s", p.name, err, metrics)
	}
}

// checkRoles checks that each daemon refuses a change from a viewer.
func (h *host) checkRoles() {
	h.t.Helper()
	own := h.transport.TLSClientConfig
	defer func() { h.transport.TLSClientConfig = own }()
	for _, tt := range []struct {
		pod                      *pod
		scheme, port, name, path string
	}{
		{h.lookupds[0], "https", "http", "lookup", "/topic/create?topic=refused"},
		{h.nsqds[0], "https", "https", "publish", "/topic/create?topic=refused"},
		{h.admin, "http", "http", "", "/api/topics"},
	} {
		h.transport.TLSClientConfig = clientConfig(h.t, h.secrets["prometheus-tls"], chart.prefix+tt.name)
		_, err := tt.pod.sendTo(tt.scheme, intstr.FromString(tt.port), "POST", tt.path, `{"topic":"refused"}`)
		if err == nil || !regexp.MustCompile(`: 40[13] `).MatchString(err.Error()) {
			h.t.Errorf("%s answered a viewer's change with %v, want 401 or 403", tt.pod.name, err)
		}
	}
}

// growAndShrink adds two members with nsqlookupd.join, restarts an old member with the new flags, and
// removes the two again.
func (h *host) growAndShrink(values string) {
	h.t.Helper()
	set := decode(h.t, chart.prefix, render(h.t, values+"nsqlookupd: {replicaCount: 5, join: true}")).statefulSets["nsqlookupd"]
	members := h.replicas(set)
	h.run(members[3:]...)
	h.terminate(h.lookupds[0])
	h.run(members[0])
	h.eventually("the cluster has five members", func() error { return h.exec(h.nsqds[0], "/nsqctl", "cluster", "wait", "--members=5") })
	for _, p := range members[3:] {
		h.eventually(p.name+" is removed", func() error { return h.exec(h.nsqds[0], "/nsqctl", "cluster", "remove", p.name, "--yes") })
		h.terminate(p)
	}
}

// handOver runs the preStop hook of the second nsqd as on scale-down. --if-scaled-in needs a pod's
// service account, so TestPods covers that flag.
func (h *host) handOver() {
	h.t.Helper()
	last := h.nsqds[1]
	h.eventually("the replica is in sync", last.inSync)
	hook := strings.NewReplacer("--if-scaled-in", "--yes", "127.0.0.1", last.address).Replace(strings.Join(last.spec().Lifecycle.PreStop.Exec.Command, " "))
	if err := h.exec(last, strings.Fields(hook)...); err != nil {
		h.t.Fatal(err)
	}
	h.eventually("another nsqd has the message", func() error { return anyHoldsMessage(h.nsqds[0], h.nsqds[2]) })
}
