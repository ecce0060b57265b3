package httpapi

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"
	"os"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/stats"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/internal/version"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/lookup"
	"nsqraft/nsqd/internal/metrics"
	"nsqraft/nsqd/internal/options"
	"nsqraft/nsqd/internal/queue"
)

var (
	errMissingTopic    = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_TOPIC")
	errMissingChannel  = httpapi.NewError(http.StatusBadRequest, "MISSING_ARG_CHANNEL")
	errTopicNotFound   = httpapi.NewError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	errChannelNotFound = httpapi.NewError(http.StatusNotFound, "CHANNEL_NOT_FOUND")
	errExiting         = httpapi.NewError(http.StatusServiceUnavailable, "EXITING")

	// Upstream nsqd has two spellings: the first on routes that take only a topic, and the others
	// on routes that also take a channel.
	errInvalidTopic      = httpapi.NewError(http.StatusBadRequest, "INVALID_TOPIC")
	errInvalidArgTopic   = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_TOPIC")
	errInvalidArgChannel = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_CHANNEL")
)

// Config holds the dependencies of an API.
type Config struct {
	Options     *options.Options
	Log         hclog.Logger
	Queues      *queue.Broker
	Stats       func(stats.Filter) stats.Stats // of the whole server, without Memory
	Lookupd     *lookup.Client
	TCP         TCPPort
	Listeners   *Listeners
	Replication Replication
	Metrics     *metrics.Registry
	Clients     *clientwatch.Recorder
	TLS         func() *tlsconfig.Configs // the currently loaded certificates
	Guard       *access.Guard             // nil without --auth-file
	Hosts       *access.Hosts             // --allow-config-from-cidr
	Stopping    context.Context           // cancelled when the server begins to close
}

// TCPPort is the state of the TCP listener.
type TCPPort interface {
	Addr() net.Addr
	// Full reports whether --max-connections is reached.
	Full() bool
}

// An API has the handlers of the HTTP ports: upstream nsqd's endpoints, health probes and metrics.
type API struct {
	// Read-only. See Config.
	opts        *options.Options
	log         hclog.Logger
	queues      *queue.Broker
	snapshot    func(stats.Filter) stats.Stats
	lookupd     *lookup.Client
	tcp         TCPPort
	listeners   *Listeners
	replication Replication
	metrics     *metrics.Registry
	clients     *clientwatch.Recorder
	tls         func() *tlsconfig.Configs
	guard       *access.Guard
	stopping    context.Context
	hosts       *access.Hosts
}

// New returns an API.
func New(c Config) *API {
	a := &API{
		opts: c.Options, log: c.Log, queues: c.Queues, snapshot: c.Stats, lookupd: c.Lookupd, tcp: c.TCP, listeners: c.Listeners,
		replication: c.Replication, metrics: c.Metrics, clients: c.Clients, tls: c.TLS, guard: c.Guard, stopping: c.Stopping, hosts: c.Hosts,
	}
	c.Metrics.ExportReadiness(a.acceptsPublishes)
	return a
}

