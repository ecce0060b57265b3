package backend

import (
	"net/http"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/httpapi"
)

// DaemonWarnings returns a warning for each daemon that does not respond. answered reports
// whether any source of the topic and node lists responds: an nsqlookupd, or an nsqd if no
// nsqlookupds are configured.
func DaemonWarnings(v *clusterinfo.View) (warnings []string, answered bool) {
	for _, l := range v.Lookupds {
		if l.State == clusterinfo.Up {
			answered = true
		} else if l.Err != nil {
			warnings = append(warnings, "nsqlookupd "+l.Address+": "+clusterinfo.Cause(l.Err))
		}
	}
	for _, n := range v.Nodes {
		if !n.Stale() {
			answered = answered || len(v.Lookupds) == 0
		} else if n.Err != nil {
			warnings = append(warnings, staleNode(n, v.At))
		}
	}
	return warnings, answered
}

// staleNode returns a warning with the error of n and the age of its statistics.
func staleNode(n *clusterinfo.Node, now time.Time) string {
	if n.StatsAt.IsZero() {
		return "nsqd " + n.Address + ": " + clusterinfo.Cause(n.Err)
	}
	age := now.Sub(n.StatsAt).Round(time.Second)
	return "nsqd " + n.Address + " (statistics are " + age.String() + " old): " + clusterinfo.Cause(n.Err)
}

// maxWarnings limits the number of warnings in one message.
const maxWarnings = 10

// JoinWarnings joins the first maxWarnings warnings into one message.
func JoinWarnings(warnings []string) string {
	if len(warnings) > maxWarnings {
		warnings = append(warnings[:maxWarnings:maxWarnings], "...")
	}
	return strings.Join(warnings, "; ")
}

// WarningOf joins warnings in upstream's message format. It returns "" if there are none.
func WarningOf(warnings []string) string {
	if len(warnings) == 0 {
		return ""
	}
	return "WARNING: " + JoinWarnings(warnings)
}

// UpstreamError returns the 502 error for a request that no daemon could serve.
func UpstreamError(warnings []string) error {
	return httpapi.NewError(http.StatusBadGateway, "UPSTREAM_ERROR: "+JoinWarnings(warnings))
}
