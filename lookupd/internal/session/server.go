package session

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/liveness"
	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/security"
)

// Config holds the dependencies and settings of a Server. All fields except Membership are required.
type Config struct {
	Registry replica.Registry
	Table    *Table // the table that the member was opened with
	Rules    *security.Rules
	Metrics  *metrics.Metrics
	Log      hclog.Logger

	Membership func() *wire.Membership // see replica.Member.Membership

	IdentifyResponse []byte        // from EncodeIdentifyResponse
	InactiveTimeout  time.Duration // --inactive-producer-timeout
	Grace            time.Duration // --session-grace
}

// A Server serves the V1 TCP protocol that nsqds use on port 4160.
type Server struct {
	// Read-only after NewServer.
	reg              replica.Registry
	membership       func() *wire.Membership
	sessions         *Table
	rules            *security.Rules
	metrics          *metrics.Metrics
	logger           hclog.Logger
	identifyResponse []byte
	inactive         time.Duration
	grace            time.Duration

	departures departures
	absent     absenceTracker

	quorumSince time.Time // when the member was last without a quorum; owned by Run
}

// NewServer returns a Server. The caller passes each connection to Handle, and must call Run.
func NewServer(c Config) *Server {
	return &Server{
		reg: c.Registry, membership: c.Membership, sessions: c.Table, rules: c.Rules, metrics: c.Metrics, logger: c.Log,
		identifyResponse: c.IdentifyResponse, inactive: c.InactiveTimeout, grace: c.Grace,
	}
}

// EnableOverlay makes new sessions defer the commands that member cannot commit. The caller
// must run the result.
func (srv *Server) EnableOverlay(member overlay.Member, limit int) *overlay.Overlay {
	o := overlay.New(member, overlay.Config{
		Limit: limit, Log: srv.logger,
		ReconnectTime: func(p *fsmpb.Producer) time.Duration { return liveness.ReconnectTime(presence.IsNsqraft(p), srv.grace) },
	})
	srv.sessions.uncommitted.Store(o)
	return o
}

// idleTimeout returns how long an identified connection may be silent before it is closed: twice
// --inactive-producer-timeout, and at least minIdleTimeout.
func (srv *Server) idleTimeout() time.Duration { return max(2*srv.inactive, minIdleTimeout) }

// Handle is the handler of a wire.Server. It serves one connection until that closes. When it
// returns, the connection is closed and session.end has run.
func (srv *Server) Handle(conn net.Conn) {
	defer conn.Close()
	remote := conn.RemoteAddr().String()
	srv.logger.Info(fmt.Sprintf("TCP: new client(%s)", remote))

	var magic [len(magicV1)]byte
	conn.SetReadDeadline(time.Now().Add(magicTimeout))
	if n, err := io.ReadFull(conn, magic[:]); err != nil {
		level := hclog.Error
		if n == 0 && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)) {
			level = hclog.Debug // a TCP health check
		}
		srv.logger.Log(level, fmt.Sprintf("failed to read protocol version - %s", err), "remote", remote)
		return
	}
	if string(magic[:]) != magicV1 {
		srv.logger.Error(fmt.Sprintf("client(%s) bad protocol magic %q", remote, magic[:]))
		conn.SetWriteDeadline(time.Now().Add(writeTimeout))
		wire.WriteFrame(conn, []byte("E_BAD_PROTOCOL")) // the connection closes next
		return
	}
	srv.logger.Info(fmt.Sprintf("CLIENT(%s): desired protocol magic '%s'", remote, magic[:]))

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	s := &session{
		Server: srv,
		conn:   conn,
		remote: remote,
		opened: time.Now(),
		ctx:    ctx,
		r:      bufio.NewReader(conn),
		w:      bufio.NewWriterSize(timedWriter{conn}, 1<<10),
	}
	defer s.end()
	if err := s.serve(); err != nil {
		s.notCommitted = errors.Is(err, errNotCommitted)
		s.dropped = errors.Is(err, errSessionEnded)
		srv.logger.Warn("closing the connection of an nsqd", "remote", remote, "err", err)
	}
	srv.logger.Info(fmt.Sprintf("PROTOCOL(V1): [%s] exiting ioloop", remote))
}

// Run reviews the nsqds that are silent or have disconnected once per second, until ctx is done. If the
// member has a leader, it then calls maintain.
func (srv *Server) Run(ctx context.Context, maintain func(context.Context)) {
	tick := time.NewTimer(cadence.Until(liveness.CheckInterval))
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			tick.Reset(cadence.Until(liveness.CheckInterval))
			srv.closePredecessors()
			if srv.reviewDepartures(ctx) {
				maintain(ctx)
			}
		case <-ctx.Done():
			return
		}
	}
}

// FillStatus sets the fields of st that concern absent and cloned nsqds. It includes the absences
// that are not committed yet.
func (srv *Server) FillStatus(st *cluster.Status) {
	view, now := srv.reg.View(), time.Now()
	presence.Fill(st, view, srv.absent.mergeInto(presence.Missing(view, now), view), now)
	st.Clones = presence.Responsive(view, srv.sessions, now).Clones()
}

// EncodeIdentifyResponse returns the IDENTIFY response, which tells nsqds how to reach this
// nsqlookupd. The keys are in upstream's order.
func EncodeIdentifyResponse(broadcastAddress string, tcpPort, httpPort int) ([]byte, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return nil, fmt.Errorf("get the host name: %w", err)
	}
	return json.Marshal(struct {
		BroadcastAddress string `json:"broadcast_address"`
		Hostname         string `json:"hostname"`
		HTTPPort         int    `json:"http_port"`
		TCPPort          int    `json:"tcp_port"`
		Version          string `json:"version"`
	}{broadcastAddress, hostname, httpPort, tcpPort, version.Version})
}
