package check

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	rbacv1 "k8s.io/api/rbac/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"sigs.k8s.io/kustomize/api/krusty"
	"sigs.k8s.io/kustomize/api/resource"
	"sigs.k8s.io/kustomize/kyaml/filesys"
	"sigs.k8s.io/yaml"
)

// oldest is the oldest Kubernetes version that the manifests support.
const oldest = "1.30"

// A form is one of the two ways to deploy.
type form struct {
	name   string
	prefix string // of the objects' names
	build  func(t *testing.T, components ...string) []*resource.Resource
}

var (
	kustomization = form{"kustomize", "", build}
	chart         = form{"helm", release + "-", renderComponents}
)

func eachForm(t *testing.T, test func(*testing.T, form)) {
	for _, f := range []form{kustomization, chart} {
		t.Run(f.name, func(t *testing.T) { test(t, f) })
	}
}

func (f form) manifests(t *testing.T, components ...string) *manifests {
	t.Helper()
	return decode(t, f.prefix, f.build(t, components...))
}

// manifests holds the objects that kubectl apply would send, by kind and by name without the prefix.
type manifests struct {
	services     map[string]*corev1.Service
	statefulSets map[string]*appsv1.StatefulSet
	deployments  map[string]*appsv1.Deployment
	budgets      map[string]*policyv1.PodDisruptionBudget
	policies     map[string]*networkingv1.NetworkPolicy
	roles        map[string]*rbacv1.Role
	bindings     map[string]*rbacv1.RoleBinding
	configMaps   map[string]*corev1.ConfigMap
	monitors     map[string]*serviceMonitor
	rules        map[string]*prometheusRule
}

