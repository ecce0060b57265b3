package check

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
)

// A member is the state of one nsqlookupd pod during a rollout.
type member struct{ updated, ready bool }

// A rolloutAPI simulates the API server, the disruption budget and the StatefulSet controller. It
// has no route that deletes a pod.
type rolloutAPI struct {
	set    *appsv1.StatefulSet
	budget *policyv1.PodDisruptionBudget // nil if it does not exist
	broken bool                          // replaced pods never become ready

	mu       sync.Mutex
	members  []member
	starting []int // replaced pods, which become ready after the next status request
	evicted  []string
}

func (a *rolloutAPI) ready() (n int32) {
	for _, m := range a.members {
		if m.ready {
			n++
		}
	}
	return n
}

func (a *rolloutAPI) statefulSet(w http.ResponseWriter, _ *http.Request) {
	set := a.set.DeepCopy()
	set.Generation, set.Status = 2, appsv1.StatefulSetStatus{ObservedGeneration: 2, UpdateRevision: "new", ReadyReplicas: a.ready()}
	for _, m := range a.members {
		if m.updated {
			set.Status.UpdatedReplicas++
		}
	}
	for _, i := range a.starting {
		a.members[i].ready = !a.broken
	}
	a.starting = nil
	json.NewEncoder(w).Encode(set)
}

func (a *rolloutAPI) pods(w http.ResponseWriter, r *http.Request) {
	selector, err := labels.Parse(r.URL.Query().Get("labelSelector"))
	if err != nil {
		refuse(w, http.StatusBadRequest, metav1.StatusReasonBadRequest)
		return
	}
	list := corev1.PodList{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "PodList"}, Items: []corev1.Pod{}}
	for i, m := range a.members {
		revision := map[bool]string{false: "old", true: "new"}[m.updated]
		if selector.Matches(labels.Merge(a.set.Spec.Template.Labels, labels.Set{appsv1.ControllerRevisionHashLabelKey: revision})) {
			list.Items = append(list.Items, corev1.Pod{ObjectMeta: metav1.ObjectMeta{Name: fmt.Sprint(a.set.Name, "-", i)}})
		}
	}
	json.NewEncoder(w).Encode(list)
}

// evict applies the default eviction policy: the remaining ready pods must satisfy the budget.
func (a *rolloutAPI) evict(w http.ResponseWriter, r *http.Request) {
	var eviction policyv1.Eviction
	var i int
	if json.NewDecoder(r.Body).Decode(&eviction) != nil || eviction.Name != r.PathValue("name") {
		refuse(w, http.StatusBadRequest, metav1.StatusReasonBadRequest)
		return
	}
	fmt.Sscanf(eviction.Name, a.set.Name+"-%d", &i)
	remaining := a.ready()
	if a.members[i].ready {
		remaining--
	}
	if a.budget != nil && remaining < *a.set.Spec.Replicas-a.budget.Spec.MaxUnavailable.IntVal {
		refuse(w, http.StatusTooManyRequests, metav1.StatusReasonTooManyRequests)
		return
	}
	a.members[i], a.starting, a.evicted = member{updated: true}, append(a.starting, i), append(a.evicted, fmt.Sprint(i))
	fmt.Fprint(w, "{}")
}

func refuse(w http.ResponseWriter, code int32, reason metav1.StatusReason) {
	w.WriteHeader(int(code))
	json.NewEncoder(w).Encode(metav1.Status{TypeMeta: metav1.TypeMeta{APIVersion: "v1", Kind: "Status"}, Status: metav1.StatusFailure, Code: code, Reason: reason, Message: "refused"})
}

