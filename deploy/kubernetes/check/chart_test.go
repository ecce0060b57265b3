package check

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metavalidation "k8s.io/apimachinery/pkg/apis/meta/v1/validation"
	"k8s.io/apimachinery/pkg/util/validation"
	"sigs.k8s.io/kustomize/api/resource"
)

// awkwardText has the characters that are special to YAML, Go templates and Helm.
const awkwardText = "a: b # \"c\" 'd' \\ {{ .Release.Name }} <no value> é\n---\n- e\t"

// customValues sets every key that the components do not. Its names are valid YAML of another type.
var customValues = strings.NewReplacer("TEXT", strconv.Quote(awkwardText), "POD", `
  extraArgs: [`+strconv.Quote("--log-prefix="+awkwardText)+`]
  extraEnv: [{name: TEXT_VARIABLE, value: `+strconv.Quote(awkwardText)+`}]
  resources: {limits: {cpu: 1.5, memory: 1Gi}}
  podSecurityContext: {runAsUser: 1000660000, runAsGroup: null}
  podAnnotations: {example.com/note: `+strconv.Quote(awkwardText)+`}
  podLabels: {"no": "010"}
  priorityClassName: "1000"
  serviceAccountName: "true"
  nodeSelector: {disk: "on"}
  tolerations: [{key: dedicated, operator: Exists}]
  affinity: {nodeAffinity: {}}`).Replace(`
fullnameOverride: "no"
global: {fromParentChart: 1}
enabled: true
image: {repository: "registry.example.com:5000/team/nsqraft", tag: "1.10", pullPolicy: Always}
imagePullSecrets: [{name: "123"}]
nsqlookupd: POD
  replicaCount: 5
  join: true
  image: {tag: "2@sha256:` + strings.Repeat("0", 64) + `"}
  persistence: {size: 2Gi, storageClass: "-", accessModes: [ReadWriteOncePod]}
  podDisruptionBudget: {maxUnavailable: 2}
nsqd: POD
  replicaCount: 3
  allowConfigFromCIDRs: []
  persistence: {storageClass: "null"}
  service: {type: LoadBalancer, annotations: {note: TEXT}}
nsqadmin: POD
  usersSecret: "off"
  service: {type: NodePort, port: 80, annotations: {note: TEXT}}
replication: {enabled: true, required: true, failoverDelay: "0", failoverDelayAfterStop: 1h30m, handOverTimeoutSeconds: 1000000}
tls: {nsqlookupdSecret: "1", nsqdSecret: "2", nsqadminSecret: "3", nsqctlSecret: "4", prometheusSecret: "5"}
roles: {secret: "yes"}
metrics:
  serviceMonitor: {enabled: true, scrapeTimeout: 10s, labels: {release: "1"}, relabelings: [{action: drop, regex: TEXT}], metricRelabelings: [{regex: TEXT}]}
  prometheusRule: {enabled: true, labels: {release: "1"}}
  dashboard: {enabled: true}
`)

// checkObjects applies the API server's rules for types, names and labels.
func checkObjects(t *testing.T, schemas schemas, all []*resource.Resource) {
	t.Helper()
	m := decode(t, "", all)
	for _, r := range all {
		problems := validation.IsDNS1035Label(r.GetName())
		if err := metavalidation.ValidateLabels(r.GetLabels(), nil).ToAggregate(); err != nil {
			problems = append(problems, err.Error())
		}
		if r.GetGvk().Group != "monitoring.coreos.com" {
			if err := schemas.validate(r); err != nil {
				problems = append(problems, err.Error())
			}
		}
		if len(problems) > 0 {
			t.Errorf("%s %s: %q", r.GetKind(), r.GetName(), problems)
		}
	}
	for name, set := range m.statefulSets {
		if problems := validation.IsValidLabelValue(name + "-0123456789"); problems != nil {
			t.Errorf("the revision label of %s: %q", name, problems)
		}
		declared := map[string]bool{}
		for _, v := range set.Spec.Template.Spec.Volumes {
			declared[v.Name] = true
		}
		for _, claim := range set.Spec.VolumeClaimTemplates {
			declared[claim.Name] = true
		}
		for _, mount := range set.Spec.Template.Spec.Containers[0].VolumeMounts {
			if !declared[mount.Name] {
				t.Errorf("%s mounts the undeclared volume %s", name, mount.Name)
			}
		}
	}
}

