package access

import (
	"crypto/x509"
	"fmt"

	"nsqraft/internal/server/reload"
)

// CheckReload returns an error unless a running daemon may replace the users before with after, which
// it has read from file. A reload may lower or remove the role of anonymous clients. Only a restart may
// give them a role or raise it.
func CheckReload[R interface {
	~int
	fmt.Stringer
}](file string, before, after *Users[R]) error {
	if after.blank && !before.blank { // the usual result of a failed copy or template
		return reload.Failed(file,
			fmt.Errorf("--auth-file %s is empty or has only comments; to reject all clients, write the line [users]", file))
	}
	if role := after.Anonymous; role != nil && (before.Anonymous == nil || *role > *before.Anonymous) {
		return reload.Unsafe(file, "raise the role of anonymous clients to "+(*role).String())
	}
	return nil
}

// checkReload is CheckReload with the rules for topic permissions and the Raft port.
func (g *Guard) checkReload(before, after *Users[Role]) error {
	if err := CheckReload(g.config.File, before, after); err != nil {
		return err
	}
	if g.config.ServesTopics && before.EnforceTopics && !after.EnforceTopics {
		return reload.Unsafe(g.config.File, "stop enforcing topic permissions")
	}
	if g.config.ServesTopics && g.closesTCP(before) && !g.closesTCP(after) && !after.EnforceTopics {
		return reload.Unsafe(g.config.File, "open the TCP port to anonymous clients")
	}
	if g.config.RaftCertificate != nil && listsMembers(before) && !listsMembers(after) {
		return reload.Unsafe(g.config.File, "remove the last member and open the Raft port to every certificate from --raft-tls-ca")
	}
	return nil
}

// CheckRenewal returns an error if the daemon's own certificate after lacks the required role, which
// its previous certificate before has. A role in the file that is not loaded yet counts too, so that the
// certificate and the file may change in either order.
func (g *Guard) CheckRenewal(before, after *x509.Certificate, required Role) error {
	if g == nil {
		return nil
	}
	check := func(users *Users[Role], c *x509.Certificate) error {
		if required == Member {
			return checkMember(users, c)
		}
		return checkRole(users, Credentials{Certificate: c}, required)
	}

	loaded := g.users.Load()
	denial := check(loaded, after)
	if denial == nil || check(loaded, before) != nil {
		return nil
	}
	next, err := Load[Role](g.config.File)
	if err == nil && g.checkReload(loaded, next) == nil && check(next, after) == nil {
		return nil
	}
	return fmt.Errorf("%w; give the certificate the role %s in %s, or issue it with its previous name", denial, required, g.config.File)
}
