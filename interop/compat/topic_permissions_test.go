package compat

import (
	"path/filepath"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// A permissionSite is an nsqlookupd and two replicating nsqds that enforce topic permissions. TLS is
// optional, so each tool must present its certificate without being forced to.
type permissionSite struct {
	t       *testing.T
	dir     string // of the CA
	lookupd *harness.Subject
	nsqd    *harness.NSQD
}

func startPermissionSite(t *testing.T) *permissionSite {
	users := harness.WriteFile(t, "users.toml", "enforce_topic_permissions = true\nanonymous = 'viewer'\n")
	s := &permissionSite{t: t, dir: filepath.Dir(users)}
	harness.StartTool(t, "ours", "nsqctl", nil, "tls", "init", "--dir="+s.dir).WantExit(0)
	var issuing []*harness.Tool // concurrently, as configuration management does
	for _, args := range []string{"daemon 127.0.0.1 --role=nsqd", "admin --role=admin", "viewer --role=viewer", "shop --publish=orders", "billing --subscribe=orders"} {
		issuing = append(issuing, harness.StartTool(t, "ours", "nsqctl", nil, append(strings.Fields("tls issue "+args), "--dir="+s.dir)...))
	}
	for _, command := range issuing {
		command.WantExit(0)
	}

	s.lookupd = harness.StartSubject(t, "ours", s.flags("--", "daemon", "--auth-file="+users, "--broadcast-address=127.0.0.1")...)
	for range 2 {
		flags := s.flags("--", "daemon", "--auth-file="+users, "--lookupd-tls", "--copies=2", "--https-address="+harness.FreeAddr(t))
		s.nsqd = harness.StartNSQDWith(t, "ours", flags, s.lookupd.TCP)
	}
	return s
}

// flags returns the TLS flags that present the named certificate, followed by more.
func (s *permissionSite) flags(prefix, name string, more ...string) []string {
	pair := filepath.Join(s.dir, name)
	return append([]string{prefix + "tls-cert=" + pair + ".pem", prefix + "tls-key=" + pair + ".key", prefix + "tls-root-ca-file=" + filepath.Join(s.dir, "ca.pem")}, more...)
}

// utility starts one of upstream's utilities, and so an unchanged go-nsq, with the named certificate.
func (s *permissionSite) utility(app, option, name, input string, args ...string) *harness.Tool {
	pair := filepath.Join(s.dir, name)
	for _, setting := range []string{"tls_v1,true", "tls_cert," + pair + ".pem", "tls_key," + pair + ".key", "tls_root_ca_file," + filepath.Join(s.dir, "ca.pem")} {
		args = append(args, option+"="+setting)
	}
	return harness.StartTool(s.t, "stock", app, strings.NewReader(input), append(args, "--topic=orders", "--nsqd-tcp-address="+s.nsqd.TCP)...)
}

// nsqctl runs a command with the named certificate, and checks its exit code and output.
func (s *permissionSite) nsqctl(name, command string, code int, output string) {
	s.t.Helper()
	got, stdout, stderr := harness.NSQCtl(s.t, []string{"https://" + s.lookupd.HTTP}, s.flags("--", name, strings.Fields(command)...)...)
	if got != code || !strings.Contains(stdout+stderr, output) {
		s.t.Errorf("nsqctl %s as %s exited with %d, want %d and %q:\n%s%s", command, name, got, code, output, stdout, stderr)
	}
}

func TestToolsAndReplicationWorkWithTopicPermissions(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	s := startPermissionSite(t)
	await := func(what string, check func() error) { harness.Eventually(t, harness.ReadyTimeout, what, check) }

	await("the publish is denied", s.utility("to_nsq", "--producer-opt", "billing", "denied\n").Logs("user billing may not publish to topic orders", 0))
	await("the subscription is denied", s.utility("nsq_tail", "--consumer-opt", "shop", "").Logs("user shop may not subscribe to topic orders", 0))
	s.utility("to_nsq", "--producer-opt", "shop", "allowed\n").WantExit(0)
	await("the message arrives", s.utility("nsq_tail", "--consumer-opt", "billing", "", "--channel=billing").Prints("allowed\n"))
	await("the replica is in sync", s.nsqd.ReportsReplication("Own:{Complete:true"))
	await("the topic is registered", harness.Listed([]string{s.lookupd.HTTP}, "orders", s.nsqd.HTTP))

	admin := harness.FreeAddr(t)
	p := harness.NewProcess(t, "nsqadmin", harness.NSQRaftBin("nsqadmin"), s.flags("--http-client-", "admin", "--http-address="+admin, "--lookupd-http-address="+s.lookupd.HTTP)...)
	p.MustStart()
	harness.AwaitPing(t, p, admin)
	if got := harness.MustSend(t, "GET", admin, "/api/topics/orders/peek?wait=1s", ""); strings.Contains(got, s.nsqd.HTTP) {
		t.Errorf("nsqadmin's peek omits the nsqd: %s", got)
	}
	await("nsqadmin has subscribed", s.nsqd.Logs("nsqadmin-peek-", 0))

	s.nsqctl("viewer", "peek orders --for=30s", 1, "role publisher is required, but viewer has role viewer")
	s.nsqctl("admin", "peek orders --for=1s", 0, "received 0 messages")
	s.nsqctl("billing", "pub orders -m x", 1, "user billing may not publish to topic orders")
	s.nsqctl("shop", "pub orders -m x", 0, "published")
	if _, report, _ := harness.NSQCtl(t, []string{s.lookupd.HTTP}, "doctor"); strings.Count(report, "topic permissions are enforced") != 2 {
		t.Errorf("doctor does not report that both nsqds enforce topic permissions:\n%s", report)
	}
}