func TestChartLintsAndFollowsTheSchema(t *testing.T) {
	schemas := newSchemas(t)
	for name, values := range map[string]string{
		"defaults":     "",
		"manual":       codeBlock(t, "image:") + "---\n" + allMetrics + valuesOf(t, "copies", "roles"),
		"custom":       customValues,
		"smallest":     "{nsqlookupd: {replicaCount: 1, networkPolicy: {enabled: false}}, nsqd: {replicaCount: 1, persistence: {enabled: false}, podDisruptionBudget: {enabled: false}}}",
		"members only": allMetrics + "{nsqd: {enabled: false}, nsqadmin: {enabled: false}, tls: {nsqlookupdSecret: a, prometheusSecret: b}, roles: {secret: c}}",
		"null values":  "{fullnameOverride: null, imagePullSecrets: null, nsqlookupd: {image: null, podLabels: null, extraArgs: null}, nsqd: {resources: null, podSecurityContext: null}, metrics: {dashboard: {enabled: true, labels: null}}}",
	} {
		t.Run(name, func(t *testing.T) {
			if _, err := helm(t, "lint", values); err != nil {
				t.Error(err)
			}
			checkObjects(t, schemas, render(t, values))
		})
	}
}

func TestChartListsTheHostsThatExist(t *testing.T) {
	const own = "nsq-nsqlookupd,nsq-nsqd,nsq-nsqadmin-pods"
	for _, tt := range []struct{ values, daemon, want string }{
		{`{nsqadmin: {enabled: false}}`, "nsqd", "127.0.0.0/8,nsq-nsqlookupd,nsq-nsqd"},
		{`{nsqd: {allowConfigFromCIDRs: [10.1.0.0/16]}}`, "nsqd", "127.0.0.0/8," + own + ",10.1.0.0/16"},
		{`{nsqd: {enabled: false}, nsqlookupd: {allowConfigFromCIDRs: [sidecars.shop]}}`, "nsqlookupd", "nsq-nsqlookupd,nsq-nsqadmin-pods,sidecars.shop"},
		{`{image: {tag: "2"}, nsqlookupd: {image: {tag: "2"}}}`, "nsqd", "127.0.0.0/8," + own},
		{`{image: {tag: "1"}, nsqlookupd: {image: {tag: "2"}}}`, "nsqd", "127.0.0.0/8"}, // 0.12.0 rejects host names
	} {
		args := decode(t, chart.prefix, render(t, tt.values)).statefulSets[tt.daemon].Spec.Template.Spec.Containers[0].Args
		if !slices.Contains(args, "--allow-config-from-cidr="+tt.want) {
			t.Errorf("with %s, %s has the flags %q, want the hosts %s", tt.values, tt.daemon, args, tt.want)
		}
	}
}

func TestChartPassesValuesUnchanged(t *testing.T) {
	m := decode(t, "no-", render(t, customValues))
	checkSelectors(t, m)
	members, nsqds := m.statefulSets["nsqlookupd"], m.statefulSets["nsqd"]
	for _, p := range []corev1.PodTemplateSpec{members.Spec.Template, nsqds.Spec.Template, m.deployments["nsqadmin"].Spec.Template} {
		c := p.Spec.Containers[0]
		got := []string{strings.TrimPrefix(c.Args[len(c.Args)-1], "--log-prefix="), c.Env[len(c.Env)-1].Value, p.Annotations["example.com/note"]}
		if !slices.Equal(got, []string{awkwardText, awkwardText, awkwardText}) {
			t.Errorf("%s has the flag, variable and annotation %q", c.Name, got)
		}
		if user := p.Spec.SecurityContext; *user.RunAsUser != 1000660000 || user.RunAsGroup != nil || p.Spec.ServiceAccountName != "true" || p.Labels["no"] != "010" {
			t.Errorf("%s has the security context %v, the account %q and the labels %q", c.Name, user, p.Spec.ServiceAccountName, p.Labels)
		}
	}
	nsqd := nsqds.Spec.Template.Spec.Containers[0]
	for _, flag := range []string{"--copies-required=2", "--takeover-after=0", "--takeover-after-stop=1h30m", "--drain-timeout=1000000s", "--allow-config-from-cidr=127.0.0.0/8"} {
		if !slices.Contains(nsqd.Args, flag) {
			t.Errorf("nsqd lacks %s: %q", flag, nsqd.Args)
		}
	}
	for _, tt := range []struct{ what, got, want string }{
		{"nsqd's image", nsqd.Image, "registry.example.com:5000/team/nsqraft:1.10"},
		{"the members' image", members.Spec.Template.Spec.Containers[0].Image, "registry.example.com:5000/team/nsqraft:2@sha256:" + strings.Repeat("0", 64)},
		{"the members' storage class", *members.Spec.VolumeClaimTemplates[0].Spec.StorageClassName, ""},
		{"nsqd's storage class", *nsqds.Spec.VolumeClaimTemplates[0].Spec.StorageClassName, "null"},
		{"the account that may read the StatefulSet", m.bindings["nsqd"].Subjects[0].Name, "true"},
		{"the annotation of the Service", m.services["publish"].Annotations["note"], awkwardText},
	} {
		if tt.got != tt.want {
			t.Errorf("%s is %q, want %q", tt.what, tt.got, tt.want)
		}
	}
}

