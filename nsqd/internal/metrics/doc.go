// Package metrics exports nsqd's statistics to monitoring systems. A Registry serves them to
// Prometheus, and a Statsd pushes them to a statsd daemon. Both read a snapshot, so they add no cost
// per message.
package metrics
