package nsqadmin

import (
	"html/template"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
)

// checkStatus returns the answer of a health check as a status.
func checkStatus(c health.Check) status {
	levels := map[health.Answer]level{health.Healthy: good, health.Impaired: caution, health.Failing: bad, health.Unknown: neutral}
	return status{levels[c.Answer], string(c.Answer), c.Evidence}
}

// withCode escapes text and renders the parts between backticks as code.
func withCode(text string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(text), "`")
	if len(parts)%2 == 0 { // unbalanced
		return template.HTML(template.HTMLEscapeString(text))
	}
	for i := 1; i < len(parts); i += 2 {
		parts[i] = "<code>" + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}

// oldestAge formats the age of the oldest ready message of a backlog.
func oldestAge(b clusterinfo.Backlog) string {
	switch {
	case !b.Known:
		return format.Unknown
	case b.OldestAge < time.Second:
		return "0 s"
	}
	return format.Span(b.OldestAge.Round(time.Second))
}

// backlogSize formats the size of a backlog.
func backlogSize(b clusterinfo.Backlog) string {
	if !b.Known {
		return format.Unknown
	}
	return format.Size(b.Bytes)
}

// ReplicationState returns the state of the replication of the nsqd's own messages.
func (n nodeRow) ReplicationState() status { return statusOf(health.ReplicationState(n.Node)) }

// Lag returns the number of messages that the nsqd's replica has yet to acknowledge, or -1 if it is
// unknown or there is no replication.
func (n nodeRow) Lag() int64 {
	if own := n.Replication(); own != nil && own.Lag != nil && !n.Stale() {
		return *own.Lag
	}
	return -1
}
