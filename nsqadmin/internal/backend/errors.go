package backend

import (
	"errors"
	"fmt"
	"net/http"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/audit"
	"nsqraft/nsqadmin/internal/auth"
)

// Errors that the front ends also return when they validate a request themselves.
var (
	ErrInvalidAction = httpapi.NewError(http.StatusBadRequest, "INVALID_ACTION")
	ErrInvalidCount  = httpapi.NewError(http.StatusBadRequest, "INVALID_COUNT")
	ErrInvalidFilter = httpapi.NewError(http.StatusBadRequest, "INVALID_FILTER")
	ErrForbidden     = httpapi.NewError(http.StatusForbidden, "FORBIDDEN")
	ErrCrossOrigin   = httpapi.NewError(http.StatusForbidden, "CROSS_ORIGIN")
	ErrNodeNotFound  = httpapi.NewError(http.StatusNotFound, "NODE_NOT_FOUND")
)

var (
	errInvalidTopic       = httpapi.NewError(http.StatusBadRequest, "INVALID_TOPIC")
	errInvalidChannel     = httpapi.NewError(http.StatusBadRequest, "INVALID_CHANNEL")
	errInvalidDefer       = httpapi.NewError(http.StatusBadRequest, "INVALID_DEFER")
	errEmptyMessage       = httpapi.NewError(http.StatusBadRequest, "MSG_EMPTY")
	errMessagesHidden     = httpapi.NewError(http.StatusForbidden, "MESSAGE_VIEW_DISABLED")
	errTopicNotFound      = httpapi.NewError(http.StatusNotFound, "TOPIC_NOT_FOUND")
	errChannelNotFound    = httpapi.NewError(http.StatusNotFound, "CHANNEL_NOT_FOUND")
	errMessageNotFound    = httpapi.NewError(http.StatusNotFound, "MESSAGE_NOT_FOUND")
	errNotClustered       = httpapi.NewError(http.StatusNotFound, "NOT_CLUSTERED")
	errMessageUnavailable = httpapi.NewError(http.StatusBadGateway, "MESSAGE_UNAVAILABLE")
	errTooManyPeeks       = &httpapi.Error{
		Status: http.StatusServiceUnavailable, Text: "TOO_MANY_PEEKS", Header: http.Header{"Retry-After": {"5"}},
	}
)

// Authorize returns a 403 error unless the client of r may use a feature that requires role and that upstream
// nsqadmin lacks.
func Authorize(r *http.Request, required auth.Role) error {
	if _, role := auth.UserOf(r); role < required {
		return ErrForbidden
	}
	if denial := auth.HostDenial(r); denial != nil {
		return denial.Response(http.StatusForbidden, "FORBIDDEN: "+denial.Error())
	}
	return nil
}

// withRemedy adds the fix to err if a daemon has refused nsqadmin's own host. err may be nil.
func withRemedy(err error) error {
	if !clusterinfo.DeniedHost(err) && !errors.Is(err, clusterinfo.ErrNotAllowed) {
		return err
	}
	if e, ok := errors.AsType[*clusterinfo.DaemonError](err); ok { // clusterinfo.Cause would drop the remedy
		err = e.Err
	}
	return fmt.Errorf("%w; add nsqadmin's host to that daemon's --allow-config-from-cidr and restart it; %s", err, clusterinfo.KeepLoopback)
}

// VisibleEvents returns a filter for the events that the client of r may see. Actions name users and their
// addresses, which nsqlookupd reveals only to trusted hosts. The other events repeat the cluster's status.
func VisibleEvents(r *http.Request) func(*audit.Event) bool {
	trusted := auth.HostDenial(r) == nil
	return func(e *audit.Event) bool { return trusted || e.Kind != "action" }
}
