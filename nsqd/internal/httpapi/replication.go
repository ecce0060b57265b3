package httpapi

import (
	"context"
	"errors"
	"net/http"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqd/internal/replication"
	"nsqraft/nsqd/internal/replication/legacy"
)

// Replication is the part of message replication that the HTTP API exposes.
type Replication interface {
	// ID returns the ID under which this nsqd replicates its messages.
	ID() string
	// Status returns the state of this nsqd's own messages, or nil with --copies=1.
	Status() *cluster.OwnCopies
	// Stored lists the copies that this nsqd stores for other nsqds.
	Stored() []cluster.Kept
	// HandOver drains this nsqd and passes its remaining messages to its replica.
	HandOver()
	// AwaitOpen waits until replication runs. It fails if the server closes first.
	AwaitOpen() error
	// Takeover queues the stored messages of a lost primary, and returns their number.
	Takeover(ctx context.Context, primary string) (int64, error)
	// Legacy returns the replica for primaries of version 0.4.0 and earlier.
	Legacy() *legacy.Service
}

var errNoCopies = httpapi.NewError(http.StatusBadRequest, "NO_COPIES: this nsqd was started without --copies=2")

// copies handles GET /copies.
func (a *API) copies(*http.Request) (any, error) {
	return cluster.Copies{ID: a.replication.ID(), Own: a.replication.Status(), Kept: a.replication.Stored()}, nil
}

// takeCopies handles POST /copies/take, the manual failover of a permanently lost primary.
func (a *API) takeCopies(req *http.Request) (any, error) {
	params, err := httpapi.Query(req)
	if err != nil {
		return nil, err
	}
	if err := a.replication.AwaitOpen(); err != nil {
		return nil, httpError(err)
	}
	id := params.Get("id")
	taken, err := a.replication.Takeover(a.stopping, id)
	switch {
	case errors.Is(err, replication.ErrNoCopy):
		return nil, httpapi.NewError(http.StatusNotFound, "NOT_KEPT")
	case errors.Is(err, replication.ErrConnected):
		return nil, httpapi.NewError(http.StatusConflict, "OWNER_CONNECTED")
	case err != nil:
		a.log.Error("failover failed", "id", id, "taken", taken, "err", err)
		return nil, httpapi.NewError(http.StatusInternalServerError, "TAKE_FAILED")
	}
	return struct {
		Messages int64 `json:"messages"`
	}{taken}, nil
}

// takenCopies handles GET /copies/taken, which returns the same list as TAKEN.
func (a *API) takenCopies(w http.ResponseWriter, req *http.Request) {
	list, err := a.replication.Legacy().TakenList(req.URL.Query().Get("id"))
	if err != nil {
		http.Error(w, err.Error(), http.StatusNotFound)
		return
	}
	w.Write(list)
}
