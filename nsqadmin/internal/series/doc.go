// Package series records how a cluster changes over successive Views.
//
// A History stores up to 24 hours of depths and rates for each topic and channel, in bounded
// memory. It computes the rates from the counters of the nsqds. A LeaderLog stores the leaders of
// the nsqlookupd cluster. One goroutine calls Observe, and any number may read concurrently.
package series
