package health

import (
	"cmp"
	"fmt"

	"nsqraft/internal/admin/format"
)

// groupSummaries maps a problem kind to the summary of a group, which follows the number of problems. Other
// kinds are never grouped.
var groupSummaries = map[Kind]string{
	KindNoChannel:            "topics have messages and no channel",
	KindRetentionAborted:     "retentions of new topics have ended early",
	KindNoRoom:               "topics lack the disk space to copy their messages to their channels",
	KindNoConsumer:           "channels have messages and no consumer",
	KindConsumersCrash:       "channels have consumers that keep disconnecting",
	KindPoison:               "channels have messages that fail repeatedly",
	KindPublishesRefused:     "nsqds are refusing publishes",
	KindQueueFull:            "queues are rejecting publishes",
	KindExceedsLimit:         "queues reject publishes that are larger than their size limit",
	KindDelayed:              "channels have delayed messages",
	KindHighLoss:             "channels lose too many messages to a policy",
	KindDeadLetters:          "topics hold dead letters",
	KindDeadLettersBlocked:   "queues cannot move their dead letters",
	KindChannelExpiring:      "channels without consumers will be deleted by a policy",
	KindPolicyRemovals:       "queues had messages removed or rejected by a policy",
	KindPoliciesNotEnforced:  "nsqds do not enforce the current policies",
	KindReplicationUntrusted: "nsqds do not use the registry for message replication",
	KindReplicaNotReplicated: "nsqds have a replica that runs with --copies=1",
	KindAuthFails:            "nsqds have clients that fail to authenticate",
	KindClientRefused:        "clients cannot connect with their certificates",
	KindClientRevoked:        "clients keep presenting revoked certificates",
	KindClientDenied:         "clients are denied access to topics",
	KindClientCertificate:    "client certificates need renewal",
	KindConsumersFail:        "channels have failing consumers",
	KindTimeOuts:             "channels have messages that time out",
	KindNotReady:             "channels have consumers that are not ready to receive messages",
	KindStuck:                "channels have consumers that do not finish any messages",
	KindGrows:                "channels have a growing backlog",
	KindConsumersElsewhere:   "channels have no consumer on some nsqds",
	KindChannelElsewhere:     "topics have no channel on some nsqds",
	KindTopicPaused:          "topics are paused",
	KindPaused:               "channels are paused",
	KindRegistryOnly:         "channels are in the registry, but not on any nsqd",
	KindTopicUnlisted:        "topics are on nsqds for which the registry does not list them",
	KindNSQDSilent:           "nsqds do not respond",
	KindNSQDNotReachedHere:   "nsqds are registered, but have never been reachable from this host",
	KindNSQDGone:             "nsqds are down and may hold undelivered messages",
	KindUnregistered:         "nsqds are running, but are not registered with any nsqlookupd",
	KindReloadFailed:         "daemons could not reload a file",
	KindRestartRequired:      "daemons need a restart to apply their configuration",
	KindLittleDisk:           "disks are nearly full",
}

// minGroupSize is the minimum number of problems in a group.
const minGroupSize = 4

// Grouped combines problems with the same kind, severity and advice into one Group if there are at
// least minGroupSize of them. Such a group has no subject, and its Members are the original problems.
// Every other problem becomes a Group of its own.
func Grouped(problems []Problem) []Group {
	type kind struct {
		name     Kind
		severity Severity
		do       string
	}

	of := make(map[kind][]Problem)
	for _, p := range problems {
		k := kind{p.Kind, p.Severity, cmp.Or(p.groupDo, p.Do)}
		of[k] = append(of[k], p)
	}

	var groups []Group
	for _, p := range problems {
		k := kind{p.Kind, p.Severity, cmp.Or(p.groupDo, p.Do)}
		list := of[k]
		switch {
		case list == nil: // already added as a group
		case len(list) < minGroupSize || groupSummaries[p.Kind] == "":
			groups = append(groups, Group{Problem: p})
		default:
			groups = append(groups, together(list))
			of[k] = nil
		}
	}
	return groups
}

// A Group is a single problem, or a summary of several similar problems.
type Group struct {
	Problem
	Members []Problem // nil for a single problem
}

func together(list []Problem) Group {
	first := list[0]
	g := Group{Members: list, Problem: Problem{
		Kind: first.Kind, Severity: first.Severity, Do: cmp.Or(first.groupDo, first.Do), Command: first.Command,
		Since: first.Since, Older: first.Older,
	}}
	var names []string
	for _, p := range list {
		g.Size += p.Size
		if p.Since.Before(g.Since) {
			g.Since, g.Older = p.Since, p.Older
		}
		names = append(names, p.name())
	}
	g.What = fmt.Sprintf("%d %s.", len(list), summaryOf(list))
	g.Why = format.List(names) + "."
	return g
}

// summaryOf returns the summary of a group, which follows the number of its problems.
func summaryOf(list []Problem) string {
	full := 0
	for _, p := range list {
		if p.diskFull {
			full++
		}
	}
	switch full {
	case 0:
		return groupSummaries[list[0].Kind]
	case len(list):
		return "disks are full"
	}
	return "disks are full or nearly full"
}

// name returns the name of the subject, without a prefix such as "topic".
func (p *Problem) name() string {
	switch {
	case p.Channel != "":
		return p.Topic + " / " + p.Channel
	case p.Topic != "":
		return p.Topic
	case p.NSQD != "":
		return p.NSQD
	case p.Client != "":
		return p.Client
	}
	return p.Lookupd
}
