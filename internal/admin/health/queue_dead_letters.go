package health

import (
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
	"nsqraft/internal/escape"
)

// deadLettersWord and deadLettersWhy describe a topic or channel that holds dead letters.
const deadLettersWord, deadLettersWhy = "dead letters", "its messages stay until they are redriven or consumed"

// redriveAccess follows each advice that suggests a redrive.
const redriveAccess = "A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin."

// deadLettersOf returns the problem of a dead-letter topic with messages that no consumer is about to
// receive. ok is false for any other topic.
func (e *evaluation) deadLettersOf(t *clusterinfo.Topic) (p Problem, ok bool) {
	if !e.deadLetterTopics[t.Name] || t.Paused {
		return p, false
	}

	var fullest *clusterinfo.Channel // of those without a consumer
	durable := 0
	consumed := false
	for _, c := range t.Receivers() {
		if wire.Ephemeral(c.Name) {
			continue
		}
		durable++
		consumed = consumed || c.Clients > 0
		if c.Clients == 0 && c.Depth > 0 && (fullest == nil || c.Depth > fullest.Depth) {
			fullest = c
		}
	}

	command := "redrive"
	if !consumed {
		p.Size = t.Depth
		p.Age, _ = topicAges(t)
	}
	if fullest != nil {
		p.Size += fullest.Depth
		p.Age = max(p.Age, fullest.Backlog().OldestAge)
		if durable > 1 {
			command += " " + escape.ShellWord("--from-channel="+fullest.Name)
		}
	}
	if p.Size == 0 {
		return p, false
	}

	p.Kind = KindDeadLetters
	p.Severity = Note
	p.Topic = t.Name
	p.Since = e.ago(p.Age)
	p.What = "Topic " + t.Name + " holds dead letters."
	p.Why = capitalize(queued(p.Size, p.Age)) + "."
	p.Do = "Inspect them with `nsqctl dead-letter ls`. " +
		"Fix the cause, then return them to their channels with `nsqctl redrive`, " +
		"or discard them with `nsqctl dead-letter delete`. " + redriveAccess
	p.Command = e.nsqctl(command, t.Name)
	return p, true
}
