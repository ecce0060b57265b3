package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/progress"
)

// stopCopying is the advice for a copied channel that has no consumer.
const stopCopying = "If the channel's consumers are not meant to use that nsqd, " +
	"start it with --follow-channels=declared or --follow-channels=none, and delete the channel there."

// copiedChannels summarizes the nsqds on which a channel is a copy from the registry and has a backlog.
type copiedChannels struct {
	nsqds   []string
	filling bool          // some of the backlog is in the channel itself
	inTopic int64         // the part that the topics keep for their first consumer
	oldest  time.Duration // age of that part; 0 if unknown
}

// add includes the channel on one nsqd, which has no consumer there.
func (c *copiedChannels) add(topic string, on *clusterinfo.ChannelOnNode) {
	if !on.Stats.Copied {
		return
	}
	c.nsqds = append(c.nsqds, on.Node.Address)
	c.filling = c.filling || on.Stats.Depth > 0
	c.inTopic += on.Stats.TopicDepth
	if on.Stats.TopicDepth == 0 {
		return
	}
	topics := on.Node.Stats.Topics
	i, found := slices.BinarySearchFunc(topics, topic, func(t *clusterinfo.TopicStats, name string) int {
		return strings.Compare(t.Name, name)
	})
	if found && topics[i].Progress != nil {
		c.oldest = max(c.oldest, progress.Duration(topics[i].Progress.OldestAge))
	}
}

// explain extends p, a problem of messages without a consumer on the given number of nsqds.
func (c *copiedChannels) explain(p *Problem, unattended int) {
	if c.nsqds == nil {
		return
	}
	p.Why += fmt.Sprintf("; nsqd %s copied the channel from the registry", format.List(c.nsqds))
	if c.inTopic > 0 {
		p.Why += fmt.Sprintf(", and the topic keeps %s for its first consumer", format.Count(c.inTopic, "message"))
	}
	if p.Kind == KindNoConsumer && len(c.nsqds) == unattended {
		p.Do = "No consumer of this channel has connected to that nsqd yet. Start one that discovers it."
	}
	p.Do += " " + stopCopying
	if !c.filling {
		p.Do += " That does not delete the topic's messages."
	}
}
