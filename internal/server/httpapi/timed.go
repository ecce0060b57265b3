package httpapi

import (
	"errors"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Timed wraps h and records its duration in seconds. The histogram's labels must be route,
// method and status code.
func Timed(seconds *prometheus.HistogramVec, route, method string, h Handler) Handler {
	var answered [600]atomic.Pointer[prometheus.Observer] // by status; created on first use
	return func(r *http.Request) (any, error) {
		start := time.Now()
		value, err := h(r)
		status := statusOf(err)
		observer := answered[status].Load()
		if observer == nil {
			o := seconds.WithLabelValues(route, method, strconv.Itoa(status))
			observer = &o
			answered[status].Store(observer)
		}
		(*observer).Observe(time.Since(start).Seconds())
		return value, err
	}
}

// statusOf returns the HTTP status for a handler's error, which may be nil.
func statusOf(err error) int {
	if err == nil {
		return http.StatusOK
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Status
	}
	return http.StatusInternalServerError
}
