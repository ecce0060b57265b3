package ca

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/BurntSushi/toml"

	"nsqraft/internal/cli/typed"
	"nsqraft/internal/fsutil"
	"nsqraft/internal/server/access"
)

// UsersFile is the name of the --auth-file in the CA's directory.
const UsersFile = "users.toml"

// users returns the content of UsersFile. A missing file has no users.
func (a *Authority) users() (*access.Users[access.Role], error) {
	users, err := access.Load[access.Role](a.Path(UsersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return new(access.Users[access.Role]), nil
	}
	return users, err
}

// A Namesake is a user in UsersFile whom a certificate matches through one of its names.
type Namesake struct {
	Name, User string
	Role       access.Role
}

// Namesakes returns the users that cert matches, other than the one for exactly its common name. A daemon
// may give cert the role of any of them.
func (a *Authority) Namesakes(cert *x509.Certificate) (found []Namesake, err error) {
	users, err := a.users()
	if err != nil {
		return nil, err
	}
	for _, name := range append([]string{cert.Subject.CommonName}, Names(cert)...) {
		user, role, known := users.ByCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}})
		if known && users.Users[user].Certificate != cert.Subject.CommonName &&
			!slices.ContainsFunc(found, func(n Namesake) bool { return n.User == user }) {
			found = append(found, Namesake{name, user, role})
		}
	}
	return found, nil
}

// Grant appends a user with role for the certificate called name to UsersFile, unless it is there
// already. It creates the file if necessary.
func (a *Authority) Grant(name string, role access.Role) error {
	grant, err := a.PlanGrant(name, role, access.Topics{})
	if err != nil {
		return err
	}
	return grant.Write()
}

// A Grant is a planned change of one user in UsersFile.
type Grant struct {
	Changed  bool          // the file needs a change
	Topics   access.Topics // the user's permissions after the change
	Enforced bool          // the file enforces topic permissions

	file, text string
}

// PlanGrant returns the change that gives role and the valid topics to the certificate called name. A
// nil list keeps the user's list. It fails if the file is invalid or conflicts with the role.
func (a *Authority) PlanGrant(name string, role access.Role, topics access.Topics) (*Grant, error) {
	users, err := a.users()
	if err != nil {
		return nil, err
	}
	file := a.Path(UsersFile)
	before, err := typed.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	g := &Grant{Enforced: users.EnforceTopics, file: file, text: string(before)}

	user, has, known := users.ByCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}})
	switch {
	case known && has != role:
		return nil, fmt.Errorf("user %s already has role %s in %s; edit that file to change the role to %s", user, has, file, role)
	case known && topics.Listed() && users.Users[user].Certificate != name:
		return nil, fmt.Errorf("the name %s matches user %s in %s; to change that user's topics, write the name as %s",
			name, user, file, users.Users[user].Certificate)
	case known:
		g.Topics = users.Users[user].Topics
	case users.Users[name] != nil:
		return nil, fmt.Errorf("user %s already has other credentials in %s; edit that file to add the certificate", name, file)
	default:
		user = name
		if err := g.addUser(name, role); err != nil {
			return nil, err
		}
	}

	if err := g.setList(user, access.Publish, &g.Topics.Publish, topics.Publish); err != nil {
		return nil, err
	}
	if err := g.setList(user, access.Subscribe, &g.Topics.Subscribe, topics.Subscribe); err != nil {
		return nil, err
	}
	g.Changed = g.text != string(before)
	return g, nil
}

func (g *Grant) addUser(name string, role access.Role) error {
	certificate, err := toml.Marshal(map[string]string{"certificate": name})
	if err != nil {
		return err
	}
	if g.text != "" {
		g.text += "\n"
	}
	g.text += fmt.Sprintf("[%s]\nrole = %q\n%s", toml.Key{"users", name}, role, certificate)
	return nil
}

// setList replaces the user's list for an action with patterns, unless that is nil.
func (g *Grant) setList(user string, action access.Action, list *[]string, patterns []string) (err error) {
	if patterns == nil || slices.Equal(*list, patterns) {
		return nil
	}
	*list = patterns
	if g.text, err = setList(g.text, toml.Key{"users", user}, string(action), patterns); err != nil {
		return fmt.Errorf("set the topics of user %s in %s: %w; edit that file", user, g.file, err)
	}
	return nil
}

// Write replaces the file atomically, if it needs a change.
func (g *Grant) Write() error {
	if !g.Changed {
		return nil
	}
	return fsutil.WriteFile(g.file, []byte(g.text))
}
