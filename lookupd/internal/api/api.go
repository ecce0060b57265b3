package api

import (
	"context"
	"fmt"
	"net/http"
	"net/http/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/metrics"
	"nsqraft/lookupd/internal/overlay"
	"nsqraft/lookupd/internal/presence"
	"nsqraft/lookupd/internal/replica"
	"nsqraft/lookupd/internal/security"
	"nsqraft/lookupd/internal/waiting"
)

var (
	retrySoon = http.Header{"Retry-After": {"1"}}

	errMissingTopic    = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_TOPIC")
	errInvalidTopic    = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_TOPIC")
	errMissingChannel  = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_CHANNEL")
	errInvalidChannel  = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_CHANNEL")
	errMissingAddress  = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_ADDRESS")
	errMissingNode     = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_NODE")
	errInvalidNode     = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_NODE")
	errChannelNotFound = httpapi.NewError(http.StatusNotFound, "CHANNEL_NOT_FOUND")
	errUnknownOutcome  = httpapi.NewError(http.StatusGatewayTimeout, "UNKNOWN_OUTCOME")
	errNoLeader        = &httpapi.Error{Status: http.StatusServiceUnavailable, Text: "NO_LEADER", Header: retrySoon}
)

// Member is the part of replica.Member that the probes and the /cluster routes use.
type Member interface {
	// Health returns the readiness checks, always the same ones in the same order.
	Health() []replica.Check
	ClusterID() string
	RecoveredFrom(cluster string) bool
	ClusterStatus(context.Context) *cluster.Status
	Add(ctx context.Context, address string) (id, refusal string, err error)
	Remove(ctx context.Context, id string) error
	Transfer(ctx context.Context, to string) error
	Recover(context.Context) error
	Snapshot(context.Context) (index uint64, err error)
	Backup(context.Context) (*fsm.View, *cluster.Backup, error)
}

// Sessions is the state of this member's nsqd connections, which is not replicated.
type Sessions interface {
	presence.Pings
	// Suspects returns the ProducerIDs of the nsqds in a view that may be down.
	Suspects(*fsm.View) map[string]bool
	// Len returns the number of identified connections.
	Len() int
	// Overlay returns their uncommitted changes, or nil with --committed-reads-only.
	Overlay() *overlay.Overlay
}

// Config holds the dependencies and settings of a Server. All fields are required.
type Config struct {
	Registry replica.Registry
	Member   Member
	Sessions Sessions
	Waiting  *waiting.List
	Rules    *security.Rules
	Metrics  *metrics.Metrics
	Log      hclog.Logger

	TombstoneLifetime time.Duration // --tombstone-lifetime
	MutationTimeout   time.Duration // limits a write over HTTP; raised to minMutationTimeout

	// ConnectionsFull reports whether --max-connections is reached.
	ConnectionsFull func() bool
	// CompleteStatus fills in the fields of GET /cluster that Member does not know.
	CompleteStatus func(*cluster.Status)
	// AccessReport returns the response to GET /access.
	AccessReport func() access.Report
}

// A Server implements the HTTP API of one member.
type Server struct {
	// Read-only after NewServer.
	reg               replica.Registry
	member            Member
	sessions          Sessions
	consumers         *waiting.List
	rules             *security.Rules
	metrics           *metrics.Metrics
	logger            hclog.Logger
	tombstoneLifetime time.Duration
	mutationTimeout   time.Duration
	full              func() bool
	completeStatus    func(*cluster.Status)
	accessReport      func() access.Report
	stopping          context.Context
	router            *httpapi.Router

	subscribers sync.RWMutex // read-locked by each running subscription

	policyTurns *policyTurns
	policyCache atomic.Pointer[wire.Policies] // see encodedPolicies

	silencing      atomic.Int64 // requests that add a silence
	waiting        atomic.Int64 // blocking queries
	freshnessCache atomic.Pointer[cachedFreshness]
	headerCache    atomic.Pointer[cachedHeaders]
	suspectCache   suspectCache
	nodes          responseCache
	topics         responseCache
	dumping        sync.Mutex // serializes /debug, whose response is as large as the registry
}

