package localcluster

import (
	"crypto/tls"
	"path/filepath"

	"nsqraft/internal/server/tlsconfig"
)

// The directory Config.Secure contains ca.pem, a certificate and key for each of these names,
// and two user files. UsersFile is nsqlookupd's --auth-file, with a role for each
// name. AdminUsersFile is nsqadmin's --auth-file.
const (
	MemberName   = "nsqlookupd"
	NSQDName     = "nsqd"
	OperatorName = "operator" // also used by nsqadmin and by Cluster's own requests

	UsersFile      = "users.toml"
	AdminUsersFile = "nsqadmin.toml"
)

// secret returns the path of a file in Config.Secure.
func (c *Cluster) secret(name string) string { return filepath.Join(c.cfg.Secure, name) }

// secureArgs returns the TLS and authentication flags for role, or nil if the cluster is not
// secured.
func (c *Cluster) secureArgs(role Role) []string {
	if c.cfg.Secure == "" {
		return nil
	}
	pair := func(prefix, name string) []string {
		return []string{"--" + prefix + "tls-cert=" + c.secret(name+".pem"), "--" + prefix + "tls-key=" + c.secret(name+".key")}
	}
	ca := c.secret("ca.pem")
	switch role {
	case Lookupd:
		args := append(pair("", MemberName), "--tls-root-ca-file="+ca, "--tls-required", "--auth-file="+c.secret(UsersFile))
		if !c.cfg.Unreplicated {
			args = append(append(args, pair("raft-", MemberName)...), "--raft-tls-ca="+ca)
		}
		return args
	case NSQD:
		// The default HTTPS port would conflict between nsqds.
		return append(pair("", NSQDName), "--tls-root-ca-file="+ca, "--lookupd-tls", "--https-address="+loopback(0))
	default:
		return append(pair("http-client-", OperatorName), "--http-client-tls-root-ca-file="+ca, "--auth-file="+c.secret(AdminUsersFile))
	}
}

// secureConfig returns a TLS configuration with the certificate name. It works for clients of
// localhost, and for servers, which require a client certificate.
func (c *Cluster) secureConfig(name string) (*tls.Config, error) {
	pair, err := tlsconfig.KeyPair(c.secret(name+".pem"), c.secret(name+".key"))
	if err != nil {
		return nil, err
	}
	trust, err := tlsconfig.Authorities(c.secret("ca.pem"))
	if err != nil {
		return nil, err
	}
	return &tls.Config{
		Certificates: []tls.Certificate{pair}, RootCAs: trust.Pool, ServerName: "localhost",
		ClientCAs: trust.Pool, ClientAuth: tls.RequireAndVerifyClientCert,
	}, nil
}

// URL returns the base URL of p's HTTP API.
func (c *Cluster) URL(p *Process) string {
	if c.cfg.Secure != "" && p.Role == Lookupd {
		return "https://" + p.HTTP
	}
	return "http://" + p.HTTP
}
