package fsm

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/fsm/fsmpb"
)

// A dump holds the results of all queries of a View, except the indexes of changes. It can be
// compared with reflect.DeepEqual, and printed.
type dump struct {
	Lives      []Life
	Sessions   []string
	Producers  []string
	Topics     []string
	Tombstones []string
	Deletions  []string
	Paused     []string
	Strays     []string
	Copies     []string
	Sets       []string
	Incidents  []string
	Imported   uint64
	Policies   []string
	LifeCycle  []string
	Journal    []string
	Notices    []string
	Counts     Counts
}

// dumpOf runs all queries on v.
func dumpOf(v *View) dump {
	all := dump{Lives: v.Lives(), Counts: v.Counts()}
	all.LifeCycle = lifeCycleOf(v).lines(slices.Collect(v.UnregisteredChannels()))
	for _, l := range all.Lives {
		for s := range v.Sessions(l.Node, l.Epoch) {
			var held []string
			for _, topic := range v.TopicNames() {
				if !v.Holds(s.ID, topic, "") {
					continue
				}
				held = append(held, topic)
				for _, channel := range v.Topic(topic).Channels() {
					if v.Holds(s.ID, topic, channel) {
						held = append(held, topic+"/"+channel)
					}
				}
			}
			slices.Sort(held)
			var aside []string
			for _, rec := range v.session(s.ID).aside.records() {
				for _, channel := range rec.Channels {
					aside = append(aside, rec.Topic+"/"+channel)
				}
			}
			if topics := v.session(s.ID).aside.len(); s.Aside != topics {
				aside = append(aside, fmt.Sprintf("(reports %d topics)", s.Aside))
			}
			all.Sessions = append(all.Sessions, sessionLine(*s, held, aside))
		}
	}
	for p := range v.Producers() {
		var topics []string
		for name, at := range p.Topics() {
			topics = append(topics, name+tombstoneMark(at))
		}
		all.Producers = append(all.Producers, producerLine(p.ID, described(p.Info)+stateMark(p.State), p.Active, p.Sessions(), topics))
	}
	for _, name := range v.TopicNames() {
		for _, channel := range v.Paused(name) {
			all.Paused = append(all.Paused, "paused "+name+"/"+channel)
		}
		t := v.Topic(name)
		all.Topics = append(all.Topics, topicLine(name, t.Channels(), t.Producers()))
		for channel, producers := range t.Registrations() {
			all.Topics = append(all.Topics, registrationLine(name, channel, producers))
		}
	}
	for t := range v.Tombstones() {
		all.Tombstones = append(all.Tombstones, tombstoneLine(t))
	}
	v.deletions.byName.Scan(func(_ string, d *deletion) bool {
		all.Deletions = append(all.Deletions, deletionLine(d))
		return true
	})
	for _, s := range v.Strays() {
		all.Strays = append(all.Strays, strayLine(s))
	}
	for c := range v.Copies() {
		if v.Copy(c.Owner) != c {
			all.Copies = append(all.Copies, "not found: "+c.Owner)
		}
		all.Copies = append(all.Copies, copyLine(c))
	}
	for s := range v.ReplicaSets() {
		all.Sets = append(all.Sets, setLine(v.ReplicaSet(s.Primary.Id)))
	}
	all.Incidents, all.Imported = incidentLines(v.Incidents()), v.ImportedThrough()
	all.Policies = append(policyLines(v.PolicyRevision(), v.PoliciesChanged(), v.Policies()), idleLines(v.IdleCheck())...)
	for _, n := range v.Journal() {
		all.Journal = append(all.Journal, noteLine("entry", n))
	}
	for _, n := range v.Notices() {
		all.Notices = append(all.Notices, noteLine("notice", n))
	}
	return all
}

func sessionLine(s Session, held, aside []string) string {
	line := fmt.Sprintf("session %v %s %s", s.ID, s.Producer, described(s.Info))
	for _, flag := range []struct {
		set  bool
		name string
	}{{s.Inactive, "inactive"}, {s.Replayed, "replayed"}, {s.Orphaned, "orphaned"}} {
		if flag.set {
			line += " " + flag.name
		}
	}
	topics := 0
	for _, h := range held {
		if !strings.Contains(h, "/") {
			topics++
		}
	}
	if s.Topics != topics {
		line += fmt.Sprintf(" (reports %d topics)", s.Topics)
	}
	line += ": " + strings.Join(held, " ")
	if len(aside) > 0 {
		slices.Sort(aside)
		line += "; aside " + strings.Join(aside, " ")
	}
	return line
}

