package lookupd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/pprof"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/version"
	"nsqraft/lookupd/replica"
)

// Version is the version reported by /info and IDENTIFY.
const Version = version.Version

const (
	// mutationTimeout limits a write over HTTP. Unlike upstream nsqds, HTTP clients do not
	// disconnect after 1 s, so it can be long enough to cover an election.
	mutationTimeout = 3 * time.Second

	// maxNode is the maximum length of a tombstone's node: a broadcast address and a port.
	maxNode = maxField + len(":65535")
)

// health is the part of the member that /readyz uses.
type health interface {
	// Health returns the readiness checks, always the same ones in the same order.
	Health() []replica.Check
}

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

// httpAPI serves the HTTP port: upstream nsqlookupd's endpoints, probes and metrics.
type httpAPI struct {
	// Read-only after newHTTPAPI.
	reg               replica.Registry
	health            health
	sessions          *sessions
	metrics           *metrics
	logger            hclog.Logger
	tombstoneLifetime time.Duration   // --tombstone-lifetime
	stopping          context.Context // ends blocking queries
	rules             *accessRules    // nil disables access control
	full              func() bool     // reports whether --max-connections is reached; may be nil

	clusterID   func() string // set before the first subscription
	subscribers sync.RWMutex  // read-locked by each running subscription

	policyTurns *policyTurns
	policyCache atomic.Pointer[wire.Policies] // see encodedPolicies

	waiting        atomic.Int64 // blocking queries
	freshnessCache atomic.Pointer[cachedFreshness]
	headerCache    atomic.Pointer[cachedHeaders]
	nodes          responseCache
	topics         responseCache
	dumping        sync.Mutex // serializes /debug, whose response is as large as the registry
}

// newHTTPAPI returns the HTTP API of a member. When stopping is done, blocking queries return the
// current state immediately.
func newHTTPAPI(stopping context.Context, reg replica.Registry, h health, sessions *sessions, m *metrics, logger hclog.Logger, tombstoneLifetime time.Duration) *httpAPI {
	return &httpAPI{
		reg:               reg,
		health:            h,
		sessions:          sessions,
		metrics:           m,
		logger:            logger,
		tombstoneLifetime: tombstoneLifetime,
		stopping:          stopping,
		clusterID:         func() string { return "" },
		policyTurns:       newPolicyTurns(),
	}
}

// handleFunc registers a route whose responses use NSQ's V1 format.
type handleFunc func(method, path string, h httpapi.Handler)

// routes returns the handler of the HTTP port. If more is not nil, it is called to add routes:
// with handleBody for handlers that read a request body, and with handle for the others.
func (a *httpAPI) routes(more func(handle, handleBody handleFunc)) http.Handler {
	rt := httpapi.NewRouter(a.logger)
	if a.rules != nil {
		a.rules.router, rt.Admit = rt, a.rules.admit
	}
	v1 := func(method, path string, h httpapi.Handler) {
		rt.V1(method, path, a.metrics.timed(path, method, h))
	}

	rt.PlainText("GET", "/ping", a.metrics.timed("/ping", "GET", a.ping))
	v1("GET", "/info", a.info)

	v1("GET", "/lookup", a.metrics.countedLookups(a.lookup))
	v1("GET", "/topics", a.listTopics)
	v1("GET", "/channels", a.listChannels)
	v1("GET", "/nodes", a.listNodes)
	v1("GET", "/unregistered", a.listUnregistered)
	v1("GET", "/debug", a.dump)
	rt.Upgrade(wire.SubscriptionPath, a.subscribe)

	v1("POST", "/topic/create", withTopic(a.createTopic))
	v1("POST", "/topic/delete", withTopic(a.deleteTopic))
	v1("POST", "/topic/tombstone", withTopic(a.tombstoneTopic))
	v1("POST", "/channel/create", withChannel(a.createChannel))
	v1("POST", "/channel/delete", withChannel(a.deleteChannel))
	v1("POST", "/topic/pause", withTopic(a.pauseTopic(true)))
	v1("POST", "/topic/unpause", withTopic(a.pauseTopic(false)))
	v1("POST", "/channel/pause", withChannel(a.pauseChannel(true)))
	v1("POST", "/channel/unpause", withChannel(a.pauseChannel(false)))
	a.journalRoutes(rt)
	a.copyRoutes(rt)
	a.policyRoutes(rt)

	rt.PlainText("GET", "/livez", a.ping)
	rt.PlainText("GET", "/readyz", a.readyz)
	rt.Handle("GET", "/metrics", a.metrics.handler())

	// As in upstream NSQ, this path has no trailing slash, unlike nsqd's.
	rt.Handle("GET", "/debug/pprof", http.HandlerFunc(pprof.Index))
	rt.Handle("GET", "/debug/pprof/cmdline", http.HandlerFunc(httpapi.CommandLine))
	rt.Handle("GET", "/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
	rt.Handle("POST", "/debug/pprof/symbol", http.HandlerFunc(pprof.Symbol))
	rt.Handle("GET", "/debug/pprof/profile", http.HandlerFunc(pprof.Profile))
	for _, profile := range []string{"heap", "goroutine", "block", "threadcreate"} {
		rt.Handle("GET", "/debug/pprof/"+profile, pprof.Handler(profile))
	}

	if more != nil {
		more(v1, func(method, path string, h httpapi.Handler) {
			rt.V1Body(method, path, a.metrics.timed(path, method, h))
		})
	}
	return rt
}

func (a *httpAPI) ping(*http.Request) (any, error) { return "OK", nil }

func (a *httpAPI) info(*http.Request) (any, error) {
	return struct {
		Version string `json:"version"`
	}{Version}, nil
}

// readyz returns one line per check, with status 200 if all pass and 503 otherwise.
func (a *httpAPI) readyz(*http.Request) (any, error) {
	var text strings.Builder
	ready := true
	for _, c := range a.health.Health() {
		if c.Err != nil {
			ready = false
			fmt.Fprintf(&text, "[-]%s failed: %v\n", c.Name, c.Err)
		} else {
			fmt.Fprintf(&text, "[+]%s ok\n", c.Name)
		}
	}
	if a.full != nil && a.full() { // only a warning, because lookups still work
		fmt.Fprintf(&text, "[!]connections: the --max-connections limit is reached; further nsqd connections must wait\n")
	}
	if !ready {
		return nil, &httpapi.Error{Status: http.StatusServiceUnavailable, Text: text.String(), Header: retrySoon}
	}
	return text.String(), nil
}

// withTopic returns a handler that validates the topic parameter and calls change. Upstream NSQ
// does not validate the name, and deletes every topic for "*".
func withTopic(change func(r *http.Request, params url.Values, topic string) error) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		params, err := httpapi.Query(r)
		if err != nil {
			return nil, err
		}
		topic, err := topicArg(params)
		if err != nil {
			return nil, err
		}
		return nil, change(r, params, topic)
	}
}

