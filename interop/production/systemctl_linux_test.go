package production

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"syscall"

	"nsqraft/internal/server/envfile"
	"nsqraft/interop/host"
)

// serviceSocket is the Unix socket in the site's directory to which the systemctl script connects.
const serviceSocket = "systemctl.sock"

// A serviceRequest is one call of systemctl. machine.try executes it, so only the test's goroutine
// uses the services.
type serviceRequest struct {
	host      string
	arguments []string
	result    chan error
}

// serveSystemctl passes the calls of the systemctl script to s.requests until the test ends.
func (s *site) serveSystemctl() {
	s.requests = make(chan serviceRequest, 1)
	listener, err := net.Listen("unix", filepath.Join(s.dir, serviceSocket))
	must(s.t, err)
	handle := func(w http.ResponseWriter, r *http.Request) {
		result := make(chan error, 1)
		s.requests <- serviceRequest{r.Host, strings.Fields(r.FormValue("arguments")), result}
		select {
		case err := <-result:
			if err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		case <-s.t.Context().Done():
		}
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(handle), ReadHeaderTimeout: limit}}
	server.Start()
	s.t.Cleanup(server.Close)
}

// systemctl applies a verb, with at most one option, to the services that follow it.
func (m *machine) systemctl(arguments []string) error {
	verb, names := arguments[0], arguments[1:]
	if strings.HasPrefix(names[0], "--") {
		verb, names = verb+" "+names[0], names[1:]
	}
	for _, name := range names {
		if err := m.control(verb, name); err != nil {
			return err
		}
	}
	return nil
}

func (m *machine) control(verb, name string) error {
	service := cmp.Or(m.services[name], &host.Process{Name: name + " on " + m.holder.Name, Bin: "nsenter", Log: m.root + "/" + name + ".log"})
	m.services[name] = service
	service.Args = m.enter(m.startScript(name))
	switch verb {
	case "start", "enable --now":
		return service.Start()
	case "stop", "disable --now":
		return stopService(service)
	case "restart":
		if err := stopService(service); err != nil {
			return err
		}
		return service.Start()
	case "kill --signal=KILL":
		service.Kill()
		return nil
	}
	return fmt.Errorf("systemctl %s is not simulated", verb)
}

func stopService(service *host.Process) error {
	if !service.Started() {
		return nil
	}
	service.Signal(syscall.SIGTERM) // fails if it has exited by itself, as after a drain
	if code, err := service.Wait(limit); err != nil || code != 0 {
		return fmt.Errorf("stop %s: exit code %d, %v", service.Name, code, err)
	}
	return nil
}

// debianServices holds the scripts that start other programs with the users and paths of Debian's units.
var debianServices = map[string]string{
	// Debian's unit accepts an exit by SIGTERM. Without the pipe, HAProxy would clear O_APPEND of its log.
	"haproxy": `haproxy -db -f /etc/haproxy/haproxy.cfg > >(cat) 2>&1 &
		trap 'kill $!; wait; exit 0' TERM; wait $!`,
	"prometheus": `install -d -o prometheus /var/lib/prometheus; cd /
		exec setpriv --reuid=prometheus --regid=prometheus --clear-groups prometheus --config.file=/etc/prometheus/prometheus.yml --storage.tsdb.path=/var/lib/prometheus`,
}

// startScript returns a script that runs a service as its unit file specifies.
func (m *machine) startScript(name string) string {
	if script, ok := debianServices[name]; ok {
		return script
	}
	unit := make(map[string]string)
	for line := range strings.Lines(m.read("../deploy/systemd/" + name + ".service")) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		unit[key] = value
	}

	file, err := envfile.Parse(m.read(m.root + unit["EnvironmentFile"]))
	must(m.t, err)
	variable := strings.ToUpper(name) + "_ARGS"
	args, _ := file.Lookup(variable)
	command := strings.Replace(unit["ExecStart"], "$"+variable, shellWords(envfile.Arguments(args)), 1)

	script := fmt.Sprintf("export %s; umask %s; cd /\n", shellWords(file.Environ()), unit["UMask"])
	if state := unit["StateDirectory"]; state != "" {
		script += fmt.Sprintf("STATE_DIRECTORY=/var/lib/%s; install -d -o %s -m %s $STATE_DIRECTORY\n", state, unit["User"], unit["StateDirectoryMode"])
	}
	return script + fmt.Sprintf("exec setpriv --reuid=%s --regid=%[1]s --clear-groups --no-new-privs %s", unit["User"], command)
}

// shellWords quotes each word, so that the shell passes it on unchanged.
func shellWords(words []string) string {
	quoted := make([]string, len(words))
	for i, word := range words {
		quoted[i] = "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	return strings.Join(quoted, " ")
}
