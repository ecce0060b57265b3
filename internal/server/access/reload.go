package access

import (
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
	if g.config.RaftCertificate != nil && listsMembers(before) && !listsMembers(after) {
		return reload.Unsafe(g.config.File, "remove the last member and open the Raft port to every certificate from --raft-tls-ca")
	}
	return nil
}