// NewServer returns a Server. When stopping is done, blocking queries return the current state
// immediately and subscriptions end.
func NewServer(stopping context.Context, c Config) *Server {
	s := &Server{
		reg: c.Registry, member: c.Member, sessions: c.Sessions, consumers: c.Waiting, rules: c.Rules, metrics: c.Metrics, logger: c.Log,
		tombstoneLifetime: c.TombstoneLifetime,
		mutationTimeout:   max(c.MutationTimeout, minMutationTimeout),
		full:              c.ConnectionsFull, completeStatus: c.CompleteStatus, accessReport: c.AccessReport,
		stopping: stopping, policyTurns: newPolicyTurns(),
	}
	s.router = s.routes()
	return s
}

// Router returns the handler of all routes. It enforces Config.Rules.
func (s *Server) Router() *httpapi.Router { return s.router }

func (s *Server) routes() *httpapi.Router {
	rt := httpapi.NewRouter(s.logger)
	s.rules.Protect(rt)
	v1 := func(method, path string, h httpapi.Handler) {
		rt.V1(method, path, s.metrics.Timed(path, method, h))
	}

	rt.PlainText("GET", "/ping", s.metrics.Timed("/ping", "GET", s.ping))
	v1("GET", "/info", s.info)

	v1("GET", "/lookup", s.metrics.CountLookups(s.lookup))
	v1("GET", "/topics", s.listTopics)
	v1("GET", "/channels", s.listChannels)
	v1("GET", "/nodes", s.listNodes)
	v1("GET", "/unregistered", s.listUnregistered)
	v1("GET", "/debug", s.dump)
	rt.Upgrade(wire.SubscriptionPath, s.subscribe)

	v1("POST", "/topic/create", withTopic(s.createTopic))
	v1("POST", "/topic/delete", withTopic(s.deleteTopic))
	v1("POST", "/topic/tombstone", withTopic(s.tombstoneTopic))
	v1("POST", "/channel/create", withChannel(s.createChannel))
	v1("POST", "/channel/delete", withChannel(s.deleteChannel))
	v1("POST", "/topic/pause", withTopic(s.pauseTopic(true)))
	v1("POST", "/topic/unpause", withTopic(s.pauseTopic(false)))
	v1("POST", "/channel/pause", withChannel(s.pauseChannel(true)))
	v1("POST", "/channel/unpause", withChannel(s.pauseChannel(false)))
	s.journalRoutes(rt)
	s.replicationRoutes(rt)
	s.policyRoutes(rt)

	rt.PlainText("GET", "/livez", s.ping)
	rt.PlainText("GET", "/readyz", s.readyz)
	rt.Handle("GET", "/metrics", s.metrics.Handler())

	// As in upstream NSQ, this path has no trailing slash, unlike nsqd's.
	rt.Handle("GET", "/debug/pprof", http.HandlerFunc(pprof.Index))
	rt.Handle("GET", "/debug/pprof/cmdline", http.HandlerFunc(httpapi.CommandLine))
	rt.Handle("GET", "/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
	rt.Handle("POST", "/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
	rt.Handle("GET", "/debug/pprof/profile", http.HandlerFunc(pprof.Profile))
	for _, profile := range []string{"heap", "goroutine", "block", "threadcreate"} {
		rt.Handle("GET", "/debug/pprof/"+profile, pprof.Handler(profile))
	}

	s.clusterRoutes(rt)
	v1("GET", "/access", func(*http.Request) (any, error) { return s.accessReport(), nil })
	return rt
}

func (s *Server) ping(*http.Request) (any, error) { return "OK", nil }

func (s *Server) info(*http.Request) (any, error) {
	return struct {
		Version string `json:"version"`
	}{version.Version}, nil
}

// readyz returns one line per check, with status 200 if all pass and 503 otherwise.
func (s *Server) readyz(*http.Request) (any, error) {
	var text strings.Builder
	ready := true
	for _, c := range s.member.Health() {
		if c.Err != nil {
			ready = false
			fmt.Fprintf(&text, "[-]%s failed: %v\n", c.Name, c.Err)
		} else {
			fmt.Fprintf(&text, "[+]%s ok\n", c.Name)
		}
	}
	if s.full() { // only a warning, because lookups still work
		fmt.Fprintf(&text, "[!]connections: the --max-connections limit is reached; further nsqd connections must wait\n")
	}
	if !ready {
		return nil, &httpapi.Error{Status: http.StatusServiceUnavailable, Text: text.String(), Header: retrySoon}
	}
	return text.String(), nil
}
