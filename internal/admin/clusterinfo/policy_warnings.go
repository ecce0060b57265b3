package clusterinfo

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/api/wire"
)

// RemovedSettings returns the flags of the settings that the old policy has and the new one lacks, such
// as "--max-age=1h". It returns nil for a new, deleted or exempt policy.
func (c *PolicyChange) RemovedSettings() []string {
	if c.Old == nil || c.New == nil || c.Old.Exempt || c.New.Exempt {
		return nil
	}
	return slices.DeleteFunc(missingSettings(*c.Old, *c.New), isOverflow)
}

// missingSettings returns the flags of the settings that old has and now lacks.
func missingSettings(old, now policy.Policy) (missing []string) {
	for _, s := range policy.Settings {
		if s.Name != "exempt" && s.IsSet(&old) && !s.IsSet(&now) {
			missing = append(missing, "--"+s.Name+"="+s.Format(&old))
		}
	}
	return missing
}

func isOverflow(setting string) bool { return strings.HasPrefix(setting, "--overflow=") }

// LostSettings returns a sentence for each group of queues, existing or not, that loses an effective setting
// because the new policy hides another. It omits RemovedSettings, and returns nil for a deletion.
func (c *PolicyChange) LostSettings() (sentences []string) {
	if c.New == nil {
		return nil
	}

	channels := []string{c.Channel}
	for _, other := range c.before.All() {
		if c.Channel == "" && other.MatchesTopic(c.Topic) {
			channels = append(channels, other.Channel)
		}
	}

	why := "because only the most specific policy applies. " +
		"To keep a setting, add it to this policy; nsqctl policy update starts from the policy that applies now"
	if c.New.Exempt {
		why = "because it becomes exempt"
	}

	removed := c.RemovedSettings()
	var general []string // lost by the channels that no policy names
	for _, channel := range sortedSet(channels) {
		lost := missingSettings(effectiveSettings(c.before, c.Topic, channel), effectiveSettings(c.after, c.Topic, channel))
		lost = slices.DeleteFunc(lost, func(setting string) bool { return slices.Contains(removed, setting) })
		onlyOverflow := len(lost) == 1 && isOverflow(lost[0])
		if len(lost) == 0 || onlyOverflow || slices.Equal(lost, general) {
			continue
		}
		if channel == "" {
			general = lost
		}
		queue := policy.Selector{Topic: c.Topic, Channel: channel}
		sentences = append(sentences, fmt.Sprintf("%s loses %s, %s.", queue, strings.Join(lost, " "), why))
	}
	return sentences
}

// effectiveSettings returns the settings that apply to a channel. A pattern as topic, and an empty channel,
// stand for a name that no more specific policy has.
func effectiveSettings(s *policy.Set, topic, channel string) policy.Policy {
	channel = cmp.Or(channel, "*")
	p := orNone(s.Resolve(topic, channel))
	p.MaxIdle = policy.Duration(s.MaxIdle(topic, channel))
	p.DelayLimit, p.LossLimit = s.HealthLimits(topic, channel)
	return p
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

	names := slices.Sorted(maps.Keys(channels))
	visited := make(map[string]bool)
	var visit func(topic string, onlyChanged bool)
	visit = func(topic string, onlyChanged bool) {
		if topic == "" || visited[topic] {
			return
		}
		visited[topic] = !onlyChanged
		seen := make(map[policy.Selector]bool)
		for _, channel := range names {
			q := c.at(topic, channel)
			if seen[q.now.Selector] || (onlyChanged && q.old == q.now) || len(warnings) == maxDeadLetterWarnings {
				continue
			}
			seen[q.now.Selector] = true
			if when := discardsWhen(q.now, topic); when != "" {
				warning := fmt.Sprintf("Policy %s discards the dead letters in %s %s.", q.now.Selector, topic, when)
				if q.now.Topic != topic {
					warning += fmt.Sprintf(" To keep them, run nsqctl policy set %s.", wire.NameArguments("--exempt", topic))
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
