package access

import (
	"fmt"
	"slices"
	"strings"
)

// A Role is a level of access to nsqd and nsqlookupd. Each role includes the permissions of the
// roles before it.
type Role int

// The roles, in ascending order of permissions.
const (
	Public    Role = iota // requires no credentials; a user cannot have this role
	Viewer                // reads the registry and statistics
	Publisher             // also publishes over HTTP
	NSQD                  // also registers topics and replicates messages
	Operator              // also changes topics and channels, and reads message bodies
	Admin                 // also changes daemons, the cluster and single messages
	Member                // also joins the Raft cluster
)

var roleNames = []string{"public", "viewer", "publisher", "nsqd", "operator", "admin", "member"}

// String returns the name of the role in an --auth-file.
func (r Role) String() string { return roleNames[r] }

// UnmarshalText parses the name of a role that a user can have.
func (r *Role) UnmarshalText(text []byte) error {
	i := slices.Index(roleNames, string(text))
	if i < int(Viewer) {
		return fmt.Errorf("unknown role %q; valid roles are %s", text, strings.Join(roleNames[Viewer:], ", "))
	}
	*r = Role(i)
	return nil
}

// A Table declares the role that each HTTP route ("GET /config/{opt}") or each protocol command
// ("IDENTIFY") of a daemon requires.
type Table map[string]Role

// Required returns the role that name requires. An undeclared name requires Admin, so that an
// omission never grants access. The empty name stands for a request that matches no route, and
// requires Viewer.
func (t Table) Required(name string) Role {
	if role, ok := t[name]; ok {
		return role
	}
	if name == "" {
		return Viewer
	}
	return Admin
}