// nsqd raises the second delay to the first, and disables it if the first is 0.
func TestChartSetsTheFailoverDelays(t *testing.T) {
	for _, tt := range []struct{ values, afterCrash, afterStop string }{
		{``, "5s", "10m"},
		{`failoverDelay: 30s`, "30s", "10m"},
		{`failoverDelayAfterStop: 5s`, "5s", "5s"},
		{`failoverDelayAfterStop: "0"`, "5s", "0"},
		{`failoverDelay: 30s, failoverDelayAfterStop: ""`, "30s", "30s"},
	} {
		m := decode(t, chart.prefix, render(t, "replication: {enabled: true, "+tt.values+"}"))
		args := m.statefulSets["nsqd"].Spec.Template.Spec.Containers[0].Args
		for _, flag := range []string{"--takeover-after=" + tt.afterCrash, "--takeover-after-stop=" + tt.afterStop} {
			if !slices.Contains(args, flag) {
				t.Errorf("with {%s}, nsqd lacks %s: %q", tt.values, flag, args)
			}
		}
	}
}

// All releases share a namespace, whose name is also a YAML number.
func TestChartKeepsReleasesApart(t *testing.T) {
	schemas := newSchemas(t)
	long := strings.Repeat("a", 52) // Helm allows 53 characters
	owners := map[string]string{}   // releases by object and by pod selector
	for _, name := range []string{"nsq", "true", "123", "a.b", "a-b", long[:41], long + "1", long + "2"} {
		all := render(t, allMetrics+valuesOf(t, "copies", "roles"), "-release="+name, "-namespace=007")
		checkObjects(t, schemas, all)
		prefix := ""
		for _, r := range all {
			if p, ok := strings.CutSuffix(r.GetName(), "nsqlookupd"); ok {
				prefix = p
			}
			if r.GetNamespace() != "007" {
				t.Errorf("%s %s is in the namespace %q", r.GetKind(), r.GetName(), r.GetNamespace())
			}
		}
		m := decode(t, prefix, all)
		checkSelectors(t, m)
		var claims []string
		for _, r := range all {
			claims = append(claims, r.GetKind()+" "+r.GetName())
		}
		for _, s := range m.services {
			claims = append(claims, fmt.Sprint("selector ", s.Spec.Selector))
		}
		for _, claim := range claims {
			if other, ok := owners[claim]; ok && other != name {
				t.Errorf("the releases %s and %s share the %s", other, name, claim)
			}
			owners[claim] = name
		}
	}
}

