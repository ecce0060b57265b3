package backend

import (
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

// An Outcome is the result of an action.
type Outcome struct {
	Results []clusterinfo.Result // one for each daemon
	Caveats []string             // see clusterinfo.Plan
}

// EventResults converts results to the form that the API, the audit log and notifications use.
func EventResults(results []clusterinfo.Result) []cluster.EventResult {
	list := make([]cluster.EventResult, len(results))
	for i, r := range results {
		list[i] = cluster.EventResult{Address: r.Address, Kind: r.Kind, Outcome: outcomeOf(&r), TookMS: r.Took.Milliseconds()}
		if r.Err != nil {
			list[i].Error = clusterinfo.Cause(r.Err)
		}
	}
	return list
}

func outcomeOf(r *clusterinfo.Result) string {
	switch {
	case r.Err == nil:
		return "done"
	case r.Unknown():
		return "unknown"
	}
	return "failed"
}

// CountFailures counts the results that failed and those whose outcome is unknown.
func CountFailures(results []clusterinfo.Result) (failed, unknown int) {
	for _, r := range results {
		switch outcomeOf(&r) {
		case "failed":
			failed++
		case "unknown":
			unknown++
		}
	}
	return failed, unknown
}

// overallOutcome summarizes the results of one action as done, partial, failed or unknown.
func overallOutcome(results []clusterinfo.Result) string {
	switch failed, unknown := CountFailures(results); {
	case failed > 0 && failed == len(results):
		return "failed"
	case unknown > 0 && failed+unknown == len(results):
		return "unknown"
	case failed+unknown > 0:
		return "partial"
	}
	return "done"
}
