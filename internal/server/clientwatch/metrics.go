package clientwatch

import (
	"maps"

	"github.com/prometheus/client_golang/prometheus"

	"nsqraft/internal/api/cluster"
)

// Collector returns the metrics of r. daemon is the prefix of their names.
func (r *Recorder) Collector(daemon string) prometheus.Collector {
	describe := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(daemon+"_client_"+name, help, labels, nil)
	}
	return &collector{
		recorder: r,
		total: describe("refusals_total",
			"Refused certificates, denied topics and lookups without the required TLS, including those of unverified clients.",
			"reason"),
		refused: describe("refused",
			"1 while a client with a verified name keeps being refused for this reason; 0 afterwards.",
			"client", "reason"),
		expiry: describe("certificate_expiry_timestamp_seconds",
			"Expiry of a client's certificate, in Unix seconds. "+
				"The label certificate is in_use (the earliest in use) or newest (the latest accepted in 25 hours).",
			"client", "certificate"),
	}
}

type collector struct {
	recorder               *Recorder
	total, refused, expiry *prometheus.Desc
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- c.total
	ch <- c.refused
	ch <- c.expiry
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	r := c.recorder
	if r == nil {
		return
	}

	r.mu.Lock()
	totals := maps.Clone(r.totals)
	r.mu.Unlock()
	for _, reason := range cluster.RefusalReasons { // all of them, so that the first refusal is an increase
		ch <- prometheus.MustNewConstMetric(c.total, prometheus.CounterValue, float64(totals[reason]), string(reason))
	}

	for _, client := range r.reportRefusals() {
		if !client.Verified {
			continue
		}
		var ongoing float64
		if client.Ongoing {
			ongoing = 1
		}
		ch <- prometheus.MustNewConstMetric(c.refused, prometheus.GaugeValue, ongoing, client.Name, string(client.Reason))
	}

	for _, client := range r.reportCertificates() {
		ch <- prometheus.MustNewConstMetric(c.expiry, prometheus.GaugeValue, float64(client.Newest), client.Name, "newest")
		if client.InUse != 0 {
			ch <- prometheus.MustNewConstMetric(c.expiry, prometheus.GaugeValue, float64(client.InUse), client.Name, "in_use")
		}
	}
}