func TestChartRefusesInvalidValues(t *testing.T) {
	roles := valuesOf(t, "roles")
	for _, tt := range []struct{ values, want string }{
		{"replicas: 3", "'replicas' not allowed"},
		{"nsqd: {persistence: {sise: 1Gi}}", "'sise' not allowed"},
		{"nsqd: {replicaCount: two}", "/nsqd/replicaCount"},
		{"nsqd: {replicaCount: 0}", "/nsqd/replicaCount"},
		{"nsqlookupd: {replicaCount: null}", "replicaCount"},
		{"nsqd: {persistence: {size: 10}}", "/nsqd/persistence/size"},
		{"nsqd: {persistence: {size: 10GB}}", "/nsqd/persistence/size"},
		{"nsqd: {allowConfigFromCIDRs: [10.0.0.0]}", "/nsqd/allowConfigFromCIDRs/0"},
		{"nsqd: {podAnnotations: {scrape: true}}", "/nsqd/podAnnotations/scrape"},
		{"nsqd: {podLabels: {app: queue}}", "must not set the label app"},
		{"nsqd: {extraArgs: [--copies=2]}", "must not set --copies"},
		{"nsqlookupd: {extraArgs: [-data-path, /tmp]}", "must not set --data-path"},
		{"image: {tag: 1.10}", "/image/tag"},
		{"image: {repository: 'nsqraft:latest'}", "/image/repository"},
		{"fullnameOverride: My_Queue", "/fullnameOverride"},
		{"nsqlookupd: {replicaCount: 0}", "/nsqlookupd/replicaCount"},
		{"nsqlookupd: {replicaCount: 4}", "tolerates no more failures than 3"},
		{"nsqlookupd: {podDisruptionBudget: {maxUnavailable: 2}}", "set it to at most 1"},
		{"nsqlookupd: {shrinkFrom: 3}", "shrinkFrom must exceed"},
		{"replication: {failoverDelay: 30}", "/replication/failoverDelay"},
		{"{replication: {enabled: true}, nsqd: {replicaCount: 1}}", "at least 2"},
		{"{replication: {enabled: true}, nsqd: {enabled: false}}", "requires nsqd.enabled"},
		{"tls: {nsqlookupdSecret: a}", "requires tls.nsqdSecret"},
		{"tls: {nsqctlSecret: a}", "without tls.nsqdSecret"},
		{"tls: {nsqdSecret: a}", "set tls.nsqadminSecret"},
		{allMetrics + valuesOf(t, "tls"), "set tls.prometheusSecret"},
		{"roles: {secret: a}", "requires tls.nsqlookupdSecret"},
		{roles + "tls: {nsqctlSecret: ''}", "requires tls.nsqctlSecret"},
		{roles + "nsqadmin: {usersSecret: ''}", "requires nsqadmin.usersSecret"},
		{roles + "tls: {nsqctlSecret: nsqd-tls}", "name the same Secret"},
	} {
		if _, err := helm(t, "template", tt.values); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want an error with %q", tt.values, err, tt.want)
		}
	}
}

// serveStatefulSets starts an API server that has only sets, and returns its URL.
func serveStatefulSets(t *testing.T, sets map[string]*appsv1.StatefulSet) string {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /apis/apps/v1", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"kind":"APIResourceList","groupVersion":"apps/v1","resources":[{"name":"statefulsets","kind":"StatefulSet","namespaced":true}]}`)
	})
	for _, set := range sets {
		mux.HandleFunc("GET /apis/apps/v1/namespaces/"+set.Namespace+"/statefulsets/"+set.Name, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			json.NewEncoder(w).Encode(set)
		})
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	return server.URL
}

const (
	requiredReplication = "replication: {enabled: true}\n---\n"
	optionalReplication = "replication: {enabled: true, required: false}\n---\n"
	twoNSQDs            = "nsqd: {replicaCount: 2}\n---\n"
)

// The chart names both flags, because the image may be of a release with other defaults.
func TestChartRequiresAReplicaAndRunsThreeNSQDsByDefault(t *testing.T) {
	for _, tt := range []struct {
		values string
		nsqds  int32
		flags  string
	}{
		{"", 2, "--sync-every=1"},
		{"nsqd: {replicaCount: 4}", 4, "--sync-every=1"},
		{requiredReplication, 3, "--sync-every=1 --copies=2 --copies-required=2"},
		{requiredReplication + twoNSQDs, 2, "--sync-every=1 --copies=2 --copies-required=2"},
		{optionalReplication, 3, "--sync-every=1 --copies=2 --copies-required=1"},
	} {
		set := decode(t, chart.prefix, render(t, tt.values)).statefulSets["nsqd"]
		flags := slices.DeleteFunc(set.Spec.Template.Spec.Containers[0].Args, func(arg string) bool {
			return !strings.HasPrefix(arg, "--sync-every") && !strings.HasPrefix(arg, "--copies")
		})
		if got := strings.Join(flags, " "); *set.Spec.Replicas != tt.nsqds || got != tt.flags {
			t.Errorf("%q: got %d nsqds with %s, want %d with %s", tt.values, *set.Spec.Replicas, got, tt.nsqds, tt.flags)
		}
	}
}

