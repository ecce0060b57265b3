package credentials

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/testing/nsqtest"
)

// A client needs the CA that signed the daemon's certificate, and a client certificate if the
// daemon requires one.
func TestReadBuildsTLSConfiguration(t *testing.T) {
	a := nsqtest.NewAuthority(t)
	a.Leaf("server")
	a.Leaf("client")
	daemon := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, `{"topics":["orders"]}`) }))
	daemon.TLS = &tls.Config{Certificates: []tls.Certificate{a.Pair("server")}, ClientAuth: tls.RequireAnyClientCert}
	daemon.Config.ErrorLog = log.New(t.Output(), "", 0)
	daemon.StartTLS()
	t.Cleanup(daemon.Close)
	damaged := filepath.Join(t.TempDir(), "damaged.pem")
	if err := os.WriteFile(damaged, []byte("-----BEGIN"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"NSQ_TLS_ROOT_CA_FILE": a.File("ca.pem"), "NSQ_TLS_CERT": a.File("client.pem"), "NSQ_TLS_KEY": a.File("client.key") + " "}
	tests := map[string]struct {
		given Flags
		env   map[string]string
		want  string // part of the error from reading the files or from the request
	}{
		"flags":                     {Flags{authority: a.File("ca.pem"), cert: a.File("client.pem"), key: a.File("client.key")}, nil, ""},
		"variables":                 {Flags{}, env, ""},
		"insecure":                  {Flags{insecure: true, cert: a.File("client.pem"), key: a.File("client.key")}, nil, ""},
		"no CA":                     {Flags{cert: a.File("client.pem"), key: a.File("client.key")}, nil, "certificate"},
		"no certificate":            {Flags{authority: a.File("ca.pem")}, nil, "certificate"},
		"certificate without a key": {Flags{cert: a.File("client.pem")}, nil, "--tls-cert and --tls-key must be set together"},
		"a damaged file":            {Flags{authority: damaged}, nil, "--tls-root-ca-file"},
		"no such file":              {Flags{authority: "nowhere.pem"}, nil, "--tls-root-ca-file"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			creds, err := tt.given.Read(func(key string) (string, bool) { v, ok := tt.env[key]; return v, ok })
			if err == nil {
				client := clusterinfo.NewClient(clusterinfo.Options{TLS: creds.TLS, ConnectTimeout: nsqtest.Timeout, RequestTimeout: nsqtest.Timeout})
				_, err = client.Topics(t.Context(), []string{daemon.URL})
			}
			if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
}
