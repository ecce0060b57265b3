package ops

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"nsqraft/interop/internal/harness"
)

const (
	adviceOnFailedReload = "Correct the file and send the daemon SIGHUP. Restart it only to apply a change that requires a restart, because an invalid file prevents the start."
	adviceOnRestart      = "A reload applies only log_level. Restart the daemon, or undo the change and send it SIGHUP."
)

// A reloadingDaemon is a process with TLS and roles, and with its own copy of each file.
type reloadingDaemon struct {
	*harness.Process
	name      string // as problems call it
	http, dir string
}

func (d *reloadingDaemon) file(name string) string { return filepath.Join(d.dir, name) }

// A reloadingSite is a secured cluster with an nsqd and an nsqadmin. nsqctl knows only the first member.
type reloadingSite struct {
	*harness.Operator
	ca                  string   // directory
	root                string   // ca.pem before the revocations
	revoked             []string // names of the revoked certificates that no check has used yet
	member, nsqd, admin *reloadingDaemon
	members             []*reloadingDaemon // member is the last
	firstTCP            string             // the address of the first, which the nsqd names
}

func (s *reloadingSite) must(err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s *reloadingSite) read(file string) string {
	s.T.Helper()
	text, err := os.ReadFile(file)
	s.must(err)
	return string(text)
}

// write replaces a file atomically.
func (s *reloadingSite) write(file, text string) {
	s.T.Helper()
	s.must(os.WriteFile(file+".new", []byte(text), 0o600))
	s.must(os.Rename(file+".new", file))
}

// install returns a daemon with the files for the certificate called name, and its common flags.
func (s *reloadingSite) install(name string) (*reloadingDaemon, []string) {
	d := &reloadingDaemon{dir: s.T.TempDir()}
	for to, from := range map[string]string{"own.pem": name + ".pem", "own.key": name + ".key", "ca.pem": "ca.pem", "users.toml": "users.toml"} {
		s.write(d.file(to), s.read(filepath.Join(s.ca, from)))
	}
	s.write(d.file("daemon.cfg"), "")
	return d, []string{"--auth-file=" + d.file("users.toml"), "--config=" + d.file("daemon.cfg")}
}

// tlsFlags returns the flags for d's certificate, key and CA. ca is the name of the CA's flag after prefix.
func (d *reloadingDaemon) tlsFlags(prefix, ca string) []string {
	return []string{"--" + prefix + "tls-cert=" + d.file("own.pem"), "--" + prefix + "tls-key=" + d.file("own.key"), "--" + prefix + ca + "=" + d.file("ca.pem")}
}