// build returns the output of Kustomize after uncommenting components in kustomization.yaml.
func build(t *testing.T, components ...string) []*resource.Resource {
	t.Helper()
	files := filesys.MakeFsInMemory()
	for _, pattern := range []string{"../*.yaml", "../*/*.yaml"} {
		paths, err := filepath.Glob(pattern)
		for _, path := range paths {
			text, readErr := os.ReadFile(path)
			for _, name := range components {
				text = bytes.Replace(text, []byte("#  - "+name+" "), []byte("  - "+name+" "), 1)
			}
			err = errors.Join(err, readErr, files.WriteFile(strings.TrimPrefix(path, ".."), text))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return kustomize(t, files, "/")
}

func kustomize(t *testing.T, files filesys.FileSystem, dir string) []*resource.Resource {
	t.Helper()
	all, err := krusty.MakeKustomizer(krusty.MakeDefaultOptions()).Run(files, dir)
	if err != nil {
		t.Fatal(err)
	}
	return all.Resources()
}

// decode parses the objects. It rejects unknown and duplicate fields.
func decode(t *testing.T, prefix string, all []*resource.Resource) *manifests {
	t.Helper()
	m := &manifests{
		map[string]*corev1.Service{}, map[string]*appsv1.StatefulSet{}, map[string]*appsv1.Deployment{},
		map[string]*policyv1.PodDisruptionBudget{}, map[string]*networkingv1.NetworkPolicy{},
		map[string]*rbacv1.Role{}, map[string]*rbacv1.RoleBinding{}, map[string]*corev1.ConfigMap{},
		map[string]*serviceMonitor{}, map[string]*prometheusRule{},
	}
	for _, r := range all {
		var err error
		switch name := strings.TrimPrefix(r.GetName(), prefix); r.GetKind() {
		case "Service":
			m.services[name], err = decodeStrict[corev1.Service](r)
		case "StatefulSet":
			m.statefulSets[name], err = decodeStrict[appsv1.StatefulSet](r)
		case "Deployment":
			m.deployments[name], err = decodeStrict[appsv1.Deployment](r)
		case "PodDisruptionBudget":
			m.budgets[name], err = decodeStrict[policyv1.PodDisruptionBudget](r)
		case "NetworkPolicy":
			m.policies[name], err = decodeStrict[networkingv1.NetworkPolicy](r)
		case "Role":
			m.roles[name], err = decodeStrict[rbacv1.Role](r)
		case "RoleBinding":
			m.bindings[name], err = decodeStrict[rbacv1.RoleBinding](r)
		case "ConfigMap":
			m.configMaps[name], err = decodeStrict[corev1.ConfigMap](r)
		case "ServiceMonitor":
			m.monitors[name], err = decodeStrict[serviceMonitor](r)
		case "PrometheusRule":
			m.rules[name], err = decodeStrict[prometheusRule](r)
		case "ServiceAccount":
			_, err = decodeStrict[corev1.ServiceAccount](r)
		default:
			err = fmt.Errorf("unsupported kind")
		}
		if err != nil {
			t.Errorf("%s %s: %v", r.GetKind(), r.GetName(), err)
		}
	}
	return m
}

func decodeStrict[T any](r *resource.Resource) (*T, error) {
	object := new(T)
	text, err := r.MarshalJSON() // package yaml would convert a number to the string that a field requires
	if err == nil {
		err = errors.Join(yaml.UnmarshalStrict([]byte(r.MustYaml()), new(T)), json.Unmarshal(text, object))
	}
	return object, err
}

var componentSets = [][]string{nil, {"copies"}, {"tls"}, {"copies", "tls"}}

func TestManifestsFollowTheSchema(t *testing.T) {
	eachForm(t, func(t *testing.T, f form) {
		schemas := newSchemas(t)
		for _, components := range componentSets {
			all := f.build(t, components...)
			decode(t, f.prefix, all)
			for _, r := range all {
				if err := schemas.validate(r); err != nil {
					t.Errorf("%s %s with components %q: %v", r.GetKind(), r.GetName(), components, err)
				}
			}
		}
	})
}

func TestManifestsSelectTheirPods(t *testing.T) {
	eachForm(t, func(t *testing.T, f form) { checkSelectors(t, f.manifests(t)) })
}

// checkSelectors checks the selectors of the workloads, their budgets and the network policy.
func checkSelectors(t *testing.T, m *manifests) {
	t.Helper()
	pods := map[string]map[string]string{}
	for name, s := range m.statefulSets {
		pods[name] = s.Spec.Template.Labels
		if !selects(t, s.Spec.Selector, pods[name]) {
			t.Errorf("the StatefulSet %s does not select its pods", name)
		}
		if b := m.budgets[name]; b == nil || !selects(t, b.Spec.Selector, pods[name]) {
			t.Errorf("%s has no disruption budget", name)
		}
	}
	for name, d := range m.deployments {
		pods[name] = d.Spec.Template.Labels
		if !selects(t, d.Spec.Selector, pods[name]) {
			t.Errorf("the Deployment %s does not select its pods", name)
		}
	}

	policy := m.policies["nsqlookupd"]
	if !selects(t, &policy.Spec.PodSelector, pods["nsqlookupd"]) {
		t.Error("the network policy does not select the nsqlookupd pods")
	}
	for _, port := range m.statefulSets["nsqlookupd"].Spec.Template.Spec.Containers[0].Ports {
		for from, labels := range pods {
			want := port.Name != "raft" || from == "nsqlookupd"
			if got := allows(t, policy, labels, port.ContainerPort); got != want {
				t.Errorf("%s reaches port %s of an nsqlookupd: %t, want %t", from, port.Name, got, want)
			}
		}
	}
}

// Only a headless Service resolves to the addresses from which its pods connect.
func TestManifestsAdmitTheirOwnPodsAndNoNetwork(t *testing.T) {
	eachForm(t, func(t *testing.T, f form) {
		m := f.manifests(t)
		for name, set := range m.statefulSets {
			var admitted []string
			for _, arg := range set.Spec.Template.Spec.Containers[0].Args {
				list, ok := strings.CutPrefix(arg, "--allow-config-from-cidr=")
				if !ok {
					continue
				}
				for host := range strings.SplitSeq(strings.TrimPrefix(list, "127.0.0.0/8,"), ",") {
					s := m.services[strings.TrimPrefix(host, f.prefix)]
					if s == nil || s.Spec.ClusterIP != corev1.ClusterIPNone || !s.Spec.PublishNotReadyAddresses {
						t.Fatalf("%s lists %s, which is not a headless Service that includes unready pods", name, host)
					}
					admitted = append(admitted, strings.TrimPrefix(s.Spec.Selector["app"], f.prefix))
				}
			}
			if want := []string{"nsqlookupd", "nsqd", "nsqadmin"}; !slices.Equal(admitted, want) {
				t.Errorf("%s admits the pods %q, want %q", name, admitted, want)
			}
		}
	})
}

// A pod's host name differs from that of other pods on its node, so it is not a failure domain.
func TestManifestsUseTheNodeAsFailureDomain(t *testing.T) {
	eachForm(t, func(t *testing.T, f form) {
		set := f.manifests(t, "copies").statefulSets["nsqd"]
		p := &pod{cluster: &cluster{t: t, api: new(api)}, name: "nsqd-0", template: set.Spec.Template}
		if args := p.program(); !slices.Contains(args, "--failure-domain=node-of-nsqd-0") {
			t.Errorf("nsqd does not get its node's name: %q", args)
		}
	})
}

// By default, the scheduler counts a tainted node, such as the control plane, as a node without pods.
// A mandatory spread then allows only one pod on each worker, and further pods stay pending.
func TestManifestsSpreadOnlyOverUsableNodes(t *testing.T) {
	eachForm(t, func(t *testing.T, f form) {
		for name, set := range f.manifests(t).statefulSets {
			for _, c := range set.Spec.Template.Spec.TopologySpreadConstraints {
				if c.WhenUnsatisfiable == corev1.DoNotSchedule && (c.NodeTaintsPolicy == nil || *c.NodeTaintsPolicy != corev1.NodeInclusionPolicyHonor) {
					t.Errorf("the spread of %s counts tainted nodes", name)
				}
			}
		}
	})
}

func selects(t *testing.T, selector *metav1.LabelSelector, of map[string]string) bool {
	t.Helper()
	s, err := metav1.LabelSelectorAsSelector(selector)
	if err != nil {
		t.Fatal(err)
	}
	return s.Matches(labels.Set(of))
}

// allows reports whether the policy lets a pod with these labels, in the same namespace, reach port.
func allows(t *testing.T, policy *networkingv1.NetworkPolicy, from map[string]string, port int32) bool {
	return slices.ContainsFunc(policy.Spec.Ingress, func(rule networkingv1.NetworkPolicyIngressRule) bool {
		return slices.ContainsFunc(rule.Ports, func(p networkingv1.NetworkPolicyPort) bool { return p.Port.IntVal == port }) &&
			(len(rule.From) == 0 || slices.ContainsFunc(rule.From, func(p networkingv1.NetworkPolicyPeer) bool { return selects(t, p.PodSelector, from) }))
	})
}

// schemas validates objects against the API's OpenAPI schemas.
type schemas struct {
	dir      string
	compiler *jsonschema.Compiler // caches the compiled schemas
}

// newSchemas finds the schemas. They are part of the module kubectl-validate, whose program would
// take minutes to compile.
func newSchemas(t *testing.T) schemas {
	t.Helper()
	const module = "sigs.k8s.io/kubectl-validate"
	out, err := exec.Command("go", "mod", "download", "-json", module).Output()
	var downloaded struct{ Dir, Error string }
	if err == nil {
		err = json.Unmarshal(out, &downloaded)
	}
	if err != nil {
		t.Fatalf("go mod download %s: %v: %s", module, err, out)
	}
	return schemas{filepath.Join(downloaded.Dir, "pkg", "openapiclient", "builtins", oldest), jsonschema.NewCompiler()}
}

// validate checks r against the schema of its kind.
func (s schemas) validate(r *resource.Resource) error {
	gvk := r.GetGvk()
	file, group := filepath.Join(s.dir, "apis", gvk.Group, gvk.Version+".json"), gvk.Group
	if group == "" {
		file, group = filepath.Join(s.dir, "api", gvk.Version+".json"), "core"
	}
	group, _, _ = strings.Cut(group, ".") // networking.k8s.io
	schema, err := s.compiler.Compile(fmt.Sprintf("%s#/components/schemas/io.k8s.api.%s.%s.%s", file, group, gvk.Version, gvk.Kind))
	if err != nil {
		return err
	}
	text, err := r.MarshalJSON()
	if err != nil {
		return err
	}
	object, err := jsonschema.UnmarshalJSON(strings.NewReader(string(text)))
	if err != nil {
		return err
	}
	dropNulls(object)
	return schema.Validate(object)
}

// dropNulls deletes the null fields of a JSON value, which kubectl apply treats as absent.
func dropNulls(value any) {
	if object, ok := value.(map[string]any); ok {
		for key, field := range object {
			dropNulls(field)
			if field == nil {
				delete(object, key)
			}
		}
	}
}
