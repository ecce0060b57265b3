package audit

import (
	"fmt"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
)

// observeFailovers records each failover that the registry reports. The key is the same in every
// nsqadmin, so the log has the event once.
func (o *Observer) observeFailovers(v *clusterinfo.View) {
	c, _ := v.Cluster()
	if c == nil {
		return
	}
	for _, f := range c.Taken {
		if !f.Imported { // wait for the number of messages
			continue
		}
		key := fmt.Sprintf("failover %s %d", f.ID, f.Since.Unix())
		if len(o.activity.Newest(1, func(e *Event) bool { return e.key == key })) > 0 {
			continue
		}
		text := fmt.Sprintf("nsqd %s took over the messages of nsqd %s (%s, completeness: %s)",
			f.Keeper, f.NSQD, format.Count(f.Messages, "message"), f.Completeness)
		o.activity.Add(&Event{Event: cluster.Event{At: f.Since, Kind: "nsqd", Node: f.NSQD, Text: text}, key: key})
	}
}
