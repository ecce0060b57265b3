package check

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/intstr"
)

// TestPodsWithTLS checks that the probes, nsqadmin and the preStop hand-over work while the nsqds
// require client certificates.
func TestPodsWithTLS(t *testing.T) {
	s := newScenario(t, "copies", "tls")
	s.createSecrets()
	s.startAll()
	s.runDocumentedCommands()
	for _, p := range s.nsqds {
		if answer, _ := p.sendTo("http", intstr.FromString("http"), "POST", "/pub?topic=orders", "x"); !strings.Contains(answer, "TLS_REQUIRED") {
			t.Errorf("%s responded to a plaintext publish with %q, want TLS_REQUIRED", p.name, answer)
		}
	}
	s.browse(s.nsqds[0])
	s.scaleIn()
	s.drainFromAdmin(s.nsqds[0])
}

// createSecrets runs the page's commands that issue the certificates, and copies the files that
// its Secrets name. From then on, the test itself uses nsqadmin's certificate.
func (s *scenario) createSecrets() {
	s.t.Helper()
	dir := s.t.TempDir()
	script := "nsqctl() { docker run --rm --network none --user $(id -u) --volume \"$PWD:/data\" " + s.image + " /nsqctl \"$@\"; }\n" +
		strings.Join(regexp.MustCompile(`(?m)^nsqctl tls .*$`).FindAllString(s.manualPage(), -1), "\n")
	issue := exec.CommandContext(s.t.Context(), "bash", "-ec", script)
	issue.Dir = dir
	if out, err := issue.CombinedOutput(); err != nil {
		s.t.Fatalf("%s\n%v: %s", script, err, out)
	}
	for _, command := range regexp.MustCompile(`(?m)^kubectl -n nsq create secret generic (.*)$`).FindAllStringSubmatch(s.manualPage(), -1) {
		args := strings.Fields(command[1])
		files := make(map[string]string)
		for _, flag := range args[1:] {
			key, path, _ := strings.Cut(strings.TrimPrefix(flag, "--from-file="), "=")
			content, err := os.ReadFile(filepath.Join(dir, path))
			if err != nil {
				s.t.Fatal(err)
			}
			files[key] = string(content)
		}
		s.secrets[args[0]] = readableDirectory(s.t, files)
		if args[0] == "nsqadmin-tls" {
			s.transport.TLSClientConfig = clientConfig(s.t, files)
		}
	}
}

func clientConfig(t *testing.T, secret map[string]string) *tls.Config {
	t.Helper()
	pair, err := tls.X509KeyPair([]byte(secret["tls.crt"]), []byte(secret["tls.key"]))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(secret["ca.crt"]))
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: "publish." + namespace}
}
