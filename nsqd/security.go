package nsqd

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"slices"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/access"
	"nsqraft/internal/filewatch"
)

// security loads and reloads the certificates and --auth-file. Its fields are read-only.
type security struct {
	certs *certificates
	guard *access.Guard // nil without --auth-file
	files *filewatch.Watcher
	log   hclog.Logger

	// listeners hold the connections that a revocation closes.
	listeners []tlsListener
}

// A tlsListener is a server whose clients may have presented certificates.
type tlsListener interface {
	// closeRejected closes each TLS connection for which check returns an error.
	closeRejected(check func(tls.ConnectionState) error)
}

// loadSecurity reads the files that o names; o must be valid.
func loadSecurity(o *Options, log hclog.Logger, listeners ...tlsListener) (_ *security, err error) {
	s := &security{files: filewatch.New(o.TLSCert, o.TLSKey, o.TLSRootCAFile, o.AuthFile), log: log, listeners: listeners}
	if s.certs, err = loadCertificates(o); err != nil {
		return nil, err
	}
	s.certs.warn(log)
	s.guard, err = access.NewGuard(access.GuardConfig{File: o.AuthFile, Daemon: "nsqd", Log: log})
	return s, err
}

// reload reads the files again and disconnects the clients whose certificates are now revoked. A
// file that cannot be read keeps its previous content.
func (s *security) reload() error {
	err := s.certs.Reload()
	if err == nil {
		s.certs.warn(s.log)
	}
	for _, l := range s.listeners {
		l.closeRejected(s.certs.Current().Trust.Verify)
	}
	return errors.Join(err, s.guard.Reload())
}

// watch calls reload whenever a file changes, until ctx is done.
func (s *security) watch(ctx context.Context) { s.files.Run(ctx, s.log, s.reload) }

// closeRejected implements tlsListener.
func (s *tcpServer) closeRejected(check func(tls.ConnectionState) error) {
	for _, c := range s.clients.list() {
		c.mu.Lock()
		state := c.info.tls
		c.mu.Unlock()
		if state == nil {
			continue
		}
		if err := check(*state); err != nil {
			s.log.Warn("closing a TLS connection", "remote", c.conn.RemoteAddr(), "why", err)
			c.conn.Close()
		}
	}
}

// list returns the connected clients.
func (cs *clients) list() []*client {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	return slices.Collect(maps.Keys(cs.all))
}
