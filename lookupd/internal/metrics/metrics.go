// Package metrics declares all Prometheus metrics of nsqlookupd, apart from the histograms that package
// replica records. The front ends count events through Metrics. Gauges are read from their sources at
// each scrape, so they cost nothing in between.
package metrics

import (
	"errors"
	"net/http"
	"runtime"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"nsqraft/fsm"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/httpapi"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/version"
	"nsqraft/lookupd/internal/replica"
)

// Metrics holds the Prometheus metrics of one member, in its own registry. Series that are
// updated on hot paths are looked up in advance.
type Metrics struct {
	registry *prometheus.Registry

	requests      *prometheus.HistogramVec // route, method, code
	registrations *prometheus.CounterVec   // result
	lookups       *prometheus.CounterVec   // result

	registered struct{ ok, noSession, unavailable, unknown prometheus.Counter }

	raft *replica.Metrics
}

// New returns the metrics of a member. The Watch methods add those that are collected at scrape time.
func New() *Metrics {
	m := &Metrics{
		registry: prometheus.NewRegistry(),
		requests: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "nsqlookupd_http_request_duration_seconds",
			Help:    "Duration of HTTP requests, excluding blocking queries.",
			Buckets: []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 3, 10},
		}, []string{"route", "method", "code"}),
		registrations: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nsqlookupd_registrations_total",
			Help: "REGISTER and UNREGISTER commands that this member proposed for its nsqds, by result.",
		}, []string{"result"}),
		lookups: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nsqlookupd_lookups_total",
			Help: "Requests to /lookup, by result.",
		}, []string{"result"}),
		raft: replica.NewMetrics(),
	}
	m.registered.ok = m.registrations.WithLabelValues("ok")
	m.registered.noSession = m.registrations.WithLabelValues("no_session")
	m.registered.unavailable = m.registrations.WithLabelValues("unavailable")
	m.registered.unknown = m.registrations.WithLabelValues("unknown")

	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "nsqlookupd_build_info",
		Help:        "Always 1. The labels give the nsqlookupd and Go versions.",
		ConstLabels: prometheus.Labels{"version": version.Version, "goversion": runtime.Version()},
	})
	build.Set(1)
	m.registry.MustRegister(m.requests, m.registrations, m.lookups, build,
		m.raft.Apply, m.raft.Fsync, m.raft.Snapshot,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// Raft returns the histograms that the Raft member records.
func (m *Metrics) Raft() *replica.Metrics { return m.raft }

// Watch registers the gauges for the sizes of reg, the number of sessions and the Raft member's stats.
func (m *Metrics) Watch(reg replica.Registry, sessions func() int, stats func() replica.Stats) {
	m.registry.MustRegister(&scraper{reg, sessions, stats})
}

// state registers a gauge that is 1 while holds returns true, and otherwise 0.
func (m *Metrics) state(name, help string, holds func() bool) {
	m.gauge(name, help, func() float64 {
		if holds() {
			return 1
		}
		return 0
	})
}

func (m *Metrics) gauge(name, help string, value func() float64) {
	m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "nsqlookupd_" + name, Help: help}, value))
}

// WatchStorage registers the gauges for the state of the data directory.
func (m *Metrics) WatchStorage(n *replica.Member) {
	m.state("data_path_lost",
		"1 if the data directory was deleted or replaced while this member was running. The member loses its data when it exits.",
		n.DataPathLost)
	m.state("snapshot_has_no_room",
		"1 if the last snapshot failed for lack of disk space. The Raft log grows until a snapshot succeeds.",
		n.SnapshotWithoutRoom)
}

// WatchCertificates registers the gauge for the earliest certificate expiry, in Unix seconds.
func (m *Metrics) WatchCertificates(expiry func() int64) {
	m.gauge("certificate_expiry_timestamp_seconds",
		"Earliest expiry of the TLS certificates in use, as a Unix timestamp in seconds.",
		func() float64 { return float64(expiry()) })
}

// WatchClients registers the metrics of refused clients and of client certificates.
func (m *Metrics) WatchClients(clients *clientwatch.Recorder) {
	m.registry.MustRegister(clients.Collector("nsqlookupd"))
}

// WatchReloads registers the gauge for the files that could not be reloaded.
func (m *Metrics) WatchReloads(status *reload.Status) {
	m.registry.MustRegister(unappliedFiles{status, describe("unapplied_file", reload.MetricHelp, "file", "reason")})
}

// unappliedFiles collects one series for each file that could not be reloaded.
type unappliedFiles struct {
	status *reload.Status
	desc   *prometheus.Desc
}

func (u unappliedFiles) Describe(ch chan<- *prometheus.Desc) { ch <- u.desc }

func (u unappliedFiles) Collect(ch chan<- prometheus.Metric) {
	for _, f := range u.status.Unapplied() {
		ch <- prometheus.MustNewConstMetric(u.desc, prometheus.GaugeValue, 1, f.File, string(f.Reason))
	}
}

// WatchOverlay registers the gauge for the number of entries in the overlay.
func (m *Metrics) WatchOverlay(entries func() int) {
	m.gauge("uncommitted_entries",
		"Sessions, registrations and disconnects that this member serves from memory because it cannot commit them.",
		func() float64 { return float64(entries()) })
}

// WatchConnections registers the gauge that shows whether --max-connections is reached.
func (m *Metrics) WatchConnections(full func() bool) {
	m.state("connections_full", "1 while the --max-connections limit is reached. Further nsqd connections must wait.", full)
}

// Handler returns the handler of /metrics.
func (m *Metrics) Handler() http.Handler {
	return promhttp.HandlerFor(m.registry, promhttp.HandlerOpts{})
}

// CountRegistration counts a REGISTER or UNREGISTER by its result.
func (m *Metrics) CountRegistration(result fsm.Result, err error) {
	switch {
	case errors.Is(err, replica.ErrUnavailable):
		m.registered.unavailable.Inc()
	case err != nil:
		m.registered.unknown.Inc()
	case result == fsm.ResultNoSession:
		m.registered.noSession.Inc()
	default:
		m.registered.ok.Inc()
	}
}

// CountLookups wraps the /lookup handler h and counts its results.
func (m *Metrics) CountLookups(h httpapi.Handler) httpapi.Handler {
	ok := m.lookups.WithLabelValues("ok")
	return func(r *http.Request) (any, error) {
		value, err := h(r)
		if err == nil {
			ok.Inc()
			return value, nil
		}
		m.lookups.WithLabelValues(lookupResult(err)).Inc()
		return nil, err
	}
}

// lookupResult returns the label for a lookup that failed.
func lookupResult(err error) string {
	if e, ok := errors.AsType[*httpapi.Error](err); ok {
		switch e.Text {
		case "TOPIC_NOT_FOUND":
			return "not_found"
		case "NOT_READY":
			return "not_ready"
		case "NO_QUORUM":
			return "no_quorum"
		case "TOO_STALE":
			return "too_stale"
		}
		return "bad_request"
	}
	return "error"
}

// Timed wraps h and records its duration by route, method and status. Blocking queries are
// excluded, because the client chooses their duration.
func (m *Metrics) Timed(route, method string, h httpapi.Handler) httpapi.Handler {
	timed := httpapi.Timed(m.requests, route, method, h)
	return func(r *http.Request) (any, error) {
		if strings.Contains(r.URL.RawQuery, "index=") {
			return h(r)
		}
		return timed(r)
	}
}
