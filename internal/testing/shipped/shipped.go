// Package shipped reads the settings in deploy/, so that tests run with the settings that users get.
package shipped

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// A Profile is a directory of deploy/ that configures the daemons.
type Profile string

const (
	Packaged   Profile = "systemd"    // the files that the packages put in /etc/default
	Production Profile = "production" // the recipe of cluster-setup.md
)

// Settings are the flags and default policies of a Profile.
type Settings struct {
	NSQD, NSQLookupd Flags
	Policies         []Policy // in the order in which they must be set; none for Packaged
}

// Read returns the settings of a profile. The working directory must be inside the repository.
// The caller owns the result.
func Read(profile Profile) (Settings, error) {
	deploy, err := deployDirectory()
	if err != nil {
		return Settings{}, err
	}

	var s Settings
	var errs [3]error
	dir := filepath.Join(deploy, string(profile))
	s.NSQD, errs[0] = readFlags(dir, "nsqd")
	s.NSQLookupd, errs[1] = readFlags(dir, "nsqlookupd")
	if profile == Production {
		s.Policies, errs[2] = readPolicies(filepath.Join(dir, "policies.sh"))
	}
	return s, errors.Join(errs[:]...)
}

// deployDirectory searches upward from the working directory, because -trimpath removes the
// location of the source from a binary.
func deployDirectory() (string, error) {
	start, err := os.Getwd()
	if err != nil {
		return "", err
	}
	for dir := start; ; dir = filepath.Dir(dir) {
		deploy := filepath.Join(dir, "deploy")
		if _, err := os.Stat(filepath.Join(deploy, string(Production))); err == nil {
			return deploy, nil
		}
		if dir == filepath.Dir(dir) {
			return "", fmt.Errorf("find deploy/production: %s is not inside the repository", start)
		}
	}
}
