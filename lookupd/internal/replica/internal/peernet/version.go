package peernet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"

	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/peerpb"
)

// A member before oldestVersion exits when it reads a mutation that it does not know. A Port therefore opens no member
// connection to such a member, so that Raft never sends it a log entry.
//
// The check belongs to each connection, because a peer can restart with another version at any time. Versions up to
// 0.12.0 omit their version from the handshake, so the dialler asks them for their status.

// oldestVersion is the first version with the oldest command set that this version supports.
const oldestVersion = "1.3.0+raft.0.7.0"

// ErrTooOld is wrapped by the errors for a peer whose version cannot run in one cluster with this version.
var ErrTooOld = errors.New("too old for a cluster with versions after 0.12.0")

// CheckVersion returns an error that wraps ErrTooOld if the node with the status st is too old. The error names the
// node and the upgrade path, and suits the logs of both sides.
func CheckVersion(st *peerpb.StatusResponse) error {
	if version.Compare(st.Version, oldestVersion) >= 0 {
		return nil
	}
	return fmt.Errorf("member %s runs version %s, which is %w; "+
		"upgrade every member that is this old to 0.12.0 first, or stop all members and then start the new version on each", st.Node, st.Version, ErrTooOld)
}

// checkPeer returns nil if the server at addr, which has answered a handshake with reply, is recent enough. The caller
// keeps that connection open during the call. If the peer restarts meanwhile, the status may describe the new process,
// but the connection is then dead.
func (p *Port) checkPeer(ctx context.Context, addr string, reply *peerpb.HelloReply) error {
	node, _, _ := strings.Cut(reply.Server, "/")
	st := &peerpb.StatusResponse{Node: node, Version: reply.Version}
	if reply.Version == "" {
		var err error
		if st, err = NewPeers(p).Status(ctx, addr); err != nil {
			return err
		}
		if other := st.Node + "/" + st.Instance; other != reply.Server {
			return fmt.Errorf("ask %s for its version: %s has answered at %s", reply.Server, other, addr)
		}
	}
	err := CheckVersion(st)
	if err != nil {
		p.config.Log.Error("refusing to communicate with a member", "peer", node, "err", err)
	}
	for _, conn := range p.recordVersion(reply.Server, err) {
		conn.Close() // the peer dials again, and receives the refusal
	}
	return err
}

// recordVersion records the result of CheckVersion for server. For a refusal, it returns the connections that were
// accepted from that server before its version was known.
func (p *Port) recordVersion(server string, refusal error) (accepted []net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if refusal == nil {
		delete(p.tooOld, server)
		return nil
	}
	p.tooOld[server] = refusal
	for conn, from := range p.unversioned {
		if from == server {
			accepted = append(accepted, conn)
		}
	}
	return accepted
}

// versionRefusal returns the reason to reject the accepted connection conn because of its dialler's version, or nil.
//
// It relies on the last result of checkPeer, because a request from here would delay the handshake of a supported
// peer that cannot be dialled. The members probe their links continuously, so that result is recent.
func (p *Port) versionRefusal(conn *portConn, hello *peerpb.Hello) error {
	if hello.Version != "" {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if refusal := p.tooOld[hello.From]; refusal != nil {
		return refusal
	}
	if _, open := p.conns[conn.raw]; open {
		p.unversioned[conn.raw] = hello.From
	}
	return nil
}