// withChannel returns a handler that validates the topic and channel parameters and calls change.
func withChannel(change func(r *http.Request, topic, channel string) error) httpapi.Handler {
	return withTopic(func(r *http.Request, params url.Values, topic string) error {
		channel, err := channelArg(params)
		if err != nil {
			return err
		}
		return change(r, topic, channel)
	})
}

func (a *httpAPI) createTopic(r *http.Request, _ url.Values, topic string) error {
	if err := a.commitFenced(r, fsm.CreateTopic(topic)); err != nil {
		return err
	}
	a.logger.Info(fmt.Sprintf("DB: adding topic(%s)", topic))
	return nil
}

func (a *httpAPI) deleteTopic(r *http.Request, _ url.Values, topic string) error {
	if _, err := a.commit(r, fsm.DeleteTopic(topic)); err != nil {
		return err
	}
	a.logger.Info(fmt.Sprintf("DB: removing topic(%s)", topic))
	return nil
}

func (a *httpAPI) tombstoneTopic(r *http.Request, params url.Values, topic string) error {
	if !params.Has("node") {
		return errMissingNode
	}
	node := params.Get("node")
	if len(node) > maxNode || !utf8.ValidString(node) || strings.ContainsFunc(node, unicode.IsControl) {
		return errInvalidNode
	}
	if _, err := a.commit(r, fsm.SetTombstone(topic, node)); err != nil {
		return err
	}
	a.logger.Info(fmt.Sprintf("DB: setting tombstone for producer@%s of topic(%s)", node, topic))
	return nil
}

func (a *httpAPI) createChannel(r *http.Request, topic, channel string) error {
	if err := a.commitFenced(r, fsm.CreateChannel(topic, channel)); err != nil {
		return err
	}
	a.logger.Info(fmt.Sprintf("DB: adding channel(%s) in topic(%s)", channel, topic))
	return nil
}

func (a *httpAPI) deleteChannel(r *http.Request, topic, channel string) error {
	result, err := a.commit(r, fsm.DeleteChannel(topic, channel))
	if err != nil {
		return err
	}
	if result == fsm.ResultNotFound {
		return errChannelNotFound
	}
	a.logger.Info(fmt.Sprintf("DB: removing channel(%s) from topic(%s)", channel, topic))
	return nil
}

// commitFenced commits m, which creates a name. If the request times out, a late commit of m does not
// undo a deletion. A deletion that rejects m before the response is not later than the request, so m is
// then repeated with a current fence.
func (a *httpAPI) commitFenced(r *http.Request, m *fsmpb.Mutation) error {
	ctx, cancel := context.WithTimeout(r.Context(), mutationTimeout)
	defer cancel()
	for view := a.reg.View(); ; {
		result, err := a.commit(r.WithContext(ctx), fsm.Fenced(proto.CloneOf(m), view.Fence()))
		if err != nil || result != fsm.ResultStale {
			return err
		}
		if view, err = a.reg.Consistent(ctx); err != nil {
			return errNoLeader
		}
	}
}

// commit returns the result of m once it is committed.
func (a *httpAPI) commit(r *http.Request, m *fsmpb.Mutation) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(r.Context(), mutationTimeout)
	defer cancel()
	result, err := submit(ctx, a.reg, m).Wait()
	switch {
	case errors.Is(err, replica.ErrUnavailable):
		return 0, errNoLeader
	case errors.Is(err, replica.ErrUnknown):
		return 0, errUnknownOutcome
	}
	return result, err
}

// topicArg returns the validated topic parameter.
func topicArg(params url.Values) (string, error) {
	if !params.Has("topic") {
		return "", errMissingTopic
	}
	topic := params.Get("topic")
	if !wire.ValidTopic(topic) {
		return "", errInvalidTopic
	}
	return topic, nil
}

// channelArg returns the validated channel parameter.
func channelArg(params url.Values) (string, error) {
	if !params.Has("channel") {
		return "", errMissingChannel
	}
	channel := params.Get("channel")
	if !wire.ValidChannel(channel) {
		return "", errInvalidChannel
	}
	return channel, nil
}