func described(p *fsmpb.Producer) string { return p.GetVersion() + p.GetInstance() + p.GetDataId() }

func stateMark(state string) string {
	if state == "" {
		return ""
	}
	return "(" + state + ")"
}

func activity(active bool) string {
	if active {
		return "active"
	}
	return "inactive"
}

func tombstoneMark(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return fmt.Sprintf("(tombstoned at %v)", time.Duration(at.UnixNano()))
}

func producerLine(id, version string, active bool, sessions []SessionID, topics []string) string {
	return fmt.Sprintf("producer %s %s %s, sessions %v: %s", id, version, activity(active), sessions, strings.Join(topics, " "))
}

func topicLine(name string, channels []string, producers []TopicProducer) string {
	var listed []string
	for _, p := range producers {
		listed = append(listed, fmt.Sprintf("%s %s %s%s", p.ID, described(p.Info), activity(p.Active), tombstoneMark(p.TombstonedAt)))
	}
	return fmt.Sprintf("topic %s: channels %v, producers [%s]", name, channels, strings.Join(listed, ", "))
}

func registrationLine(topic, channel string, producers []TopicProducer) string {
	var ids []string
	for _, p := range producers {
		ids = append(ids, p.ID)
	}
	return fmt.Sprintf("  %s/%s by %v", topic, channel, ids)
}

func tombstoneLine(t Tombstone) string {
	return fmt.Sprintf("tombstone %s %s at %v", t.Topic, t.Producer, time.Duration(t.Time.UnixNano()))
}

func deletionLine(d *deletion) string {
	return fmt.Sprintf("deleted %s/%s at %v, told %v", d.topic, d.channel, time.Duration(d.time), d.nodes)
}

func strayLine(s Stray) string {
	return fmt.Sprintf("stray %s %s since %v", ProducerID(s.Producer), described(s.Producer), time.Duration(s.Since.UnixNano()))
}

func copyLine(c Copy) string {
	line := fmt.Sprintf("copies %s of %s at %s, said at %d", c.Owner, c.Nsqd, c.Keeper, c.Index)
	if c.Taken {
		line += ", taken"
	}
	return line
}

func setLine(s *fsmpb.ReplicaSet) string {
	return fmt.Sprintf("set %s at epoch %d", s.Primary.Id, s.Epoch)
}

func incidentLines(all []*fsmpb.Incident) (lines []string) {
	for _, i := range all {
		lines = append(lines, fmt.Sprintf("incident %v %q at %s, process %q, since %d, %d messages", i.Kind, i.DataId, i.Address, i.Instance, i.Since, i.Messages))
	}
	return lines
}

func policyLines(revision uint64, changed int64, all []*fsmpb.Policy) (lines []string) {
	if revision > 0 {
		lines = append(lines, fmt.Sprintf("policy revision %d, changed at %v", revision, time.Duration(changed)))
	}
	for _, p := range all {
		lines = append(lines, fmt.Sprintf("policy %s/%s, depth %d", p.Topic, p.Channel, p.MaxDepth))
	}
	return lines
}

func noteLine(kind string, n Note) string {
	return fmt.Sprintf("%s %s at %d: %s", kind, n.ID, n.Index, n.Text)
}

func (p dump) lines() []string {
	var lines []string
	for _, l := range p.Lives {
		orphaned := ""
		if l.Orphaned {
			orphaned = fmt.Sprintf(" orphaned at %d", l.OrphanedAt)
		}
		lines = append(lines, fmt.Sprintf("life %s/%d sequence %d, %d sessions%s", l.Node, l.Epoch, l.Sequence, l.Sessions, orphaned))
	}
	c := p.Counts
	counts := fmt.Sprintf("%d topics, %d channels, %d producers, %d sessions, %d registrations, %d tombstones",
		c.Topics, c.Channels, c.Producers, c.Sessions, c.Registrations, c.Tombstones)
	return slices.Concat(lines, p.Sessions, p.Producers, p.Topics, p.Tombstones, p.Deletions, p.Paused, p.Strays, p.Copies, p.Sets, p.Incidents, p.Policies, p.LifeCycle, p.Journal, p.Notices, []string{counts})
}

func (p dump) String() string { return strings.Join(p.lines(), "\n") + "\n" }
