package check

import (
	"encoding/json"
	"encoding/pem"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	appsv1 "k8s.io/api/apps/v1"
)

// An api is a Kubernetes API server that serves only StatefulSets, for the preStop hook.
type api struct {
	host, address, port string // host is the name in the certificate, and resolves to address
	account             string // directory with the service account's credentials
	sets                map[string]*appsv1.StatefulSet
}

// newAPI starts an api on an address of this host. It stops when the test ends.
func newAPI(t *testing.T, at netip.Addr) *api {
	t.Helper()
	a := &api{host: "example.com", address: at.String()} // the name in httptest's certificate
	mux := http.NewServeMux()
	mux.HandleFunc("GET /apis/apps/v1/namespaces/"+namespace+"/statefulsets/{name}", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer token" {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		for _, set := range a.sets {
			if set.Name == r.PathValue("name") {
				json.NewEncoder(w).Encode(set)
				return
			}
		}
		w.WriteHeader(http.StatusNotFound)
	})
	server := httptest.NewUnstartedServer(mux)
	server.Listener.Close()
	var err error
	if server.Listener, err = net.Listen("tcp", netip.AddrPortFrom(at, 0).String()); err != nil {
		t.Fatal(err)
	}
	server.StartTLS()
	t.Cleanup(server.Close)
	if _, a.port, err = net.SplitHostPort(server.Listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	a.account = readableDirectory(t, map[string]string{"namespace": namespace, "token": "token", "ca.crt": string(ca)})
	return a
}

// readableDirectory returns a temporary directory with files that a pod's user can read.
func readableDirectory(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}
