package nsqadmin

import (
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
)

// resultJSON is the JSON form of a clusterinfo.Result.
type resultJSON = cluster.EventResult

func resultsJSON(results []clusterinfo.Result) []resultJSON {
	list := make([]resultJSON, len(results))
	for i, r := range results {
		list[i] = resultJSON{Address: r.Address, Kind: r.Kind, Outcome: outcomeOf(&r), TookMS: r.Took.Milliseconds()}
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

// countFailures counts the results that failed and those whose outcome is unknown.
func countFailures(results []clusterinfo.Result) (failed, unknown int) {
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