func (a *rolloutAPI) handler() http.Handler {
	mux := http.NewServeMux()
	resources := func(group, name, kind string) string {
		return fmt.Sprintf(`{"kind":"APIResourceList","groupVersion":%q,"resources":[{"name":%q,"singularName":%q,"kind":%q,"namespaced":true}]}`, group, name, strings.ToLower(kind), kind)
	}
	for path, body := range map[string]string{ // kubectl's discovery
		"/api":            `{"versions":["v1"]}`,
		"/apis":           `{"groups":[{"name":"apps","versions":[{"groupVersion":"apps/v1","version":"v1"}]},{"name":"policy","versions":[{"groupVersion":"policy/v1","version":"v1"}]}]}`,
		"/api/v1":         resources("v1", "pods", "Pod"),
		"/apis/apps/v1":   resources("apps/v1", "statefulsets", "StatefulSet"),
		"/apis/policy/v1": resources("policy/v1", "poddisruptionbudgets", "PodDisruptionBudget"),
	} {
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, body) })
	}
	mux.HandleFunc("GET /apis/apps/v1/namespaces/nsq/statefulsets/"+a.set.Name, a.statefulSet)
	mux.HandleFunc("GET /api/v1/namespaces/nsq/pods", a.pods)
	mux.HandleFunc("POST /api/v1/namespaces/nsq/pods/{name}/eviction", a.evict)
	if a.budget != nil {
		mux.HandleFunc("GET /apis/policy/v1/namespaces/nsq/poddisruptionbudgets/"+a.budget.Name, func(w http.ResponseWriter, _ *http.Request) { json.NewEncoder(w).Encode(a.budget) })
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		a.mu.Lock()
		defer a.mu.Unlock()
		w.Header().Set("Content-Type", "application/json")
		mux.ServeHTTP(w, r)
	})
}

func TestRolloutKeepsTheQuorum(t *testing.T) {
	if _, err := exec.LookPath("kubectl"); err != nil {
		t.Skip("kubectl is not installed")
	}
	eachForm(t, testRollout)
}

func testRollout(t *testing.T, f form) {
	m := f.manifests(t)
	set := m.statefulSets["nsqlookupd"]
	if set.Spec.UpdateStrategy.Type != appsv1.OnDeleteStatefulSetStrategyType {
		t.Fatal("the StatefulSet controller would replace members without regard to the disruption budget")
	}
	old, current := member{ready: true}, member{updated: true, ready: true}
	for _, tt := range []struct {
		name             string
		members          []member
		broken, noBudget bool
		evicted, failure string
	}{
		{name: "healthy", members: []member{old, old, old}, evicted: "0 1 2"},
		{name: "up to date", members: []member{current, current, current}},
		{name: "an outdated member is down", members: []member{old, old, {}}, evicted: "2 0 1"},
		{name: "an updated member is down", members: []member{{updated: true}, old, old}, failure: "timed out: 1 of 3 members are up to date, and 2 are ready"},
		{name: "the new version is broken", members: []member{old, old, old}, broken: true, evicted: "0", failure: "timed out"},
		{name: "no budget", members: []member{old, old, old}, noBudget: true, failure: "cannot read the disruption budget"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			api := &rolloutAPI{set: set, budget: m.budgets["nsqlookupd"], members: slices.Clone(tt.members), broken: tt.broken}
			if tt.noBudget {
				api.budget = nil
			}
			server := httptest.NewServer(api.handler())
			script := exec.CommandContext(t.Context(), "../rollout.sh", "--server="+server.URL, "--kubeconfig="+os.DevNull, "--cache-dir="+t.TempDir())
			script.Env = append(os.Environ(), "NAMESPACE=nsq", "STATEFULSET=", "TIMEOUT=120")
			if f.prefix != "" {
				script.Env = append(script.Env, "STATEFULSET="+set.Name)
			}
			if tt.failure != "" {
				script.Env = append(script.Env, "TIMEOUT=3")
			}
			out, err := script.CombinedOutput()
			server.Close()
			if evicted := strings.Join(api.evicted, " "); evicted != tt.evicted || (err != nil) != (tt.failure != "") || !strings.Contains(string(out), tt.failure) {
				t.Errorf("evicted %q with error %v; want %q and failure %q\n%s", evicted, err, tt.evicted, tt.failure, out)
			}
		})
	}
}