// Routes returns the handler of the HTTP ports.
func (a *API) Routes() *httpapi.Router {
	rt := httpapi.NewRouter(a.log)
	if a.guard != nil {
		rt.Admit = func(r *http.Request) error { return a.admit(r, rt.RouteOf(r)) }
	}
	v1 := func(method, path string, h httpapi.Handler) {
		rt.V1(method, path, a.metrics.Timed(path, method, h))
	}
	v1Body := func(method, path string, h httpapi.Handler) {
		rt.V1Body(method, path, a.metrics.Timed(path, method, h))
	}

	rt.PlainText("GET", "/ping", a.metrics.Timed("/ping", "GET", a.ping))
	v1("GET", "/info", a.info)
	v1("GET", "/access", a.accessReport)
	v1("GET", "/stats", a.stats)
	v1("GET", "/policies", func(*http.Request) (any, error) { return a.queues.Policies(), nil })
	v1Body("POST", "/pub", a.publish)
	v1Body("POST", "/mpub", a.publishMany)

	v1("POST", "/topic/create", a.createTopic)
	v1("POST", "/topic/delete", a.deleteTopic)
	v1("POST", "/topic/empty", a.emptyTopic)
	v1("POST", "/topic/pause", a.pauseTopic(true))
	v1("POST", "/topic/unpause", a.pauseTopic(false))
	v1("POST", "/channel/create", a.createChannel)
	v1("POST", "/channel/delete", a.deleteChannel)
	v1("POST", "/channel/empty", a.emptyChannel)
	v1("POST", "/channel/pause", a.pauseChannel(true))
	v1("POST", "/channel/unpause", a.pauseChannel(false))

	v1("GET", "/messages", a.restricted(a.messages))
	v1("POST", "/messages/delete", a.restricted(a.changeMessages((*queue.Channel).DeleteByID)))
	v1("POST", "/messages/hurry", a.restricted(a.changeMessages((*queue.Channel).HurryByID)))
	v1("POST", "/messages/move", a.restricted(a.moveMessages))
	v1("POST", "/messages/redrive", a.restricted(a.redrive))

	v1("GET", "/dead-letters", a.restricted(a.deadLetters(listDeadLetters)))
	v1("GET", "/dead-letters/counts", a.restricted(a.deadLetters(countDeadLetters)))
	v1("POST", "/dead-letters/redrive", a.restricted(a.deadLetters(a.redriveDeadLetters)))
	v1("POST", "/dead-letters/delete", a.restricted(a.deadLetters(deleteDeadLetters)))

	v1("GET", "/copies", a.copies)
	v1("POST", "/copies/take", a.restrictedWithoutRoles(a.takeCopies))
	v1("POST", "/copies/remove", a.restrictedWithoutRoles(a.removeCopy))
	v1("POST", "/copies/delete", a.restrictedWithoutRoles(a.discardInCopies(true)))
	v1("POST", "/copies/empty", a.restrictedWithoutRoles(a.discardInCopies(false)))

	v1("GET", "/config/{opt}", a.getConfig)
	v1Body("PUT", "/config/{opt}", a.restricted(a.putConfig))

	rt.PlainText("GET", "/livez", a.livez)
	rt.PlainText("GET", "/readyz", a.readyz)
	rt.Handle("GET", "/metrics", a.metrics.Handler())
	debugRoutes(rt)
	return rt
}

func (a *API) info(*http.Request) (any, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return nil, httpapi.NewError(http.StatusInternalServerError, err.Error())
	}
	return wire.Info{
		Version:                version.Version,
		BroadcastAddress:       a.opts.BroadcastAddress,
		Hostname:               hostname,
		HTTPPort:               listen.Port(a.listeners.HTTPAddr()),
		TCPPort:                listen.Port(a.tcp.Addr()),
		StartTime:              a.queues.StartTime().Unix(),
		MaxHeartbeatInterval:   a.opts.MaxHeartbeatInterval,
		MaxOutputBufferSize:    a.opts.MaxOutputBufferSize,
		MaxOutputBufferTimeout: a.opts.MaxOutputBufferTimeout,
		MaxDeflateLevel:        a.opts.MaxDeflateLevel,
		TopologyZone:           a.opts.TopologyZone,
		TopologyRegion:         a.opts.TopologyRegion,
	}, nil
}

func (a *API) createTopic(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	topic, err := a.topic(params)
	if err != nil {
		return nil, err
	}
	return nil, awaitCreation(topic, "")
}

// awaitCreation is Topic.AwaitCreation with an HTTP error. nsqd has logged the cause.
func awaitCreation(topic *queue.Topic, channel string) error {
	if topic.AwaitCreation(channel) != nil {
		return errNotWritten
	}
	return nil
}

func (a *API) deleteTopic(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if !params.Has("topic") {
		return nil, errMissingTopic
	}
	if params.Get("if_empty") == "true" {
		return nil, httpError(a.queues.DeleteTopicIfEmpty(params.Get("topic")))
	}
	return nil, httpError(a.queues.DeleteTopic(params.Get("topic")))
}

func (a *API) emptyTopic(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	name, err := topicArg(params)
	if err != nil {
		return nil, err
	}
	topic := a.queues.FindTopic(name)
	if topic == nil {
		return nil, errTopicNotFound
	}
	return nil, httpError(topic.Empty())
}

