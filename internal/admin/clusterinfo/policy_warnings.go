package clusterinfo

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"nsqraft/internal/api/policy"
)

// RemovedSettings returns the flags of the settings that the old policy has and the new one lacks, such
// as "--max-age=1h". It returns nil for a new, deleted or exempt policy.
func (c *PolicyChange) RemovedSettings() (removed []string) {
	if c.Old == nil || c.New == nil || c.Old.Exempt || c.New.Exempt {
		return nil
	}
	kept := PolicySettings(c.New)
	for setting := range strings.FieldsSeq(PolicySettings(c.Old)) {
		if name, _, _ := strings.Cut(setting, "="); name != "--overflow" && !strings.Contains(kept, name+"=") {
			removed = append(removed, setting)
		}
	}
	return removed
}

// maxDeadLetterWarnings limits the result of DeadLetterWarnings, because one pattern can match every
// dead-letter topic.
const maxDeadLetterWarnings = 5

// DeadLetterWarnings describes the policies that will discard dead letters: from the dead-letter topic
// of the new policy, and from the dead-letter topics whose own policy changes.
func (c *PolicyChange) DeadLetterWarnings() (warnings []string) {
	topics, channels := make(map[string]bool), map[string]bool{"": true}
	for _, p := range c.after.All() {
		channels[p.Channel] = true
		if p.DeadLetterTopic != "" && c.MatchesTopic(p.DeadLetterTopic) {
			topics[p.DeadLetterTopic] = true
		}
	}
	names, visited := slices.Sorted(maps.Keys(channels)), make(map[string]bool)
	var visit func(topic string, onlyChanged bool)
	visit = func(topic string, onlyChanged bool) {
		if topic == "" || visited[topic] {
			return
		}
		visited[topic] = !onlyChanged
		seen := make(map[policy.Selector]bool)
		for _, channel := range names {
			q := c.at(topic, channel)
			if seen[q.now.Selector] || onlyChanged && q.old == q.now || len(warnings) == maxDeadLetterWarnings {
				continue
			}
			seen[q.now.Selector] = true
			if when := discardsWhen(q.now, topic); when != "" {
				warning := fmt.Sprintf("Policy %s discards the dead letters in %s %s.", q.now.Selector, topic, when)
				if q.now.Topic != topic {
					warning += fmt.Sprintf(" To keep them, run nsqctl policy set %s --exempt.", topic)
				}
				warnings = append(warnings, warning)
			}
			visit(q.now.DeadLetterTopic, false)
		}
	}
	visit(orNone(c.New).DeadLetterTopic, false)
	for _, topic := range slices.Sorted(maps.Keys(topics)) {
		visit(topic, true)
	}
	return warnings
}

// discardsWhen describes when p discards the messages of a dead-letter topic. It returns "" if p never does.
func discardsWhen(p policy.Policy, topic string) string {
	var when []string
	if p.MaxAge > 0 && p.DeadLetterTopic == "" {
		when = append(when, "after "+p.MaxAge.String())
	}
	if p.Overflow == policy.DropOldest {
		when = append(when, "at its size limit")
	}
	if p.MaxIdle > 0 && p.Topic == topic { // see policy.Set.MaxIdle
		when = append(when, "with a channel that has had no consumer for "+p.MaxIdle.String())
	}
	return strings.Join(when, " or ")
}
