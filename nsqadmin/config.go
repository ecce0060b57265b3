package nsqadmin

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"

	"github.com/go-chi/chi/v5"
	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/logline"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// maxConfigValue bounds the body of a PUT /config.
const maxConfigValue = 1 << 20

var (
	errInvalidOption = httpapi.NewError(http.StatusBadRequest, "INVALID_OPTION")
	errInvalidValue  = httpapi.NewError(http.StatusBadRequest, "INVALID_VALUE")
	errValueTooBig   = httpapi.NewError(http.StatusRequestEntityTooLarge, "INVALID_VALUE") // or empty
)

// configAPI holds the handlers that read and change options at run time.
type configAPI struct {
	base    string // the base path without a trailing slash
	opts    *Options
	listed  *access.Hosts
	backend *backend.Backend
	log     hclog.Logger
}

func (c *configAPI) routes(rt *httpapi.Router) {
	rt.V1("GET", c.base+"/config/{opt}", c.getConfig)
	rt.V1Body("PUT", c.base+"/config/{opt}", c.putConfig)
}

// getConfig responds with the current value of an option, named by its key in the configuration
// file. Strings are sent unquoted and other values as JSON, with durations in nanoseconds.
func (c *configAPI) getConfig(r *http.Request) (any, error) {
	if err := c.mayConfigure(r); err != nil {
		return nil, err
	}
	value, ok := c.option(chi.URLParam(r, "opt"))
	if !ok {
		return nil, errInvalidOption
	}
	return value, nil
}

// putConfig sets an option that can change at run time, and responds with the new value. The
// change does not survive a restart.
func (c *configAPI) putConfig(r *http.Request) (any, error) {
	if err := c.mayConfigure(r); err != nil {
		return nil, err
	}

	body, err := io.ReadAll(io.LimitReader(r.Body, maxConfigValue+1))
	if err != nil {
		return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_REQUEST")
	}
	if len(body) == 0 || len(body) > maxConfigValue {
		return nil, errValueTooBig
	}

	switch chi.URLParam(r, "opt") {
	case "nsqlookupd_http_addresses":
		// The new addresses receive the tokens, which upstream nsqadmin does not have.
		if denial := auth.HostDenial(r); denial != nil && c.opts.LookupdToken+c.opts.NSQDToken != "" {
			return nil, denial.Response(http.StatusForbidden, "FORBIDDEN")
		}
		if err := c.setLookupds(body); err != nil {
			return nil, errInvalidValue
		}
	case "log_level":
		var level logline.Level
		if level.UnmarshalText(body) != nil {
			return nil, errInvalidValue
		}
		c.log.SetLevel(hclog.Level(level))
	default:
		return nil, errInvalidOption
	}

	return c.getConfig(r)
}

// setLookupds replaces the polled nsqlookupds with the addresses in a JSON array.
func (c *configAPI) setLookupds(body []byte) error {
	var addresses []string
	if err := json.Unmarshal(body, &addresses); err != nil {
		return err
	}
	if len(c.opts.NSQDHTTPAddresses) > 0 {
		return errors.New("cannot set nsqlookupd addresses: nsqadmin was started with --nsqd-http-address")
	}
	addresses, err := completeEndpoints("lookupd-http-address", addresses)
	if err != nil {
		return err
	}
	c.backend.SetLookupds(addresses)
	return nil
}

// mayConfigure returns an error unless r comes from --allow-config-from-cidr. As in upstream nsqadmin, only
// the address counts, and an empty list allows all. A request from ::1 also counts as coming from 127.0.0.1.
func (c *configAPI) mayConfigure(r *http.Request) error {
	if c.opts.AllowConfigFromCIDR == "" {
		return nil
	}
	if denial := c.listed.Check(r.Context(), access.IPOf(r.RemoteAddr)); denial != nil {
		c.log.Warn("request denied", "path", r.URL.Path, "reason", denial.Error())
		return denial.Response(http.StatusForbidden, "FORBIDDEN")
	}
	return nil
}

// option returns the value of the option with that key, ready to be sent.
func (c *configAPI) option(key string) (value any, ok bool) {
	switch key {
	case "log_level":
		return httpapi.LogLevel(c.log.GetLevel()), true
	case "nsqlookupd_http_addresses":
		return httpapi.OptionValue(c.backend.Lookupds()), true
	}
	return httpapi.Option(c.opts, key)
}