func newReloadingSite(o *harness.Operator) *reloadingSite {
	s := &reloadingSite{Operator: o, ca: o.T.TempDir()}
	o.NSQCtl("tls init --dir=" + s.ca)
	s.root = s.read(filepath.Join(s.ca, "ca.pem"))
	s.write(filepath.Join(s.ca, "users.toml"), "anonymous = \"viewer\"\n")
	for _, user := range [][2]string{{"admin", "admin"}, {"queue", "nsqd"}, {"member", "member"}} {
		o.NSQCtl(fmt.Sprintf("tls issue %s 127.0.0.1 --role=%s --dir=%s", user[0], user[1], s.ca))
	}
	// Each check has its own name, because repeated attempts of one revoked client are a problem of their own.
	for i := range 10 {
		name := fmt.Sprint("lost", i)
		o.NSQCtl("tls issue " + name + " --role=admin --dir=" + s.ca)
		o.NSQCtl("tls revoke " + filepath.Join(s.ca, name+".pem") + " --dir=" + s.ca)
		s.revoked = append(s.revoked, name)
	}

	c := harness.NewCluster(o.T, func(string) string { return o.T.TempDir() })
	for _, n := range c.Nodes {
		d, flags := s.install("member")
		n.Args = n.With(slices.Concat(flags, d.tlsFlags("", "tls-root-ca-file"), d.tlsFlags("raft-", "tls-ca"))...)
		n.MustStart()
		d.Process, d.name, d.http = n.Process, "nsqlookupd "+n.ID, n.HTTP
		s.member, s.members = d, append(s.members, d)
	}
	c.WaitReady(c.Nodes...)
	first := c.Nodes[0]
	s.firstTCP = first.TCP

	d, flags := s.install("queue")
	q := harness.StartNSQDWith(o.T, "ours", slices.Concat(flags, d.tlsFlags("", "tls-root-ca-file"), []string{"--lookupd-tls", "--https-address=" + harness.FreeAddr(o.T)}), first.TCP)
	d.Process, d.name, d.http = q.Process, "nsqd "+q.HTTP, q.HTTP
	s.nsqd = d

	d, flags = s.install("admin")
	s.write(d.file("users.toml"), fmt.Sprintf("anonymous = \"viewer\"\n[users.ci]\nrole = \"admin\"\ntoken_sha256 = \"%x\"\n", sha256.Sum256([]byte("token"))))
	d.http = harness.FreeAddr(o.T)
	d.name = "nsqadmin " + d.http
	d.Process = harness.NewProcess(o.T, "nsqadmin", harness.NSQRaftBin("nsqadmin"),
		slices.Concat(flags, d.tlsFlags("http-client-", "tls-root-ca-file"), []string{"--http-address=" + d.http, "--lookupd-http-address=" + first.HTTP})...)
	d.MustStart()
	harness.AwaitPing(o.T, d.Process, d.http)
	s.admin = d

	o.Lookupds, o.Admin, o.Flags = []string{first.HTTP}, d.http, []string{"--nsqadmin-http-address=" + d.http}
	o.AwaitHealthy()
	return s
}

// A fileFault is a change to one file of every kind of daemon.
type fileFault struct {
	file, reason, cause string
	change              func(text string) string // nil deletes the file
}

// apply makes the change and checks that all tools report it. It then restores the files and checks that
// the reports end.
func (s *reloadingSite) apply(f fileFault, daemons ...*reloadingDaemon) {
	s.T.Helper()
	var originals []string
	for _, d := range daemons {
		text := s.read(d.file(f.file))
		originals = append(originals, text)
		if f.change == nil {
			s.must(os.Remove(d.file(f.file)))
		} else {
			s.write(d.file(f.file), f.change(text))
		}
		if f.file == "daemon.cfg" { // the other files are watched
			d.MustSignal(syscall.SIGHUP)
		}
	}
	verb, advice := " could not reload ", adviceOnFailedReload
	if f.reason == "restart" {
		verb, advice = " needs a restart to apply ", adviceOnRestart
	}
	for _, d := range daemons {
		s.AwaitProblem(d.name+verb+d.file(f.file), advice)
		metric := fmt.Sprintf("_unapplied_file{file=%q,reason=%q} 1\n", d.file(f.file), f.reason)
		if got := harness.MustSend(s.T, "GET", d.http, "/metrics", ""); !strings.Contains(got, metric) {
			s.T.Errorf("%s does not export %s", d.name, metric)
		}
	}
	for _, command := range []string{"status", "doctor"} {
		s.Await("nsqctl "+command+" reports "+f.cause, func() (string, bool) {
			code, output, _ := harness.NSQCtl(s.T, s.Lookupds, append([]string{command}, s.Flags...)...)
			missing := slices.ContainsFunc(daemons, func(d *reloadingDaemon) bool { return !strings.Contains(output, d.name+verb+d.file(f.file)) })
			return output, !missing && strings.Count(output, f.cause) >= len(daemons) && !strings.Contains(output, "hunter") && (code == 0) == (f.reason == "restart")
		})
	}
	s.wantSecured()
	for i, d := range daemons {
		s.write(d.file(f.file), originals[i])
		d.MustSignal(syscall.SIGHUP)
	}
	s.AwaitHealthy()
}

