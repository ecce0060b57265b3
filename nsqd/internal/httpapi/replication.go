package httpapi

import (
	"context"
	"errors"
	"net/http"
	"strconv"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/replication"
)

// Replication is the part of message replication that the HTTP API exposes.
type Replication interface {
	// Copies returns this nsqd's state as a primary and as a replica.
	Copies() cluster.Copies
	// Status returns the state of this nsqd's own messages, or nil with --copies=1.
	Status() *cluster.OwnCopies
	// HandOver drains this nsqd and passes its remaining messages to its replica.
	HandOver()
	// AwaitOpen waits until replication runs. It fails if the server closes first.
	AwaitOpen() error
	// Takeover queues the stored messages of a lost primary, and returns their number.
	Takeover(ctx context.Context, primary string) (int64, error)
	// Remove deletes the copy of a disconnected primary, and returns its number of messages.
	Remove(primary string) (int64, error)
	// Discard applies a deletion or emptying to the copies of disconnected primaries.
	Discard(replication.Removal) cluster.Discarded
}

var errNoCopies = httpapi.NewError(http.StatusBadRequest, "NO_COPIES: this nsqd was started without --copies=2")

// copies handles GET /copies.
func (a *API) copies(*http.Request) (any, error) {
	return a.replication.Copies(), nil
}

// takeCopies handles POST /copies/take, the manual failover of a permanently lost primary.
func (a *API) takeCopies(req *http.Request) (any, error) {
	return a.changeCopy(req, "TAKE_FAILED", func(id string) (int64, error) { return a.replication.Takeover(a.stopping, id) })
}

// removeCopy handles POST /copies/remove.
func (a *API) removeCopy(req *http.Request) (any, error) {
	return a.changeCopy(req, "REMOVE_FAILED", a.replication.Remove)
}

// changeCopy applies change to the copy that the request names, and returns the number of messages. failed
// is the error code for an unexpected failure.
func (a *API) changeCopy(req *http.Request, failed string, change func(id string) (int64, error)) (any, error) {
	params, err := httpapi.Query(req)
	if err != nil {
		return nil, err
	}
	if err := a.replication.AwaitOpen(); err != nil {
		return nil, httpError(err)
	}

	id := params.Get("id")
	messages, err := change(id)
	switch {
	case errors.Is(err, replication.ErrNoCopy):
		return nil, httpapi.NewError(http.StatusNotFound, "NOT_KEPT")
	case errors.Is(err, replication.ErrConnected):
		return nil, httpapi.NewError(http.StatusConflict, "OWNER_CONNECTED")
	case errors.Is(err, replication.ErrNoSpace):
		return nil, httpapi.NewError(http.StatusInsufficientStorage, "NO_SPACE")
	case err != nil:
		a.log.Error("failed to change the copy of another nsqd's messages",
			"path", req.URL.Path, "id", id, "messages", messages, "err", err)
		return nil, httpapi.NewError(http.StatusInternalServerError, failed)
	}
	return struct {
		Messages int64 `json:"messages"`
	}{messages}, nil
}

// discardInCopies returns the handler of POST /copies/delete, or else of POST /copies/empty.
func (a *API) discardInCopies(deletes bool) httpapi.Handler {
	return func(req *http.Request) (any, error) {
		params, err := httpapi.Query(req)
		if err != nil {
			return nil, err
		}

		m := replication.Removal{Delete: deletes}
		if m.Queue, err = topicArg(params); err != nil {
			return nil, err
		}
		if params.Has("channel") {
			if !wire.ValidChannel(params.Get("channel")) {
				return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_CHANNEL")
			}
			m.Queue += ":" + params.Get("channel")
		}
		if params.Has("dry_run") {
			if m.DryRun, err = strconv.ParseBool(params.Get("dry_run")); err != nil {
				return nil, httpapi.NewError(http.StatusBadRequest, "INVALID_ARG_DRY_RUN: the value must be true or false")
			}
		}

		if err := a.replication.AwaitOpen(); err != nil {
			return nil, httpError(err)
		}
		return a.replication.Discard(m), nil
	}
}
