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

// HasRole reports whether UsersFile gives role to the certificate called name. It returns an error
// if the file is invalid or conflicts with that role.
func (a *Authority) HasRole(name string, role access.Role) (bool, error) {
	users, err := access.Load[access.Role](a.Path(UsersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	user, has, known := users.ByCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}})
	switch {
	case known && has != role:
		return false, fmt.Errorf("user %s already has role %s in %s; edit that file to change the role", user, has, a.Path(UsersFile))
	case !known && users.Users[name] != nil:
		return false, fmt.Errorf("user %s already has other credentials in %s; edit that file to add the certificate", name, a.Path(UsersFile))
	}
	return known, nil
}

// A Namesake is a user in UsersFile whom a certificate matches through one of its names.
type Namesake struct {
	Name, User string
	Role       access.Role
}

// Namesakes returns the users that cert matches, other than the one for exactly its common name. A daemon
// may give cert the role of any of them.
func (a *Authority) Namesakes(cert *x509.Certificate) (found []Namesake, err error) {
	users, err := access.Load[access.Role](a.Path(UsersFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	for _, name := range append([]string{cert.Subject.CommonName}, Names(cert)...) {
		user, role, known := users.ByCertificate(&x509.Certificate{Subject: pkix.Name{CommonName: name}})
		if known && users.Users[user].Certificate != cert.Subject.CommonName && !slices.ContainsFunc(found, func(n Namesake) bool { return n.User == user }) {
			found = append(found, Namesake{name, user, role})
		}
	}
	return found, nil
}

// Grant appends a user with role for the certificate called name to UsersFile, unless it is there
// already. It creates the file if necessary.
func (a *Authority) Grant(name string, role access.Role) error {
	if has, err := a.HasRole(name, role); has || err != nil {
		return err
	}
	text, err := typed.ReadFile(a.Path(UsersFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if len(text) > 0 {
		text = append(text, '\n')
	}
	certificate, err := toml.Marshal(map[string]string{"certificate": name})
	if err != nil {
		return err
	}
	text = fmt.Appendf(text, "[%s]\nrole = %q\n%s", toml.Key{"users", name}, role, certificate)
	return fsutil.WriteFile(a.Path(UsersFile), text)
}