// wantSecured checks that anonymous and revoked clients cannot change anything, and that the Raft port
// requires the role member.
func (s *reloadingSite) wantSecured() {
	s.T.Helper()
	for d, target := range map[*reloadingDaemon]string{s.member: "/topic/create?topic=t", s.nsqd: "/topic/create?topic=t", s.admin: "/api/topics"} {
		if r, err := harness.Request("POST", d.http, target, `{"topic":"t"}`); err != nil || (r.Status != http.StatusUnauthorized && r.Status != http.StatusForbidden) {
			s.T.Errorf("%s returns %d, %v to an anonymous client", d.name, r.Status, err)
		}
	}
	if got := harness.MustSend(s.T, "GET", s.member.http, "/access", ""); !strings.Contains(got, `"tls":"required","authentication":"roles"`) {
		s.T.Errorf("the Raft port does not require roles: %s", got)
	}

	lost := filepath.Join(s.ca, s.revoked[0])
	s.revoked = s.revoked[1:]
	if code, _, _ := harness.NSQCtl(s.T, []string{"https://" + s.member.http}, "cluster", "status", "--tls-root-ca-file="+filepath.Join(s.ca, "ca.pem"),
		"--tls-cert="+lost+".pem", "--tls-key="+lost+".key"); code != 3 {
		s.T.Errorf("nsqctl exits with %d with a revoked certificate, want 3", code)
	}
}

func adviceOnReloads(o *harness.Operator) {
	o.T.Parallel()
	s := newReloadingSite(o)
	becomes := func(text string) func(string) string { return func(string) string { return text } }
	anonymous := func(role string) func(string) string {
		return func(text string) string { return strings.Replace(text, "viewer", role, 1) }
	}
	for _, f := range []fileFault{
		{"users.toml", "invalid", `unknown role "Viewer"`, anonymous("Viewer")},
		{"users.toml", "invalid", "is empty", becomes("")},
		{"users.toml", "unsafe", "would raise the role of anonymous clients to admin", anonymous("admin")},
		{"own.key", "unreadable", "no such file", nil},
		{"ca.pem", "invalid", "the file is empty", becomes("")},
		{"ca.pem", "unsafe", "would accept a revoked certificate again", becomes(s.root)},
		{"daemon.cfg", "invalid", "is not valid TOML", becomes("tokn = hunter")},
		{"daemon.cfg", "restart", "has changed log_prefix", becomes(`log_prefix = "hunter"`)},
	} {
		s.apply(f, s.member, s.nsqd, s.admin)
	}
	s.apply(fileFault{"users.toml", "unsafe", "would remove the last member", func(text string) string {
		truncated, _, _ := strings.Cut(text, "[users.member]")
		return truncated
	}}, s.member)
}

func alertsOnReloads(d *alertTest) {
	const users = "anonymous = \"viewer\"\n"
	file, config := harness.WriteFile(d.t, "users.toml", users), harness.WriteFile(d.t, "daemon.cfg", "")
	flags := []string{"--auth-file=" + file, "--config=" + config}
	l := harness.StartSubject(d.t, "ours", append(flags, harness.Reachable)...)
	q := harness.StartNSQDWith(d.t, "ours", flags)
	d.addTargets("nsqlookupd", l.HTTP)
	d.addTargets("nsqd", q.HTTP)
	d.awaitNoAlerts()
	for _, tt := range []struct{ file, text, original, alert string }{
		{file, "", users, "NSQReloadFailed"},
		{config, `log_prefix = "x"`, "", "NSQRestartRequired"},
	} {
		reload := func(text string) {
			if err := os.WriteFile(tt.file, []byte(text), 0o600); err != nil {
				d.t.Fatal(err)
			}
			l.MustSignal(syscall.SIGHUP)
			q.MustSignal(syscall.SIGHUP)
		}
		reload(tt.text)
		d.awaitAlerts(time.Minute, tt.alert, tt.alert) // one for each daemon
		reload(tt.original)
		d.awaitNoAlerts()
	}
}
