package nsqadmin

import (
	"crypto/tls"
	"runtime"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/reload"
	"nsqraft/internal/server/tlsconfig"
	"nsqraft/nsqadmin/internal/api"
	"nsqraft/nsqadmin/internal/backend"
	"nsqraft/nsqadmin/internal/series"
)

// metricSet holds the metrics of /metrics in a separate registry.
type metricSet struct {
	registry      *prometheus.Registry
	actions       *prometheus.CounterVec // action, result
	notifications *prometheus.CounterVec // result
}

func newMetricSet() *metricSet {
	m := &metricSet{
		registry: prometheus.NewRegistry(),
		actions: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nsqadmin_actions_total",
			Help: "Administrative actions by name and outcome: succeeded on all, some or no daemons, or unknown.",
		}, []string{"action", "result"}),
		notifications: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "nsqadmin_notifications_total",
			Help: "Action notifications by delivery result.",
		}, []string{"result"}),
	}
	build := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "nsqadmin_build_info",
		Help:        "Always 1. The labels give the nsqadmin and Go versions.",
		ConstLabels: prometheus.Labels{"version": Version, "goversion": runtime.Version()},
	})
	build.Set(1)
	m.registry.MustRegister(m.actions, m.notifications, build,
		collectors.NewGoCollector(),
		collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return m
}

// certificates registers a gauge for the earliest expiry of the certificates, if there are any.
// It ignores nil certificates.
func (m *metricSet) certificates(all ...*certificate) {
	expiry := func() int64 {
		var pairs []tls.Certificate
		for _, c := range all {
			if c != nil {
				pairs = append(pairs, *c.pair())
			}
		}
		return tlsconfig.Expiry(pairs...)
	}
	if expiry() > 0 {
		m.registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "nsqadmin_certificate_expiry_timestamp_seconds",
			Help: "Earliest certificate expiry time, in Unix seconds.",
		}, func() float64 { return float64(expiry()) }))
	}
}

func (m *metricSet) countAction(action, outcome string) {
	m.actions.WithLabelValues(action, outcome).Inc()
}

func (m *metricSet) countNotification(result string) { m.notifications.WithLabelValues(result).Inc() }

// A viewCollector reads the newest View at each scrape.
type viewCollector struct {
	backend *backend.Backend
	api     *api.API
	reloads *reload.Status
}

func gauge(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("nsqadmin_"+name, help, labels, nil)
}

var (
	topicsGauge    = gauge("topics", "Number of topics.")
	channelsGauge  = gauge("channels", "Number of channels.")
	depthGauge     = gauge("depth", "Messages queued in all topics and channels.")
	inFlightGauge  = gauge("in_flight", "Messages delivered to consumers and not yet finished.")
	consumersGauge = gauge("consumers", "Consumers of all channels.")
	nodesGauge     = gauge("nodes", "nsqds by state.", "state")
	lookupdsGauge  = gauge("nsqlookupds", "nsqlookupds by state.", "state")
	viewAgeGauge   = gauge("view_age_seconds", "Age of the most recent statistics, in seconds.")
	streamsGauge   = gauge("event_streams", "Open event stream connections.")
	unappliedGauge = gauge("unapplied_file", reload.MetricHelp, "file", "reason")
)

func (v viewCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{topicsGauge, channelsGauge, depthGauge, inFlightGauge, consumersGauge,
		nodesGauge, lookupdsGauge, viewAgeGauge, streamsGauge, unappliedGauge} {
		ch <- desc
	}
}

func (v viewCollector) Collect(ch chan<- prometheus.Metric) {
	put := func(desc *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, labels...)
	}

	view := v.backend.View()
	var channels, waiting, inFlight, consumers int64
	for _, t := range view.Topics {
		channels += int64(len(t.Channels))
		waiting += series.Backlog(t)
		inFlight += t.InFlight
		consumers += t.Clients
	}

	put(topicsGauge, float64(len(view.Topics)))
	put(channelsGauge, float64(channels))
	put(depthGauge, float64(waiting))
	put(inFlightGauge, float64(inFlight))
	put(consumersGauge, float64(consumers))

	nodes, lookupds := make(map[clusterinfo.State]int), make(map[clusterinfo.State]int)
	for _, n := range v.backend.Verdict(view).NSQDs {
		nodes[n.State]++
	}
	for _, l := range view.Lookupds {
		lookupds[l.State]++
	}
	states := []clusterinfo.State{clusterinfo.Up, clusterinfo.Suspect, clusterinfo.Down, clusterinfo.Draining, clusterinfo.Unknown}
	for _, state := range states {
		put(nodesGauge, float64(nodes[state]), string(state))
		put(lookupdsGauge, float64(lookupds[state]), string(state))
	}

	if !view.At.IsZero() {
		put(viewAgeGauge, time.Since(view.At).Seconds())
	}
	put(streamsGauge, float64(v.api.OpenStreams()))
	for _, f := range v.reloads.Unapplied() {
		put(unappliedGauge, 1, f.File, string(f.Reason))
	}
}
