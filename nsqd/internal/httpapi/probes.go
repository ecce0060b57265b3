package httpapi

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/lookup"
)

var errInvalidPublish = httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_PUBLISH")

// ping handles upstream's health check, which fails while Broker.DiskError returns an error. It ignores a
// hung disk, because it often serves as a liveness probe, and a kill would lose the messages in memory.
func (a *API) ping(*http.Request) (any, error) {
	if err := a.queues.DiskError(); err != nil {
		return nil, httpapi.NewError(http.StatusInternalServerError, "NOK - "+err.Error())
	}
	return "OK", nil
}

// livez always succeeds, because a restart would not fix a disk failure.
func (a *API) livez(*http.Request) (any, error) { return "OK", nil }

// readyz returns 200 if this nsqd accepts publishes and consumers can discover it, and otherwise
// 503 with the reason. With ?publish=true, discovery is not checked.
func (a *API) readyz(r *http.Request) (any, error) {
	publishOnly, err := strconv.ParseBool(cmp.Or(r.URL.Query().Get("publish"), "false"))
	if err != nil {
		return nil, errInvalidPublish
	}
	reason := a.localRefusal()
	if reason == "" && !publishOnly && !a.lookupd.Listed() {
		reason = lookup.Unlisted
	}
	reason = cmp.Or(reason, a.replicationRefusal())
	if reason != "" {
		return nil, httpapi.NewError(http.StatusServiceUnavailable, "NOK - "+reason)
	}

	var notes []string
	if own := a.replication.Status(); own != nil && !own.Complete {
		notes = append(notes, "replication is incomplete: "+cmp.Or(own.Problem, "no replica has all messages yet"))
	}
	if a.tcp.Full() { // still ready, because HTTP publishers are not affected
		notes = append(notes, "the --max-connections limit is reached; new TCP connections wait to be accepted")
	}
	if notes != nil {
		return "OK - " + strings.Join(notes, "; "), nil
	}
	return "OK", nil
}

// localRefusal returns why this nsqd cannot store new messages, or "" if it can.
func (a *API) localRefusal() string {
	switch err := a.queues.Health(); {
	case a.stopping.Err() != nil:
		return "closing"
	case a.queues.Draining():
		return "draining"
	case err != nil:
		return "disk: " + err.Error()
	}
	return ""
}

// replicationRefusal returns why message replication makes publishes fail, or "" if it does not.
func (a *API) replicationRefusal() string {
	if own := a.replication.Status(); own != nil && own.Refusing {
		return "publishes are rejected (--copies-required): " + cmp.Or(own.Problem, "no replica is connected yet")
	}
	return ""
}

// acceptsPublishes reports whether /readyz?publish=true succeeds.
func (a *API) acceptsPublishes() bool { return a.localRefusal() == "" && a.replicationRefusal() == "" }
