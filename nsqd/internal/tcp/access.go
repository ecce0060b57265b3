package tcp

import (
	"crypto/tls"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqd/internal/protocol"
)

// commandRoles declares the role that each TCP command requires with --auth-file. A TCP client is
// identified by its certificate. Upstream's commands require no role here: publishes and
// subscriptions are checked for their topic, by checkTopic.
var commandRoles = access.Table{
	"AUTH":     access.Public,
	"CLS":      access.Public,
	"DPUB":     access.Public,
	"FIN":      access.Public,
	"IDENTIFY": access.Public,
	"MPUB":     access.Public,
	"NOP":      access.Public,
	"PUB":      access.Public,
	"RDY":      access.Public,
	"REQ":      access.Public,
	"SUB":      access.Public,
	"TOUCH":    access.Public,

	"KEEP":      access.NSQD,
	"LINEAGE":   access.NSQD,
	"LOAD":      access.NSQD,
	"REPLICATE": access.NSQD,
	"TAKE":      access.NSQD,
	"TAKEN":     access.NSQD,
}

// checkRole returns an error unless the client has the role that command requires. It is called for
// every command, so a reloaded --auth-file applies to open connections.
func (c *client) checkRole(command []byte) error {
	if c.srv.security.Guard == nil {
		return nil
	}
	required, declared := commandRoles[string(command)]
	if !declared {
		return invalid("invalid command %s", command)
	}
	if err := c.srv.security.Guard.Check(access.Credentials{Certificate: tlsconfig.Peer(c.info.tls)}, required); err != nil {
		return roleDenial{protocol.Errorf("E_UNAUTHORIZED", "%s failed: %v", command, err)}
	}
	return nil
}

// CloseRejected closes each TLS connection for which check returns an error.
func (s *Server) CloseRejected(check func(tls.ConnectionState) error) {
	for _, c := range s.clients.list() {
		c.mu.Lock()
		state := c.info.tls
		c.mu.Unlock()
		if state == nil {
			continue
		}
		if err := check(*state); err != nil {
			s.log.Warn("closing a TLS connection", "remote", c.conn.RemoteAddr(), "reason", err)
			c.conn.Close()
		}
	}
}
