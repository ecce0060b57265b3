package main

import (
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The test serves StatefulSets as the Kubernetes API does.
func TestScaledInComparesThePodWithItsStatefulSet(t *testing.T) {
	account := t.TempDir()
	api := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer secret" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		set, ok := map[string]string{
			"nsqd":  `{"kind":"StatefulSet","spec":{"replicas":2}}`,
			"later": `{"kind":"StatefulSet","spec":{"replicas":2,"ordinals":{"start":5}}}`,
			"slow":  `{"spec":{"replicas":1,"template":{"spec":{"terminationGracePeriodSeconds":300}}}}`,
			"going": `{"metadata":{"deletionTimestamp":"2026-01-01T00:00:00Z"},"spec":{"replicas":1}}`,
			"none":  `{"kind":"StatefulSet","spec":{"replicas":0}}`,
		}[strings.TrimPrefix(r.URL.Path, "/apis/apps/v1/namespaces/queues/statefulsets/")]
		if !ok {
			http.NotFound(w, r)
			return
		}
		io.WriteString(w, set)
	}))
	defer api.Close()
	host, port, err := net.SplitHostPort(api.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	p := newProgram(&console{env: func(name string) (string, bool) {
		value, ok := map[string]string{"KUBERNETES_SERVICE_HOST": host, "KUBERNETES_SERVICE_PORT": port}[name]
		return value, ok
	}})
	p.daemons.timeout = time.Minute
	give := func(token string) {
		t.Helper()
		ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: api.Certificate().Raw})
		for name, text := range map[string]string{"namespace": "queues", "token": token, "ca.crt": string(ca)} {
			if err := os.WriteFile(filepath.Join(account, name), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	if _, err := p.statefulSetOf(t.Context(), account, "nsqd-1"); err == nil {
		t.Error("statefulSetOf succeeded without a service account")
	}
	give("secret")
	for _, tt := range []struct{ pod, want string }{
		{"nsqd-0", "false <nil>"},
		{"nsqd-1", "false <nil>"},
		{"nsqd-2", "true <nil>"},
		{"nsqd-10", "true <nil>"},
		{"later-6", "false <nil>"},
		{"later-7", "true <nil>"},
		{"none-0", "true <nil>"},
		{"deleted-0", "false <nil>"},
		{"nsqd", `false "nsqd" is not the name of a StatefulSet pod`},
		{"nsqd-x", `false "nsqd-x" is not the name of a StatefulSet pod`},
	} {
		set, err := p.statefulSetOf(t.Context(), account, tt.pod)
		if got := fmt.Sprint(set.scaledIn, " ", err); got != tt.want {
			t.Errorf("%s: %s, want %s", tt.pod, got, tt.want)
		}
	}
	for pod, want := range map[string]statefulSet{"slow-0": {grace: 5 * time.Minute}, "going-0": {deleted: true}, "deleted-0": {deleted: true}} {
		if got, err := p.statefulSetOf(t.Context(), account, pod); got != want || err != nil {
			t.Errorf("%s: %+v, %v; want %+v", pod, got, err, want)
		}
	}
	give("another")
	if set, err := p.statefulSetOf(t.Context(), account, "nsqd-2"); set != (statefulSet{deleted: true}) || err == nil || !strings.Contains(err.Error(), "403") {
		t.Errorf("without permission: %+v, %v; want only deleted and a 403 error", set, err)
	}
}
