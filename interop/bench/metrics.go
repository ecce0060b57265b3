package main

import (
	"fmt"
	"slices"
)

// A workloadResult holds the measurements of one run of a workload.
type workloadResult struct {
	traffic
	resources
}

// A metric is one figure of a workloadResult.
type metric struct {
	figure
	of func(workloadResult) float64
}

var (
	throughputMetric = metric{
		figure{what: "throughput", show: rates.String},
		func(r workloadResult) float64 { return perSecond(r.deliveries(), r.took) },
	}
	latencyMetrics = []metric{
		{duration("delivery latency, p50"), func(r workloadResult) float64 { return r.latencies.quantile(.5).Seconds() }},
		{duration("delivery latency, p99"), func(r workloadResult) float64 { return r.latencies.quantile(.99).Seconds() }},
	}
	// clientMetrics need no access to nsqd's process.
	clientMetrics = slices.Concat([]metric{throughputMetric}, latencyMetrics, []metric{
		{incidents("timeouts"), func(r workloadResult) float64 { return float64(r.timeouts) }},
	})
	publishLatencyMetrics = []metric{
		{duration("publish latency, p50"), func(r workloadResult) float64 { return r.publishLatencies.quantile(.5).Seconds() }},
		{duration("publish latency, p99"), func(r workloadResult) float64 { return r.publishLatencies.quantile(.99).Seconds() }},
	}

	cpuMetric       = metric{cost("CPU per delivery", microseconds), func(r workloadResult) float64 { return r.cpu.Seconds() / float64(r.deliveries()) }}
	coreShareMetric = metric{cost("CPU, as a share of one core", percent), func(r workloadResult) float64 { return r.cpu.Seconds() / r.took.Seconds() }}
	memoryMetric    = metric{cost("peak memory", size), func(r workloadResult) float64 { return float64(r.peakMemory) }}
	processMetrics  = []metric{
		cpuMetric, memoryMetric,
		{cost("peak disk use", size), func(r workloadResult) float64 { return float64(r.peakDisk) }},
	}
	fsyncMetric = metric{
		cost("fsyncs per 1,000 deliveries", func(r rates) string { return fmt.Sprintf("%.1f", r.median()) }),
		func(r workloadResult) float64 { return 1000 * float64(r.fsyncs) / float64(r.deliveries()) },
	}
	fsyncsPerPublishMetric = metric{
		cost("fsyncs per publish", hundredths),
		func(r workloadResult) float64 { return float64(r.fsyncs) / float64(r.publishes) },
	}
)

// figuresOf returns the figures of the metrics, with the name of a case before theirs.
func figuresOf(name string, metrics []metric) (figures []figure) {
	for _, m := range metrics {
		m.what = name + ": " + m.what
		figures = append(figures, m.figure)
	}
	return figures
}

func (r workloadResult) values(metrics []metric) (values []float64) {
	for _, m := range metrics {
		values = append(values, m.of(r))
	}
	return values
}

// upstreamLabel precedes upstream's result in row.Peer.
const upstreamLabel = "upstream "

// row compares the rounds of both nsqds. There is no ratio if upstream's result is displayed as zero.
func (m metric) row(ours, upstream rates) row {
	if m.summed {
		ours, upstream = rates{ours.sum()}, rates{upstream.sum()}
	}
	r := row{Figure: m.what, Ours: m.show(ours), Peer: upstreamLabel + m.show(upstream)}
	if m.show(rates{slices.Min(upstream)}) == m.show(rates{0}) {
		r.Worse = r.Ours != m.show(upstream) && worse(ours.median()/upstream.median(), m.smaller)
		return r
	}
	ratio := ratioOf(ours, upstream, m.smaller)
	r.Ours, r.Peer = m.show(ratio.inMedianRound(ours)), upstreamLabel+m.show(ratio.inMedianRound(upstream))
	r.Ratio, r.Worse = ratio.String(), worse(ratio.median(), m.smaller)
	return r
}
