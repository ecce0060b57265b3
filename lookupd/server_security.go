package lookupd

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/filewatch"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/lookupd/internal/security"
)

// loadSecurity reads the certificates for clients and for the Raft port, and --auth-file, if they
// are configured.
func (s *Server) loadSecurity() (err error) {
	o := s.opts
	s.files = filewatch.New(&s.reloads, o.AuthFile, o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA, o.TLSCert, o.TLSKey, o.TLSCA)
	if o.ClientTLSCert != "" {
		s.certificates, err = security.LoadCertificates(
			o.ClientTLSCert, o.ClientTLSKey, o.ClientTLSCA, o.BroadcastAddress, s.operatorHost(),
		)
		if err != nil {
			return err
		}
	}
	config := access.GuardConfig{File: o.AuthFile, Daemon: "nsqlookupd", Log: s.log}
	if o.TLSCert != "" {
		files := tlsconfig.RaftOptions(o.TLSCert, o.TLSKey, o.TLSCA)
		raftHost, _, _ := net.SplitHostPort(o.RaftAdvertise) // Validate has checked it
		files.Advertised = []string{raftHost}
		files.CheckReload = s.checkRaftCA
		if o.member().Clustered() {
			files.CheckRenewal = s.checkRaftRenewal
		}
		if s.tls, err = tlsconfig.NewReloader(files); err != nil {
			return err
		}
		s.sharedCA = s.trustsClients(s.tls.Current())
		config.RaftCertificate = func() *x509.Certificate { return s.tls.Current().Certificates[0].Leaf }
	}
	if s.guard, err = access.NewGuard(config); err != nil {
		return err
	}
	if s.hosts, err = access.ParseHosts(o.AllowConfigFromCIDR); err != nil {
		return err
	}
	s.cleanups = append(s.cleanups, s.hosts.Close)
	s.hosts.Daemon, s.hosts.Aliases = "nsqlookupd", []string{o.BroadcastAddress}
	s.rules = security.NewRules(s.guard, s.raftOpen())
	s.trusted = security.NewTrustedHosts(s.hosts, s.log)
	s.rules.RestrictTo(s.trusted)
	s.warnOfSecurity()
	return nil
}

// checkRaftCA refuses to add the clients' CA to a Raft port that only its separate CA protects.
func (s *Server) checkRaftCA(after *tlsconfig.Configs) error {
	protectedOnlyByCA := s.guard != nil && !s.guard.ListsMembers() && !s.sharedCA
	if protectedOnlyByCA && s.trustsClients(after) {
		return reload.Unsafe(s.opts.TLSCA, "open the Raft port to the clients' certificates while --auth-file lists no member")
	}
	return nil
}

// checkRaftRenewal refuses a certificate with which this member could not connect to the others.
func (s *Server) checkRaftRenewal(before, after *tlsconfig.Configs) error {
	if err := tlsconfig.CheckClientUsage(before, after); err != nil {
		return err
	}
	return s.guard.CheckRenewal(before.Leaf(), after.Leaf(), access.Member)
}

// trustsClients reports whether raft has a CA that also verifies clients.
func (s *Server) trustsClients(raft *tlsconfig.Configs) bool {
	return s.certificates != nil && s.certificates.Current().Trust.Overlaps(raft.Trust)
}

// checkRaftHost implements replica.Environment.CheckHost.
func (s *Server) checkRaftHost(ctx context.Context, source net.Addr) error {
	if denial := s.hosts.Check(ctx, access.IPOf(source.String())); denial != nil {
		return denial
	}
	return nil
}

// raftOpen reports whether a trusted host can change the registry through the Raft port, without credentials.
func (s *Server) raftOpen() bool {
	return s.opts.member().Clustered() && (s.tls == nil || s.opts.RaftAllowPlaintext)
}

// watchSecurity starts reloading those files when they change, and judging the hosts of the nsqds.
func (s *Server) watchSecurity() error {
	if hosts := s.rules.Hosts(); hosts != nil {
		s.wg.Go(func() { hosts.Run(s.requests) })
	}
	s.wg.Go(func() { s.files.Run(s.requests, s.log, s.Reload) })
	return nil
}

// Reload reads the certificates and --auth-file again, and disconnects the clients and members
// that are no longer allowed. A file that cannot be read, or that would open a secured port, keeps
// its previous content, and GET /cluster lists it until a reload succeeds.
func (s *Server) Reload() error { return s.reloads.Reload(s.reloadFiles) }

