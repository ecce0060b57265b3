// Package health implements the health checks of an NSQ deployment. Each Problem has a description,
// a start time, its consequences and a fix. nsqadmin and nsqctl display these results, also as
// JSON, and have no health rules of their own.
//
// Checker.Check evaluates one clusterinfo.View. It checks the nsqlookupds, then the nsqds, then the
// topics and channels, and returns the problems in a Verdict, most severe first. The Checks
// summarize them as the answers to five general questions. Callers can then group similar problems
// and separate the silenced ones. The package performs no I/O, and takes the current time from the
// View.
//
// Most problems follow from the measurements that nsqd reports (see package progress), so a single
// View gives the same verdict as a long series. A Checker keeps history only for facts that no daemon
// reports: the progress of upstream nsqds, disk trends, elections and messages lost across a
// restart.
//
// The Prometheus alerts in deploy/watching repeat some of the texts and thresholds, and the tests
// compare them.
package health
