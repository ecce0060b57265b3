package ops

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"path/filepath"
	"strings"

	"nsqraft/interop/internal/harness"
)

// renew replaces d's certificate with a changed one for the same key, and returns a function that undoes it.
func (s *reloadingSite) renew(d *reloadingDaemon, change func(*x509.Certificate)) (undo func()) {
	ca, err := tls.LoadX509KeyPair(filepath.Join(s.ca, "ca.pem"), filepath.Join(s.ca, "ca.key"))
	s.must(err)
	own, err := tls.LoadX509KeyPair(d.file("own.pem"), d.file("own.key"))
	s.must(err)
	own.Leaf.SerialNumber, own.Leaf.RawSubject = nil, nil // they are generated
	change(own.Leaf)
	der, err := x509.CreateCertificate(rand.Reader, own.Leaf, ca.Leaf, own.Leaf.PublicKey, ca.PrivateKey)
	s.must(err)

	original := s.read(d.file("own.pem"))
	s.write(d.file("own.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	return func() { s.write(d.file("own.pem"), original) }
}

func onlyForServers(c *x509.Certificate) {
	c.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
}

func renamed(name string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.Subject.CommonName, c.DNSNames = name, []string{name} }
}

// awaitRefusal waits until d's log, nsqadmin and nsqctl status report that d has refused its certificate.
func (s *reloadingSite) awaitRefusal(d *reloadingDaemon, cause string) {
	s.T.Helper()
	text := "peers would reject " + d.file("own.pem") + ": " + cause
	harness.Eventually(s.T, harness.AdviceLimit, d.name+" logs the refusal", d.Logs(text, 0))
	s.AwaitProblem(d.name+" could not reload "+d.file("own.pem"), adviceOnFailedReload)
	s.Await("nsqctl status reports "+text, func() (string, bool) {
		code, output := s.Status()
		return output, code == 1 && strings.Contains(output, text)
	})
}

// restartNSQDsMember restarts the member that the nsqd names, and waits until the nsqd has registered again.
func (s *reloadingSite) restartNSQDsMember() {
	s.T.Helper()
	from := s.members[0].LogSize()
	s.members[0].Restart()
	harness.Eventually(s.T, harness.AdviceLimit, "the nsqd registers again", s.members[0].Logs("IDENTIFY Address:", from))
}

func adviceOnRenewals(o *harness.Operator) {
	o.T.Parallel()
	s := newReloadingSite(o)
	s.admin.Restart("--lookupd-http-address=https://" + s.members[0].http)
	harness.AwaitPing(o.T, s.admin.Process, s.admin.http)
	s.AwaitHealthy()

	daemons := []*reloadingDaemon{s.nsqd, s.member, s.admin}
	var undos []func()
	for _, d := range daemons {
		undos = append(undos, s.renew(d, onlyForServers))
	}
	for _, d := range daemons {
		s.awaitRefusal(d, "the certificate or its issuer lacks the extended key usage clientAuth")
	}
	// The member has the same file for both flags, and only serves with --tls-cert.
	conn, err := tls.Dial("tcp", s.member.http, &tls.Config{InsecureSkipVerify: true})
	s.must(err)
	if usages := conn.ConnectionState().PeerCertificates[0].ExtKeyUsage; len(usages) != 1 {
		s.T.Errorf("the member serves clients with the usages %v, want the new certificate", usages)
	}
	conn.Close()
	s.restartNSQDsMember()
	for _, undo := range undos {
		undo()
	}

	s.renew(s.nsqd, renamed("queue-2027"))
	s.renew(s.member, renamed("member-2027"))
	const unknown = "no user in --auth-file matches the certificate of "
	s.awaitRefusal(s.nsqd, "nsqlookupd "+s.firstTCP+" denies access: "+unknown+"queue-2027; give the certificate the role nsqd")
	s.awaitRefusal(s.member, unknown+"member-2027; give the certificate the role member")
	s.restartNSQDsMember()

	// The roles complete both renames. The nsqd's previous name loses its role at once.
	for _, d := range s.members {
		users := strings.Replace(s.read(d.file("users.toml")), `certificate = "queue"`, `certificate = "queue-2027"`, 1)
		s.write(d.file("users.toml"), users+"\n[users.renamed]\nrole = \"member\"\ncertificate = \"member-2027\"\n")
	}
	s.AwaitHealthy()
}
