package devcluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/crypto/bcrypt"

	"nsqraft/cmd/nsqctl/internal/ca"
	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/server/access"
)

// certificateValidity is the validity of all development certificates. It is as long as a CA's, so
// that a kept data directory remains usable.
const certificateValidity = 10 * 365 * 24 * time.Hour

// adminUsers is the template of nsqadmin's --auth-file, which has one user with a password.
const adminUsers = `[users.%s]
role = "admin"
password = "%s"
`

// passwordFile stores the nsqadmin password next to the certificates, so that every start can
// print it.
const passwordFile = "nsqadmin.password"

// ensureCredentials returns the directory under dir that holds the certificates and user files for
// localcluster.Config.Secure. It regenerates the directory if that is missing or incomplete.
func ensureCredentials(dir string) (string, error) {
	dir, err := filepath.Abs(filepath.Join(dir, "tls"))
	if err != nil {
		return "", err
	}
	last := filepath.Join(dir, localcluster.AdminUsersFile)
	if _, err := os.Stat(last); err == nil {
		return dir, grantRoles(dir) // an earlier version did not list the members
	} else if !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}

	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	a, err := ca.Create(dir, certificateValidity)
	if err != nil {
		return "", err
	}
	for _, name := range []string{localcluster.MemberName, localcluster.NSQDName, localcluster.OperatorName} {
		if _, err := a.Issue(name, []string{name, "localhost", "127.0.0.1"}, certificateValidity); err != nil {
			return "", err
		}
	}

	password := rand.Text()[:passwordLength]
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.DefaultCost)
	if err != nil {
		return "", err
	}
	for _, file := range []struct {
		name string
		text []byte
	}{
		{passwordFile, []byte(password + "\n")},
		// This file is written last, to mark the directory as complete.
		{localcluster.AdminUsersFile, fmt.Appendf(nil, adminUsers, localcluster.OperatorName, hash)},
	} {
		if err := os.WriteFile(filepath.Join(dir, file.name), file.text, 0o600); err != nil {
			return "", err
		}
	}
	return dir, grantRoles(dir)
}

// grantRoles adds the certificates in dir to nsqlookupd's --auth-file.
func grantRoles(dir string) error {
	a, err := ca.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(
		a.Grant(localcluster.MemberName, access.Member),
		a.Grant(localcluster.NSQDName, access.NSQD),
		a.Grant(localcluster.OperatorName, access.Admin),
	)
}

// passwordLength is in base32 characters of 5 bits each.
const passwordLength = 16
