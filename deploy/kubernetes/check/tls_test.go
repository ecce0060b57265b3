package check

import (
	"crypto/tls"
	"crypto/x509"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"k8s.io/apimachinery/pkg/util/intstr"
)

// TestPodsWithTLS checks that the probes, nsqadmin and the preStop hand-over work while the nsqds
// require client certificates.
func TestPodsWithTLS(t *testing.T) {
	s := newScenario(t, kustomization, "copies", "tls")
	s.createSecrets(s.nsqctlInContainer())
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

// TestPodsWithRoles checks the chart with TLS on all daemons, where each connection verifies a DNS name.
func TestPodsWithRoles(t *testing.T) {
	s := newScenario(t, chart, "copies", "roles")
	s.createSecrets(s.nsqctlInContainer())
	s.startAll()
	s.runDocumentedCommands()
	s.scaleIn()
}

// nsqctlInContainer returns a shell command that runs the image's nsqctl in the working directory.
func (s *scenario) nsqctlInContainer() string {
	return `docker run --rm --network none --user $(id -u) --volume "$PWD:/data" ` + s.image + ` /nsqctl "$@"`
}

// fakeKubectl implements "kubectl -n nsq create secret generic". It writes each key to secrets/NAME/KEY.
const fakeKubectl = `kubectl() {
	local dir=secrets/$6 flag pair
	mkdir -p "$dir"
	for flag in "${@:7}"; do
		pair=${flag#*=}
		case $flag in
		--from-file=*) cp "${pair#*=}" "$dir/${pair%%=*}" ;;
		--from-literal=*) printf %s "${pair#*=}" >"$dir/${pair%%=*}" ;;
		*) false ;;
		esac
	done
}
`

// createSecrets runs the page's commands that issue the certificates and create the Secrets. nsqctl is
// the shell command that runs nsqctl. From then on, the test itself uses nsqadmin's certificate.
func (s *scenario) createSecrets(nsqctl string) {
	s.t.Helper()
	dir := s.t.TempDir()
	script := "nsqctl() { " + nsqctl + "; }\n" + fakeKubectl + s.form.rename(codeBlock(s.t, "nsqctl tls init")) + "chmod -R a+rX secrets"
	issue := exec.CommandContext(s.t.Context(), "bash", "-ec", script)
	issue.Dir = dir
	if out, err := issue.CombinedOutput(); err != nil {
		s.t.Fatalf("%s\n%v: %s", script, err, out)
	}
	secrets, err := filepath.Glob(filepath.Join(dir, "secrets", "*"))
	if err != nil {
		s.t.Fatal(err)
	}
	for _, path := range secrets {
		s.secrets[filepath.Base(path)] = path
	}
	s.transport.TLSClientConfig = clientConfig(s.t, s.secrets["nsqadmin-tls"], s.form.prefix+"publish."+namespace)
}

// clientConfig returns the configuration of a client that uses the Secret in dir.
func clientConfig(t *testing.T, dir, serverName string) *tls.Config {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls.crt"), filepath.Join(dir, "tls.key"))
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(fileText(t, filepath.Join(dir, "ca.crt"))))
	return &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: roots, ServerName: serverName}
}