func TestChartRefusesUnsafeUpgrades(t *testing.T) {
	const five = "nsqlookupd: {replicaCount: 5}"
	secured := valuesOf(t, "roles")
	for _, tt := range []struct{ name, from, to, refusal string }{
		{name: "unchanged", from: five, to: five},
		{name: "unchanged with TLS", from: secured, to: secured},
		{name: "another release", from: "fullnameOverride: other\n" + five},
		{name: "grow", to: five, refusal: "requires nsqlookupd.join=true"},
		{name: "grow with join", to: "nsqlookupd: {replicaCount: 5, join: true}"},
		{name: "shrink", from: five, refusal: "for each of nsq-nsqlookupd-3, nsq-nsqlookupd-4, and then set nsqlookupd.shrinkFrom=5"},
		{name: "shrink with confirmation", from: five, to: "nsqlookupd: {shrinkFrom: 5}"},
		{name: "shrink with an old confirmation", to: "nsqlookupd: {replicaCount: 1, shrinkFrom: 5}", refusal: "shrinkFrom=3"},
		{name: "add TLS", to: secured, refusal: "set tls.acceptDowntime=true"},
		{name: "remove TLS", from: secured, refusal: "set tls.acceptDowntime=true"},
		{name: "add TLS with required replication", from: requiredReplication, to: requiredReplication + secured, refusal: "delete pod -l 'app in (nsq-nsqlookupd,nsq-nsqd)'"},
		{name: "add TLS to the nsqds", to: valuesOf(t, "tls")},
		{name: "add TLS to nsqds that require a replica", from: requiredReplication, to: requiredReplication + valuesOf(t, "tls"), refusal: "tls.nsqdSecret with replication.required"},
		{name: "unchanged with required replication", from: requiredReplication + secured, to: requiredReplication + secured},
		{name: "add TLS to nsqds with an optional replica", from: optionalReplication, to: optionalReplication + valuesOf(t, "tls")},
		{name: "add TLS with required replication and downtime", from: requiredReplication, to: requiredReplication + secured + "tls: {acceptDowntime: true}"},
		{name: "require a replica and add an nsqd", from: optionalReplication + twoNSQDs, to: requiredReplication},
		{name: "require a replica with two nsqds", from: optionalReplication + twoNSQDs, to: requiredReplication + twoNSQDs, refusal: "set nsqd.replicaCount=3, or set replication.required=false"},
		{name: "keep two nsqds with an optional replica", from: optionalReplication + twoNSQDs, to: optionalReplication + twoNSQDs},
		{name: "keep two nsqds that require a replica", from: requiredReplication + twoNSQDs, to: requiredReplication + twoNSQDs},
		{name: "disable replication", from: requiredReplication, refusal: "set nsqd.replicaCount=3, and scale down"},
		{name: "disable replication and keep the nsqds", from: requiredReplication, to: "nsqd: {replicaCount: 3}"},
		{name: "disable the nsqds", from: requiredReplication, to: "nsqd: {enabled: false}"},
		{name: "add TLS with downtime", to: secured + "tls: {acceptDowntime: true}"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			running := decode(t, "", render(t, tt.from)).statefulSets
			_, err := helm(t, "template", tt.to, "-server="+serveStatefulSets(t, running))
			if (err != nil) != (tt.refusal != "") || (err != nil && !strings.Contains(err.Error(), tt.refusal)) {
				t.Errorf("got %v, want the refusal %q", err, tt.refusal)
			}
		})
	}
}

func TestChartNotesWarnOfRisks(t *testing.T) {
	const notes = "nsqraft/templates/NOTES.txt"
	if text := renderFiles(t, valuesOf(t, "roles"))[notes]; strings.Contains(text, "WARNING") || !strings.Contains(text, "STATEFULSET=nsq-nsqlookupd ") {
		t.Errorf("the notes of a secured release are:\n%s", text)
	}
	risky := "{nsqlookupd: {replicaCount: 1}, nsqd: {replicaCount: 2, persistence: {enabled: false}}, replication: {enabled: true}}"
	text := renderFiles(t, risky)[notes]
	for _, want := range []string{"no volumes", "all publishes fail", "with one member", "can empty and delete topics"} {
		if !strings.Contains(text, want) {
			t.Errorf("the notes lack %q:\n%s", want, text)
		}
	}
}

func TestChartNotesWarnIfOneNSQDMayBeLeftWithoutAReplica(t *testing.T) {
	const twoEvictions = "nsqd: {podDisruptionBudget: {maxUnavailable: 2}}\n---\n"
	for values, want := range map[string]bool{
		requiredReplication:                                            false,
		requiredReplication + twoNSQDs:                                 true,
		requiredReplication + twoEvictions:                             true,
		requiredReplication + twoEvictions + "nsqd: {replicaCount: 4}": false,
		requiredReplication + twoEvictions + "nsqd: {podDisruptionBudget: {enabled: false}}": false,
		optionalReplication + twoNSQDs: false,
	} {
		if text := renderFiles(t, values)["nsqraft/templates/NOTES.txt"]; strings.Contains(text, "all publishes") != want {
			t.Errorf("%q: want a warning about publishes: %t; the notes are:\n%s", values, want, text)
		}
	}
}
