package main

import (
	"cmp"

	"nsqraft/internal/admin/clusterinfo"
)

const needsOtherCredentials = "use a different --tls-cert, --lookupd-token or --nsqd-token; " +
	"the daemon's --auth-file defines the users and their roles"

const needsListedHost = "run nsqctl on that daemon's host, or add this host to the daemon's --allow-config-from-cidr and restart it; " +
	clusterinfo.KeepLoopback

// deniedHint returns the fix if err is a denial by an --auth-file or by --allow-config-from-cidr, and otherwise "".
// roleHint, which may be empty, is the fix for credentials that lack the role.
func deniedHint(err error, roleHint string) string {
	switch {
	case clusterinfo.CertificateUnused(err):
		return "the request was anonymous, because plain HTTP cannot present --tls-cert; write the daemon's address as https://HOST:PORT"
	case clusterinfo.DeniedHost(err):
		return needsListedHost
	case clusterinfo.DeniedRole(err):
		return cmp.Or(roleHint, needsOtherCredentials)
	}
	return ""
}
