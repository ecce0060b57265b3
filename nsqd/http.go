package nsqd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/access"
	"nsqraft/internal/cluster"
	"nsqraft/internal/httpapi"
	"nsqraft/internal/wire"
	"nsqraft/nsqd/internal/lookup"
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

// httpAPI serves the HTTP ports: upstream nsqd's endpoints, health probes and metrics.
type httpAPI struct {
	// Read-only.
	opts        *Options
	log         hclog.Logger
	topics      *topicTable
	statistics  *statsSource
	policies    *policyFile
	health      *health
	drain       *drainer
	lookupd     *lookup.Client
	tcp         *tcpServer
	listeners   *httpServers
	replication replicationEndpoints
	metrics     *metrics
	stopping    context.Context // cancelled when the server begins to close
	admins      access.Networks // --allow-config-from-cidr; nil denies all clients
	guard       *access.Guard   // nil without --auth-file
}

// replicationEndpoints is the part of message replication that the HTTP API exposes.
type replicationEndpoints interface {
	// status returns the state of this nsqd's own messages, or nil with --copies=1.
	status() *cluster.OwnCopies
	// stored lists the copies that this nsqd stores for other nsqds.
	stored() []cluster.Kept
	// handOver is Server.HandOver.
	handOver()

	// The handlers of /copies, /copies/take and /copies/taken.
	copies(*http.Request) (any, error)
	takeCopies(*http.Request) (any, error)
	takenCopies(http.ResponseWriter, *http.Request)
}

// adminNetwork parses --allow-config-from-cidr. It returns nil if the option is empty.
func adminNetwork(o *Options) (access.Networks, error) {
	admins, err := access.ParseNetworks(o.AllowConfigFromCIDR)
	if err != nil {
		return nil, fmt.Errorf("--allow-config-from-cidr: %w", err)
	}
	return admins, nil
}

// routes returns the handler of the HTTP ports.
func (a *httpAPI) routes() *httpapi.Router {
	rt := httpapi.NewRouter(a.log)
	if a.guard != nil {
		rt.Admit = func(r *http.Request) error { return a.admit(r, rt.RouteOf(r)) }
	}
	v1 := func(method, path string, h httpapi.Handler) {
		rt.V1(method, path, httpapi.Timed(a.metrics.requests, path, method, h))
	}
	v1Body := func(method, path string, h httpapi.Handler) {
		rt.V1Body(method, path, httpapi.Timed(a.metrics.requests, path, method, h))
	}

	rt.PlainText("GET", "/ping", httpapi.Timed(a.metrics.requests, "/ping", "GET", a.ping))
	v1("GET", "/info", a.info)
	v1("GET", "/access", a.accessReport)
	v1("GET", "/stats", a.stats)
	v1("GET", "/policies", func(*http.Request) (any, error) { return a.policies.enforced(), nil })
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

	v1("GET", "/messages", a.messages)
	v1("POST", "/messages/delete", a.changeMessages((*Channel).deletion))
	v1("POST", "/messages/hurry", a.changeMessages((*Channel).hurrying))
	v1("POST", "/messages/move", a.moveMessages)
	v1("POST", "/messages/redrive", a.redrive)

	v1("GET", "/copies", a.replication.copies)
	v1("POST", "/copies/take", a.replication.takeCopies)
	rt.Handle("GET", "/copies/taken", http.HandlerFunc(a.replication.takenCopies))

	v1("GET", "/config/{opt}", a.getConfig)
	v1Body("PUT", "/config/{opt}", a.putConfig)

	rt.PlainText("GET", "/livez", a.livez)
	rt.PlainText("GET", "/readyz", a.readyz)
	rt.Handle("GET", "/metrics", a.metrics.handler())
	debugRoutes(rt)
	return rt
}

func (a *httpAPI) info(*http.Request) (any, error) {
	hostname, err := os.Hostname()
	if err != nil {
		return nil, httpapi.NewError(http.StatusInternalServerError, err.Error())
	}
	return wire.Info{
		Version:                Version,
		BroadcastAddress:       a.opts.BroadcastAddress,
		Hostname:               hostname,
		HTTPPort:               portOf(a.listeners.plainAddr()),
		TCPPort:                portOf(a.tcp.addr),
		StartTime:              a.statistics.started.Unix(),
		MaxHeartbeatInterval:   a.opts.MaxHeartbeatInterval,
		MaxOutputBufferSize:    a.opts.MaxOutputBufferSize,
		MaxOutputBufferTimeout: a.opts.MaxOutputBufferTimeout,
		MaxDeflateLevel:        a.opts.MaxDeflateLevel,
		TopologyZone:           a.opts.TopologyZone,
		TopologyRegion:         a.opts.TopologyRegion,
	}, nil
}

