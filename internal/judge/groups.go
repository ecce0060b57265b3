package judge

import (
	"fmt"

	"nsqraft/internal/phrase"
)

// several says what is the matter with many of a kind, behind their number. Kinds that are not
// here are told one by one.
var several = map[string]string{
	"no-channel":            "topics have messages and no channel",
	"no-room":               "topics lack the disk space to copy their messages to their channels",
	"no-consumer":           "channels have messages and no consumer",
	"consumers-fail":        "channels have failing consumers",
	"time-outs":             "channels have messages that time out",
	"not-ready":             "channels have consumers that are not ready to receive messages",
	"stuck":                 "channels have consumers that do not finish any messages",
	"grows":                 "channels have a growing backlog",
	"consumers-elsewhere":   "channels have no consumer on some nsqds",
	"channel-elsewhere":     "topics have no channel on some nsqds",
	"topic-paused":          "topics are paused",
	"paused":                "channels are paused",
	"nsqd-silent":           "nsqds do not respond",
	"nsqd-not-reached-here": "nsqds are registered, but have never been reachable from this host",
	"nsqd-gone":             "nsqds are down and may hold undelivered messages",
	"unregistered":          "nsqds are running, but are not registered with any nsqlookupd",
	"little-disk":           "disks are nearly full",
}

// groupFrom is from how many problems of a kind on they are told as one.
const groupFrom = 4

// Grouped returns the problems with those of a kind and severity, and of one advice, as one, if there
// are many: of it Kind, Severity, What, Do, Since and Size are set, and Members are the problems
// themselves.
func Grouped(problems []Problem) []Group {
	type kind struct {
		name     string
		severity Severity
		do       string
	}
	of := make(map[kind][]Problem)
	for _, p := range problems {
		k := kind{p.Kind, p.Severity, p.Do}
		of[k] = append(of[k], p)
	}
	var groups []Group
	for _, p := range problems {
		k := kind{p.Kind, p.Severity, p.Do}
		list := of[k]
		switch {
		case list == nil: // told
		case len(list) < groupFrom || several[p.Kind] == "":
			groups = append(groups, Group{Problem: p})
		default:
			groups = append(groups, together(list))
			of[k] = nil
		}
	}
	return groups
}

// A Group is one problem, or many of a kind.
type Group struct {
	Problem
	Members []Problem // nil: one
}

func together(list []Problem) Group {
	first := list[0]
	g := Group{Members: list, Problem: Problem{Kind: first.Kind, Severity: first.Severity, Do: first.Do, Since: first.Since, Older: first.Older}}
	var names []string
	for _, p := range list {
		g.Size += p.Size
		if p.Since.Before(g.Since) {
			g.Since, g.Older = p.Since, p.Older
		}
		names = append(names, p.name())
	}
	g.What = fmt.Sprintf("%d %s.", len(list), several[first.Kind])
	g.Why = phrase.List(names) + "."
	return g
}

// name is the subject without its kind.
func (p *Problem) name() string {
	switch {
	case p.Channel != "":
		return p.Topic + " / " + p.Channel
	case p.Topic != "":
		return p.Topic
	case p.NSQD != "":
		return p.NSQD
	}
	return p.Lookupd
}
