package httpapi

import (
	"encoding/json"
	"net/http"

	"github.com/go-chi/chi/v5"
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/logline"
	"nsqraft/nsqd/internal/listen"
	"nsqraft/nsqd/internal/metrics"
	"nsqraft/nsqd/internal/options"
)

// maxConfigValue bounds the body of a PUT /config.
const maxConfigValue = 64 << 10

var (
	errInvalidOption = httpapi.NewError(http.StatusBadRequest, "INVALID_OPTION")
	errInvalidValue  = httpapi.NewError(http.StatusBadRequest, "INVALID_VALUE")
	errValueTooBig   = httpapi.NewError(http.StatusRequestEntityTooLarge, "INVALID_VALUE") // or empty
)

// getConfig handles GET /config/<key>, where key is that of the configuration file. It returns the
// option's current value in upstream's format: see httpapi.OptionValue.
func (a *API) getConfig(r *http.Request) (any, error) {
	value, ok := a.option(chi.URLParam(r, "opt"))
	if !ok {
		return nil, errInvalidOption
	}
	return value, nil
}

// putConfig handles PUT /config/<key> for the options that can change at run time, and returns the
// new value. Changes are not persisted.
func (a *API) putConfig(r *http.Request) (any, error) {
	key := chi.URLParam(r, "opt")
	body, err := readBody(r, maxConfigValue, errValueTooBig)
	if err != nil {
		return nil, err
	}
	if len(body) == 0 && key != "drain" {
		return nil, errValueTooBig
	}

	switch key {
	case "log_level":
		var level logline.Level
		if level.UnmarshalText(body) != nil {
			return nil, errInvalidValue
		}
		a.log.SetLevel(hclog.Level(level))
	case "nsqlookupd_tcp_addresses":
		var addresses []string
		if json.Unmarshal(body, &addresses) != nil || options.ValidateLookupds(addresses) != nil {
			return nil, errInvalidValue
		}
		a.lookupd.SetAddresses(addresses)
	case "drain":
		// A drain cannot be cancelled: consumers have been notified and may have left.
		drain := a.queues.Drain
		switch string(body) {
		case "", "true", "1":
		case "hand-over":
			if a.replication.Status() == nil {
				return nil, errNoCopies
			}
			drain = a.replication.HandOver
		default:
			return nil, errInvalidValue
		}

		a.log.Info("drain requested over HTTP", "remote", r.RemoteAddr)
		drain()
	default:
		return nil, errInvalidOption
	}

	return a.getConfig(r)
}

// option returns the current value of the option with the given key, ready to be encoded. Values
// that are derived or can change at run time come from their components, not from Options.
func (a *API) option(key string) (value any, ok bool) {
	switch key {
	case "log_level":
		return httpapi.LogLevel(a.log.GetLevel()), true
	case "nsqlookupd_tcp_addresses":
		return httpapi.OptionValue(a.lookupd.Addresses()), true
	case "broadcast_tcp_port":
		return listen.BroadcastPort(a.opts.BroadcastTCPPort, a.tcp.Addr()), true
	case "broadcast_http_port":
		return listen.BroadcastPort(a.opts.BroadcastHTTPPort, a.listeners.HTTPAddr()), true
	case "statsd_prefix":
		return metrics.StatsdPrefix(a.opts, a.listeners.HTTPAddr()), true
	case "drain":
		return a.queues.Draining(), true
	}
	return httpapi.Option(a.opts, key)
}
