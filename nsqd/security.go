package nsqd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"strings"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/filewatch"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/lookup"
)

// security loads and reloads the certificates and --auth-file. Its fields are read-only.
type security struct {
	certs  *certificates
	guard  *access.Guard // nil without --auth-file
	hosts  *access.Hosts // --allow-config-from-cidr
	files  *filewatch.Watcher
	status *reload.Status
	log    hclog.Logger

	replicates bool // this nsqd presents its certificate to other nsqds

	// holders have the connections that a revocation closes.
	holders []tlsHolder
	// registrations also replaces its connections after a renewal or a CA rotation.
	registrations *lookup.Client
	// disconnectDenied ends the subscriptions that --auth-file no longer allows. It is set before watch starts.
	disconnectDenied func()
}

// A tlsHolder closes each of its TLS connections for which check returns an error.
type tlsHolder func(check func(tls.ConnectionState) error)

// loadSecurity reads the files that o names; o must be valid.
func loadSecurity(
	o *Options, log hclog.Logger, status *reload.Status, registrations *lookup.Client, holders ...tlsHolder,
) (_ *security, err error) {
	s := &security{
		files:  filewatch.New(status, o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.AuthFile),
		status: status, log: log, holders: holders, registrations: registrations, replicates: o.Copies > 1,
	}
	if s.certs, err = loadCertificates(o, s.checkRenewal); err != nil {
		return nil, err
	}
	s.certs.warn(log)
	if s.hosts, err = access.ParseHosts(o.AllowConfigFromCIDR); err != nil {
		return nil, err
	}
	s.hosts.Daemon, s.hosts.Aliases = "nsqd", []string{o.BroadcastAddress}
	s.guard, err = access.NewGuard(access.GuardConfig{
		File: o.AuthFile, Daemon: "nsqd", ServesTopics: true, HasAuthServer: len(o.AuthHTTPAddresses) > 0, Log: log,
	})
	return s, err
}

// reload reads the files again and disconnects the peers whose certificates are now revoked. A
// file that cannot be read keeps its previous content.
func (s *security) reload() error { return s.status.Reload(s.reloadFiles) }

func (s *security) reloadFiles() error {
	err := s.certs.Reload()
	if err == nil {
		s.certs.warn(s.log)
	}
	trust := s.certs.Current().Trust
	for _, closeRejected := range s.holders {
		closeRejected(trust.Verify)
	}
	s.registrations.CloseRejected(trust.Verify)
	s.registrations.Renew(trust.Recheck)

	err = errors.Join(err, s.guard.Reload())
	s.disconnectDenied()
	return err
}

// checkRenewal refuses a certificate that the replicas or the nsqlookupds would reject. The nsqlookupds
// are asked. The replicas are assumed to have the same rules for their clients as this nsqd.
func (s *security) checkRenewal(before, after *tlsconfig.Configs) error {
	usage := tlsconfig.CheckClientUsage(before, after)
	verifiesClients := after.Server.ClientAuth >= tls.VerifyClientCertIfGiven
	if s.replicates && verifiesClients {
		if err := cmp.Or(usage, s.guard.CheckRenewal(before.Leaf(), after.Leaf(), access.NSQD)); err != nil {
			return err
		}
	}

	denial := s.registrations.CheckRenewal(before, after)
	if denial == nil {
		return nil
	}
	return cmp.Or(usage, denial) // a TLS alert does not name the usage
}

// watch calls reload whenever a file changes, until ctx is done.
func (s *security) watch(ctx context.Context) { s.files.Run(ctx, s.log, s.reload) }

// newAuthClient returns a client for the auth servers in o. HTTPS servers are verified against the
// CAs in certs.
func newAuthClient(o *Options, certs *certificates) *auth.Client {
	return auth.New(auth.Config{
		Addresses:      o.AuthHTTPAddresses,
		Post:           strings.EqualFold(o.AuthHTTPMethod, "post"),
		ConnectTimeout: o.HTTPConnectTimeout,
		RequestTimeout: o.HTTPRequestTimeout,
		TLS:            certs.client,
	})
}