// pauseTopic returns the handler that pauses or unpauses a topic. As in upstream nsqd, it reports
// an invalid name as a missing topic, unlike the other handlers.
func (a *API) pauseTopic(paused bool) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		params, err := httpapi.Query(r)
		if err != nil {
			return nil, err
		}
		if !params.Has("topic") {
			return nil, errMissingTopic
		}
		topic := a.queues.FindTopic(params.Get("topic"))
		if topic == nil {
			return nil, errTopicNotFound
		}
		if !paused {
			topic.LogLocalUnpause()
		}
		return nil, httpError(topic.SetPaused(paused))
	}
}

func (a *API) createChannel(r *http.Request) (any, error) {
	topic, name, err := a.topicAndChannel(r)
	if err != nil {
		return nil, err
	}
	if _, err := topic.Channel(name); err != nil {
		return nil, httpError(err)
	}
	return nil, awaitCreation(topic, name)
}

func (a *API) deleteChannel(r *http.Request) (any, error) {
	topic, name, err := a.topicAndChannel(r)
	if err != nil {
		return nil, err
	}
	return nil, httpError(topic.DeleteChannel(name))
}

func (a *API) emptyChannel(r *http.Request) (any, error) {
	channel, err := a.channel(r)
	if err != nil {
		return nil, err
	}
	return nil, httpError(channel.Empty())
}

func (a *API) pauseChannel(paused bool) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		channel, err := a.channel(r)
		if err != nil {
			return nil, err
		}
		if !paused {
			channel.LogLocalUnpause()
		}
		return nil, httpError(channel.SetPaused(paused))
	}
}

// topic returns the topic named in params, and creates it if necessary.
func (a *API) topic(params url.Values) (*queue.Topic, error) {
	name, err := topicArg(params)
	if err != nil {
		return nil, err
	}
	topic, err := a.queues.Topic(name)
	return topic, httpError(err)
}

// topicAndChannel returns the topic and the channel name in r. The topic must exist; the channel
// need not.
func (a *API) topicAndChannel(r *http.Request) (*queue.Topic, string, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, "", err
	}
	switch {
	case !params.Has("topic"):
		return nil, "", errMissingTopic
	case !wire.ValidTopic(params.Get("topic")):
		return nil, "", errInvalidArgTopic
	case !params.Has("channel"):
		return nil, "", errMissingChannel
	case !wire.ValidChannel(params.Get("channel")):
		return nil, "", errInvalidArgChannel
	}
	topic := a.queues.FindTopic(params.Get("topic"))
	if topic == nil {
		return nil, "", errTopicNotFound
	}
	return topic, params.Get("channel"), nil
}

// channel returns the existing channel named in r.
func (a *API) channel(r *http.Request) (*queue.Channel, error) {
	topic, name, err := a.topicAndChannel(r)
	if err != nil {
		return nil, err
	}
	channel := topic.FindChannel(name)
	if channel == nil {
		return nil, errChannelNotFound
	}
	return channel, nil
}

func topicArg(params url.Values) (string, error) {
	if !params.Has("topic") {
		return "", errMissingTopic
	}
	name := params.Get("topic")
	if !wire.ValidTopic(name) {
		return "", errInvalidTopic
	}
	return name, nil
}

// httpError maps an error of the queues to an HTTP error. An error without an NSQ error code is
// returned unchanged; the router logs it and responds with 500.
func httpError(err error) error {
	switch {
	case errors.Is(err, queue.ErrClosing):
		return errExiting
	case errors.Is(err, queue.ErrTopicNotFound):
		return errTopicNotFound
	case errors.Is(err, queue.ErrTopicNotEmpty):
		return httpapi.NewError(http.StatusConflict, "TOPIC_NOT_EMPTY")
	case errors.Is(err, queue.ErrChannelNotFound):
		return errChannelNotFound
	case errors.Is(err, queue.ErrQueueFull):
		return &httpapi.Error{Status: http.StatusTooManyRequests, Text: "QUEUE_FULL", Header: http.Header{"X-Nsq-Reason": {err.Error()}}}
	case errors.Is(err, queue.ErrExceedsLimit):
		return &httpapi.Error{
			Status: http.StatusRequestEntityTooLarge, Text: "EXCEEDS_QUEUE_LIMIT",
			Header: http.Header{"X-Nsq-Reason": {err.Error()}},
		}
	case errors.Is(err, queue.ErrExceedsMaxAge):
		return &httpapi.Error{Status: http.StatusBadRequest, Text: "INVALID_DEFER", Header: http.Header{"X-Nsq-Reason": {err.Error()}}}
	}
	return err
}