// ConfigReloaded records why the configuration file is not fully in effect, or nil if it is. The
// server reports that like a failed Reload. Programs that reload the file call it; calls must not overlap.
func (s *Server) ConfigReloaded(file string, err error) { s.reloads.ConfigReloaded(file, err) }

// FlagsIgnored records the names of the flags that were given but had no effect, which GET /cluster
// reports. It must be called before Open.
func (s *Server) FlagsIgnored(names []string) { s.env.IgnoredFlags = names }

func (s *Server) reloadFiles() (err error) {
	if s.certificates != nil {
		err = s.certificates.Reload()
		s.certificates.CloseRevoked(s.logTLSRejection)
	}
	if s.tls != nil {
		before := s.tls.Current()
		unapplied := s.tls.Reload()
		if err == nil && s.tls.Current() != before { // a refused certificate does not hold back the CA file
			s.sharedCA = s.trustsClients(s.tls.Current())
		}
		err = errors.Join(err, unapplied)
	}
	err = errors.Join(err, s.rules.Reload())
	s.sessions.CloseRefused()
	s.member.RecheckPeers()
	if err == nil {
		s.warnOfSecurity()
	}
	return err
}

// raftTLS returns the configurations of the Raft port. Both require the peer to be a member.
func (s *Server) raftTLS() (server, client *tls.Config) {
	configs := s.tls.Current()
	server, client = configs.Server.Clone(), configs.Client.Clone()
	server.VerifyConnection = func(state tls.ConnectionState) error {
		if err := configs.Trust.Recheck(state); err != nil {
			return err
		}
		return s.guard.CheckMember(state.PeerCertificates[0]) // both configurations require and verify it
	}
	client.VerifyConnection = server.VerifyConnection
	return server, client
}

// warnOfSecurity logs the unusable certificates, and a Raft port that bypasses --auth-file.
func (s *Server) warnOfSecurity() {
	if s.certificates != nil {
		s.certificates.Warn(s.log.Warn, "--tls-root-ca-file", true)
	}
	if s.tls != nil {
		s.tls.Warn(s.log.Warn, "--raft-tls-ca", true)
	}
	if s.guard == nil || !s.opts.member().Clustered() {
		return
	}
	switch s.raftPort().Authentication {
	case access.Unauthenticated:
		s.log.Warn("the Raft port is unauthenticated, so the hosts of the cluster and of --allow-config-from-cidr can bypass --auth-file; " +
			"set --raft-tls-cert, without --raft-allow-plaintext")
	case access.ByCA:
		s.log.Warn("any client certificate can join the Raft cluster and bypass its role; " +
			"give each member's certificate the role member in --auth-file")
	}
}

// expiry returns when the first of the certificates or their issuers expires, in Unix seconds, or 0
// if there are none.
func (s *Server) expiry() int64 {
	var pairs []tls.Certificate
	if s.certificates != nil {
		pairs = append(pairs, s.certificates.Current().Certificates...)
	}
	if s.tls != nil {
		pairs = append(pairs, s.tls.Current().Certificates...)
	}
	return tlsconfig.Expiry(pairs...)
}

// accessReport describes the protection of each port, for GET /access.
func (s *Server) accessReport() access.Report {
	mode := access.ModeOf(s.certificates != nil, s.opts.TLSRequired)
	var report access.Report
	if s.certificates != nil {
		report.ClientTrust = s.certificates.Current().ClientTrust()
	}
	add := func(name, address string) {
		port := access.Port{Name: name, Address: address, TLS: mode, Authentication: access.Unauthenticated}
		report.Ports = append(report.Ports, s.guard.Describe(port))
	}
	add("tcp", s.TCPAddr().String())
	add("http", s.HTTPAddr().String())
	if s.operatorHTTP != nil {
		add("operator-http", s.operatorHTTP.Addr().String())
	}
	if s.opts.member().Clustered() {
		report.Ports = append(report.Ports, s.raftPort())
	}
	return report
}

// raftPort describes the protection of the Raft port.
func (s *Server) raftPort() access.Port {
	port := access.Port{Name: "raft", Address: s.opts.RaftAddress, TLS: access.TLSRequired}
	switch {
	case s.tls == nil:
		port.TLS, port.Authentication = access.TLSOff, access.Unauthenticated
	case s.opts.RaftAllowPlaintext:
		port.TLS, port.Authentication = access.TLSOptional, access.Unauthenticated
	case s.guard.ListsMembers():
		port.Authentication = access.ByRole
	case s.trustsClients(s.tls.Current()):
		port.Authentication = access.ByCA
	default:
		port.Authentication = access.BySeparateCA
	}
	return port
}