func (a *httpAPI) createTopic(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	_, err = a.topic(params)
	return nil, err
}

func (a *httpAPI) deleteTopic(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	if !params.Has("topic") {
		return nil, errMissingTopic
	}
	return nil, httpError(a.topics.delete(params.Get("topic")))
}

func (a *httpAPI) emptyTopic(r *http.Request) (any, error) {
	params, err := httpapi.Query(r)
	if err != nil {
		return nil, err
	}
	name, err := topicArg(params)
	if err != nil {
		return nil, err
	}
	topic := a.topics.find(name)
	if topic == nil {
		return nil, errTopicNotFound
	}
	return nil, httpError(topic.Empty())
}

// pauseTopic returns the handler that pauses or unpauses a topic. As in upstream nsqd, it reports
// an invalid name as a missing topic, unlike the other handlers.
func (a *httpAPI) pauseTopic(paused bool) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		params, err := httpapi.Query(r)
		if err != nil {
			return nil, err
		}
		if !params.Has("topic") {
			return nil, errMissingTopic
		}
		topic := a.topics.find(params.Get("topic"))
		if topic == nil {
			return nil, errTopicNotFound
		}
		if !paused {
			topic.logLocalUnpause("")
		}
		return nil, httpError(topic.SetPaused(paused))
	}
}

func (a *httpAPI) createChannel(r *http.Request) (any, error) {
	topic, name, err := a.topicAndChannel(r)
	if err != nil {
		return nil, err
	}
	_, err = topic.Channel(name)
	return nil, httpError(err)
}

func (a *httpAPI) deleteChannel(r *http.Request) (any, error) {
	topic, name, err := a.topicAndChannel(r)
	if err != nil {
		return nil, err
	}
	return nil, httpError(topic.DeleteChannel(name))
}

func (a *httpAPI) emptyChannel(r *http.Request) (any, error) {
	channel, err := a.channel(r)
	if err != nil {
		return nil, err
	}
	return nil, httpError(channel.Empty())
}

func (a *httpAPI) pauseChannel(paused bool) httpapi.Handler {
	return func(r *http.Request) (any, error) {
		channel, err := a.channel(r)
		if err != nil {
			return nil, err
		}
		if !paused {
			channel.topic.logLocalUnpause(channel.name)
		}
		return nil, httpError(channel.SetPaused(paused))
	}
}

// topic returns the topic named in params, and creates it if necessary.
func (a *httpAPI) topic(params url.Values) (*Topic, error) {
	name, err := topicArg(params)
	if err != nil {
		return nil, err
	}
	topic, err := a.topics.getOrCreate(name)
	return topic, httpError(err)
}

// topicAndChannel returns the topic and the channel name in r. The topic must exist; the channel
// need not.
func (a *httpAPI) topicAndChannel(r *http.Request) (*Topic, string, error) {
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
	topic := a.topics.find(params.Get("topic"))
	if topic == nil {
		return nil, "", errTopicNotFound
	}
	return topic, params.Get("channel"), nil
}

// channel returns the existing channel named in r.
func (a *httpAPI) channel(r *http.Request) (*Channel, error) {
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

// httpError maps an error of the Server to an HTTP error. An error without an NSQ error code is
// returned unchanged; the router logs it and responds with 500.
func httpError(err error) error {
	switch {
	case errors.Is(err, ErrClosing):
		return errExiting
	case errors.Is(err, ErrTopicNotFound):
		return errTopicNotFound
	case errors.Is(err, ErrChannelNotFound):
		return errChannelNotFound
	case errors.Is(err, errQueueFull):
		return &httpapi.Error{Status: http.StatusTooManyRequests, Text: "QUEUE_FULL", Header: http.Header{"X-Nsq-Reason": {err.Error()}}}
	}
	return err
}
