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

	"nsqraft/fsm"
	"nsqraft/fsm/fsmpb"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/version"
	"nsqraft/internal/wire"
	"nsqraft/lookupd/replica"
)

// Version is what /info and IDENTIFY answer.
const Version = version.Version

const (
	// mutationTimeout bounds a mutation over HTTP. Nobody is cut off after 1 s
	// here, and an election is over long before.
	mutationTimeout = 3 * time.Second

	// maxNode bounds the node of a tombstone: a broadcast address and a port.
	maxNode = maxField + len(":65535")
)

// health is what the readiness probe asks of the member.
type health interface {
	// Health returns all that must hold before requests are sent to this member,
	// always the same checks in the same order.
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

// httpAPI answers the HTTP port: stock nsqlookupd's endpoints, probes, metrics.
type httpAPI struct {
	// Read-only after newHTTPAPI.
	reg      replica.Registry
	health   health
	sessions *sessions
	metrics  *metrics
	logger   hclog.Logger
	lifetime time.Duration   // --tombstone-lifetime
	stopping context.Context // ends blocking queries
	rules    *rules          // nil: everybody may do everything
	full     func() bool     // no more nsqds can connect; nil: they can

	clusterID   func() string // set before the first subscription
	subscribers sync.RWMutex  // read-locked by each running subscription

	waiting atomic.Int64 // blocking queries
	reading atomic.Pointer[reading]
	stamp   atomic.Pointer[stamp]
	nodes   memo
	topics  memo
	dumping sync.Mutex // one /debug at a time: an answer is as large as the registry
}

// newHTTPAPI returns the API of a member. When stopping ends, blocking queries
// are answered at once with what there is.
func newHTTPAPI(stopping context.Context, reg replica.Registry, h health, sessions *sessions, m *metrics, logger hclog.Logger, tombstoneLifetime time.Duration) *httpAPI {
	return &httpAPI{
		reg:      reg,
		health:   h,
		sessions: sessions,
		metrics:  m,
		logger:   logger,
		lifetime: tombstoneLifetime,
		stopping: stopping,
	}
}

// handleFunc makes a route with answers in the V1 form.
type handleFunc func(method, path string, h httpapi.Handler)

// routes returns the handler of the HTTP port. more, which may be nil, adds
// routes of its own by handle, and by handleBody those whose handlers read a body.
func (a *httpAPI) routes(more func(handle, handleBody handleFunc)) http.Handler {
	rt := httpapi.NewRouter(a.logger)
	if a.rules != nil {
		rt.Admit = a.rules.admit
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
	v1("GET", "/debug", a.dump)
	rt.Upgrade(wire.SubscriptionPath, a.subscribe)

	v1("POST", "/topic/create", ofTopic(a.createTopic))
	v1("POST", "/topic/delete", ofTopic(a.deleteTopic))
	v1("POST", "/topic/tombstone", ofTopic(a.tombstoneTopic))
	v1("POST", "/channel/create", ofChannel(a.createChannel))
	v1("POST", "/channel/delete", ofChannel(a.deleteChannel))
	v1("POST", "/topic/pause", ofTopic(a.pauseTopic(true)))
	v1("POST", "/topic/unpause", ofTopic(a.pauseTopic(false)))
	v1("POST", "/channel/pause", ofChannel(a.pauseChannel(true)))
	v1("POST", "/channel/unpause", ofChannel(a.pauseChannel(false)))
	a.journalRoutes(rt)
	a.copyRoutes(rt)

	rt.PlainText("GET", "/livez", a.ping)
	rt.PlainText("GET", "/readyz", a.readyz)
	rt.Handle("GET", "/metrics", a.metrics.handler())

	// As in stock the index has no slash at its end here, unlike nsqd's.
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

// readyz answers 200 if all checks hold, else 503, with a line for each.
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
	if a.full != nil && a.full() { // lookups are answered all the same
		fmt.Fprintf(&text, "[!]connections: the --max-connections limit is reached; further nsqd connections must wait\n")
	}
	if !ready {
		return nil, &httpapi.Error{Status: http.StatusServiceUnavailable, Text: text.String(), Header: retrySoon}
	}
	return text.String(), nil
}

// ofTopic answers a request that changes the topic it names. Unlike with stock a name that
// no topic can have is refused: there "*" deletes every topic.
func ofTopic(change func(r *http.Request, params url.Values, topic string) error) httpapi.Handler {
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

// ofChannel answers a request that changes the channel it names.
func ofChannel(change func(r *http.Request, topic, channel string) error) httpapi.Handler {
	return ofTopic(func(r *http.Request, params url.Values, topic string) error {
		channel, err := channelArg(params)
		if err != nil {
			return err
		}
		return change(r, topic, channel)
	})
}

func (a *httpAPI) createTopic(r *http.Request, _ url.Values, topic string) error {
	if _, err := a.commit(r, fsm.CreateTopic(topic)); err != nil {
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
	if _, err := a.commit(r, fsm.CreateChannel(topic, channel)); err != nil {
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

// commit returns the result of m once it is committed.
func (a *httpAPI) commit(r *http.Request, m *fsmpb.Mutation) (fsm.Result, error) {
	ctx, cancel := context.WithTimeout(r.Context(), mutationTimeout)
	defer cancel()
	result, err := a.reg.Submit(ctx, m).Wait()
	switch {
	case errors.Is(err, replica.ErrUnavailable):
		return 0, errNoLeader
	case errors.Is(err, replica.ErrUnknown):
		return 0, errUnknownOutcome
	}
	return result, err
}

// topicArg returns the topic that a mutation is about.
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

// channelArg returns the channel that a mutation is about.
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
