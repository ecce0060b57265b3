package health

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
)

var update = flag.Bool("update", false, "write the current results to testdata/situations.txt")

// TestSituations runs the scenarios of testdata/situations.txt and compares the reported problems.
// A scenario starts with "# name". Its lines change a healthy deployment of three nsqlookupds and
// the nsqds a and b; "after 10s" advances the clock and runs the health checks. The expected
// problems follow "----": severity, kind and description, and the advice after "->".
func TestSituations(t *testing.T) {
	const path = "testdata/situations.txt"
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var written strings.Builder
	scenarios := 0
	for situation := range strings.SplitSeq(strings.TrimPrefix(string(text), "# "), "\n# ") {
		name, rest, _ := strings.Cut(situation, "\n")
		script, want, _ := strings.Cut(rest, "----\n")
		scenarios++
		var got string
		t.Run(name, func(t *testing.T) {
			w := newDeployment()
			for line := range strings.Lines(script) {
				if err := w.run(strings.Fields(line)); err != nil {
					t.Fatalf("%s: %v", strings.TrimSpace(line), err)
				}
			}
			got = w.problems()
			want = strings.TrimSpace(want)
			if got != want && !*update {
				t.Errorf("got\n%s\nwant\n%s", got, want)
			}
		})
		fmt.Fprintf(&written, "# %s\n%s----\n%s\n\n", name, script, got)
	}
	if scenarios < 60 {
		t.Errorf("%d scenarios, want at least 60", scenarios)
	}
	if *update {
		if err := os.WriteFile(path, []byte(strings.TrimSuffix(written.String(), "\n")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func TestPauseTimeIsKnownOnlyIfObserved(t *testing.T) {
	w := newDeployment()
	w.channel("t", "c", nil)
	w.topic("before", []string{"paused"})
	w.evaluate()
	w.topic("t", []string{"paused"})
	w.now = w.now.Add(time.Minute)
	w.evaluate()
	if before, then := w.last.Topics[0].PausedAt, w.last.Topics[1].PausedAt; !before.IsZero() || !then.Equal(w.now) {
		t.Errorf("paused at %v and %v, want at an unknown time and at %v", before, then, w.now)
	}
}

// A topic or channel is not healthy while an unreachable nsqd may hold some of its messages.
func TestQueuesOfAnUnreachableNSQDArePartlyKnown(t *testing.T) {
	tests := []struct {
		name, command string
		known         bool   // the nsqd's loss is silenced
		words         string // states of the topic and its channel
	}{
		{"all nsqds respond", "nsqd b up", false, "ok, ok"},
		{"lost before its first poll", "nsqd b never-and-gone", false, "partly known, partly known"},
		{"listed but never responded", "nsqd b never", false, "partly known, partly known"},
		{"lost after it had responded", "nsqd b gone", false, "partly known, partly known"},
		{"lost before its first poll, and silenced", "nsqd b never-and-gone", true, "ok, ok"},
	}
	for _, tt := range tests {
		w := newDeployment()
		w.topic("t", []string{"on=a,b"})
		w.channel("t", "c", []string{"consumers=1"})
		if tt.command == "nsqd b never" {
			w.nsqds["b"].Topics = []clusterinfo.ProducerTopic{{Topic: "t"}}
		}
		if tt.command != "nsqd b never-and-gone" {
			w.evaluate()
		}
		if tt.known {
			w.checker.SetSilences(map[string]Silence{"nsqd-gone|||b:4151|": {Severity: Down}})
		}
		if err := w.run(strings.Fields(tt.command)); err != nil {
			t.Fatal(err)
		}
		w.now = w.now.Add(time.Second)
		w.evaluate()
		topic := w.last.Topics[0]
		if got := string(topic.Word + ", " + topic.Channels[0].Word); got != tt.words {
			t.Errorf("%s: the topic and its channel are %s; want %s", tt.name, got, tt.words)
		}
	}
}

// A deployment is the simulated state that the health checks evaluate.
type deployment struct {
	checker  Checker
	now      time.Time
	cluster  *clusterinfo.Cluster // nil: not replicated
	lookupds []*clusterinfo.Lookupd
	nsqds    map[string]*clusterinfo.Node
	topics   map[string]*clusterinfo.TopicStats // identical on each nsqd that has the topic
	on       map[string][]string                // nsqds of a topic
	pausedOn map[string]string                  // the only nsqd that has a topic, or topic/channel, paused
	drained  map[string]string                  // the nsqd on which a topic/channel has no backlog
	serving  map[string]string                  // the only nsqd on which a topic has channels, or a topic/channel consumers
	reports  map[string]string                  // see the command "reports"
	misses   map[string]string                  // see the command "misses"
	unlisted map[string]string                  // the nsqd for which the registry does not list a topic
	policies *clusterinfo.RegistryPolicies
	done     []cluster.Event
	last     *Verdict
}

func newDeployment() *deployment {
	w := &deployment{now: time.Date(2026, 3, 14, 15, 0, 0, 0, time.UTC), nsqds: make(map[string]*clusterinfo.Node),
		topics: make(map[string]*clusterinfo.TopicStats), on: make(map[string][]string), pausedOn: make(map[string]string), serving: make(map[string]string), drained: make(map[string]string), reports: make(map[string]string),
		misses: make(map[string]string), unlisted: make(map[string]string)}
	w.cluster = &clusterinfo.Cluster{ClusterID: "c1", NodeID: "n1", Role: "leader", Leader: "n1", Term: 7, Ready: true, Voters: 3, FailureTolerance: 1}
	for i := range 3 {
		id := fmt.Sprintf("n%d", i+1)
		m := &clusterinfo.Member{ID: id, HTTPAddress: id + ":4161", Role: "follower", Voter: true, Healthy: true, Ready: true,
			AppliedIndex: 100, RegistryHash: "ab12cd34", DiskFreeBytes: 50 << 30, FsyncP99MS: 2, UptimeSeconds: 3600}
		if i == 0 {
			m.Role = "leader"
		}
		w.cluster.Members = append(w.cluster.Members, m)
		w.lookupds = append(w.lookupds, &clusterinfo.Lookupd{Address: m.HTTPAddress, State: clusterinfo.Up, AnsweredAt: w.now, StaleMS: 0})
	}
	for _, name := range []string{"a", "b"} {
		w.nsqds[name] = newNSQD(name)
	}
	return w
}

func newNSQD(name string) *clusterinfo.Node {
	return &clusterinfo.Node{
		Producer: clusterinfo.Producer{Hostname: name, RemoteAddresses: []string{"n1:4161/" + name + ":5000"}, BroadcastAddress: name, TCPPort: 4150, HTTPPort: 4151, Version: "1.3.0"},
		Address:  name + ":4151", State: clusterinfo.Up, DiskFreeBytes: 50 << 30, Lookupds: []string{"n1:4161", "n2:4161", "n3:4161"},
	}
}

// run applies one line of a scenario.
func (w *deployment) run(words []string) error {
	if len(words) == 0 {
		return nil
	}
	switch words[0] {
	case "journal": // AGE ACTION TOPIC [CHANNEL]: adds an audit log entry
		ago, err := time.ParseDuration(words[1])
		e := cluster.Event{At: w.now.Add(-ago), Action: words[2], Topic: words[3]}
		if len(words) > 4 {
			e.Channel = words[4]
		}
		w.done = append(w.done, e)
		w.checker.PausedBy(w.done)
		return err
	case "after":
		d, err := time.ParseDuration(words[1])
		w.now = w.now.Add(d)
		w.evaluate()
		return err
	case "member":
		return w.member(words[1], words[2:])
	case "policies": // the registry's policies as JSON, changed at the current time
		w.policies = &clusterinfo.RegistryPolicies{Document: policy.Document{Revision: 9, Changed: w.now.UnixNano()}}
		err := json.Unmarshal([]byte(words[1]), &w.policies.Policies)
		w.policies.Set, _ = policy.NewSet(w.policies.Policies) // nil if a scenario omits settings
		return err
	case "cluster":
		return w.setCluster(words[1:])
	case "lookupd":
		return w.lookupd(words[1], words[2:])
	case "nsqd":
		return w.nsqd(words[1], words[2:])
	case "topic":
		return w.topic(words[1], words[2:])
	case "channel":
		topic, name, _ := strings.Cut(words[1], "/")
		return w.channel(topic, name, words[2:])
	}
	return errors.New("unknown command")
}

func (w *deployment) member(id string, args []string) error {
	i := slices.IndexFunc(w.cluster.Members, func(m *clusterinfo.Member) bool { return m.ID == id })
	if i < 0 {
		w.cluster.Members = append(w.cluster.Members, &clusterinfo.Member{ID: id, HTTPAddress: id + ":4161", Role: "nonvoter"})
		i = len(w.cluster.Members) - 1
	}
	m, l := w.cluster.Members[i], w.lookupds[min(i, len(w.lookupds)-1)]
	switch args[0] {
	case "down":
		*m = clusterinfo.Member{ID: id, Role: "unreachable", Voter: true}
		l.State, l.Err = clusterinfo.Down, syscall.ECONNREFUSED
		w.cluster.FailureTolerance--
	case "apart":
		*m = clusterinfo.Member{ID: id, Role: "unreachable", Voter: true}
		w.cluster.FailureTolerance--
	case "link": // TO KIND: its link to that member is broken
		m.BrokenLinks = append(m.BrokenLinks, cluster.BrokenLink{From: id, To: args[1], Kind: cluster.LinkKind(args[2]), DurationMS: 9000})
	case "misses": // its status requests to that member fail
		w.misses[id] = args[1]
	case "dependents": // COUNT ADDRESS...
		m.Dependents = cluster.NSQDList{Count: int(number(args[1])), Addresses: args[2:]}
	case "uptime":
		m.UptimeSeconds = int64(number(args[1]))
	case "waits": // it has restarted without its data, and cannot join
		*m = clusterinfo.Member{ID: id, Role: "unreachable", Voter: true}
		l.State, l.Err = clusterinfo.Down, &clusterinfo.WaitingError{NodeID: id, Why: "join via n9:4162: connection refused"}
		w.cluster.FailureTolerance--
	case "up":
		m.Role, m.Voter, m.Healthy, m.Ready = "follower", true, true, true
	case "joins":
		m.Role = "nonvoter"
	case "lags":
		m.Lag, m.Ready = 40_000, true
	case "starts":
		m.Ready, m.Healthy = false, false
		w.cluster.FailureTolerance--
	case "fsync":
		m.FsyncP99MS = number(args[1])
	case "slow-write":
		m.SlowWriteMS = number(args[1])
	case "clock":
		m.ClockSkewMS = int64(number(args[1]))
	case "disk":
		m.DiskFreeBytes = int64(number(args[1])) << 20
	case "certificate": // valid for this many days
		m.CertificateExpires = w.now.Add(time.Duration(number(args[1])) * 24 * time.Hour).Unix()
	case "ignores": // flags
		m.IgnoredFlags = args[1:]
	case "unapplied": // files, as JSON
		return json.Unmarshal([]byte(strings.Join(args[1:], " ")), &m.UnappliedFiles)
	case "full-disk":
		m.DiskFreeBytes = 1 // see diskBlock
	case "keeps":
		m.DataBytes = int64(number(args[1])) << 20
	case "differs":
		m.RegistryHash = "ffffffff"
	default:
		return errors.New("unknown state of a member")
	}
	return nil
}

func (w *deployment) setCluster(args []string) error {
	c := w.cluster
	switch args[0] {
	case "none":
		w.cluster = nil
	case "alone":
		c.Role, c.Members, c.Voters = "alone", c.Members[:1], 1
		w.lookupds = w.lookupds[:1]
	case "leaderless":
		c.Leader, c.Role = "", "follower"
		for _, m := range c.Members {
			m.Healthy = false
			m.Ready = false
			if m.Role == "leader" {
				m.Role = "candidate"
			}
		}
	case "serves-uncommitted":
		c.ServesUncommitted = true
	case "pauses": // in the registry
		for _, l := range w.lookupds {
			l.Paused = args[1:]
		}
	case "fallback-only":
		c.FallbackOnly = cluster.ListNSQDs(args[1:])
	case "orphans":
		c.Orphans = args[1:]
	case "voters":
		n := int(number(args[1]))
		c.Members, c.Voters, c.FailureTolerance = c.Members[:n], n, (n-1)/2
		w.lookupds = w.lookupds[:n]
	case "elects":
		c.Term += uint64(number(args[1]))
		c.UnplannedElections += int(number(args[1]))
	case "hands-on": // a leadership transfer, by hand or at a shutdown
		c.Term++
	case "left-behind": // members of the cluster that this one was recovered from
		c.LeftBehind = args[1:]
	case "lost-path":
		c.DataPathLost = true
	case "absent":
		c.Absent = append(c.Absent, cluster.Absence{NSQD: args[1], Since: w.now, Messages: int64(number(args[2]))})
	case "lost": // NSQD MESSAGES: the registry records a loss of one minute ago
		c.Lost = append(c.Lost, cluster.Loss{NSQD: args[1], Since: w.now.Add(-time.Minute), Messages: int64(number(args[2]))})
	case "taken": // PRIMARY REPLICA [COMPLETENESS TAKEN BACKLOG [handed-over]]
		f := cluster.Copy{NSQD: args[1], Keeper: args[2], Since: w.now, Taken: true, Completeness: "complete", Messages: 400, Imported: true, Replicated: true}
		if len(args) > 3 {
			f.Completeness, f.Imported, f.Messages, f.Backlog = args[3], true, int64(number(args[4])), int64(number(args[5]))
			f.HandedOver = len(args) > 6
		}
		c.Taken = append(c.Taken, f)
	case "failover": // changes the latest one, as JSON
		return json.Unmarshal([]byte(args[1]), &c.Taken[len(c.Taken)-1])
	case "clients": // as JSON
		return json.Unmarshal([]byte(args[1]), &c.ClientAccess)
	case "reports": // additional keys of /cluster, as JSON
		return json.Unmarshal([]byte(args[1]), c)
	case "earlier": // the failovers are older than a day
		c.Taken, c.Earlier = nil, c.Taken
	case "refused": // NSQD SOURCE: the registry excludes the nsqd from replication
		c.RefusedNSQDs = append(c.RefusedNSQDs, cluster.RefusedNSQD{NSQD: args[1], From: args[2]})
	case "clones":
		c.Clones = []cluster.Clones{{ID: "d1", NSQDs: args[1:]}}
	case "returned": // the primary has returned and replicates again
		c.Taken, c.Returned = nil, c.Taken
	case "kept": // PRIMARY REPLICA: the replica holds the primary's messages
		f := cluster.Copy{NSQD: args[1], Keeper: args[2]}
		if len(args) > 3 { // COMPLETENESS DELAY, or COMPLETENESS stopped
			f.Completeness, f.Stopped = args[3], args[4] == "stopped"
			f.TakeoverAfter = time.Duration(number(args[4])) * time.Second
		}
		c.Kept = append(c.Kept, f)
	case "topics": // in the registry
		for _, l := range w.lookupds {
			l.Topics = args[1:]
		}
	case "unregistered": // a channel of /unregistered, as JSON
		var u cluster.UnregisteredChannel
		err := json.Unmarshal([]byte(args[1]), &u)
		for _, l := range w.lookupds {
			l.Unregistered = append(l.Unregistered, u)
		}
		return err
	case "registry-only": // TOPIC CHANNEL..., as found on an older nsqlookupd
		for _, l := range w.lookupds {
			l.RegistryOnly = map[string][]string{args[1]: args[2:]}
		}
	case "namesakes":
		c.Namesakes = []clusterinfo.Namesakes{{Address: "a:4151", NSQDs: []string{"h1 (10.0.0.1:5000)", "h2 (10.0.0.2:5000)"}}}
	default:
		return errors.New("unknown state of the cluster")
	}
	return nil
}

var errCertificate = &tls.CertificateVerificationError{Err: x509.UnknownAuthorityError{}}

func (w *deployment) lookupd(address string, args []string) error {
	i := slices.IndexFunc(w.lookupds, func(l *clusterinfo.Lookupd) bool { return l.Address == address })
	if i < 0 {
		w.lookupds = append(w.lookupds, &clusterinfo.Lookupd{Address: address, State: clusterinfo.Up, AnsweredAt: w.now})
		i = len(w.lookupds) - 1
	}
	l := w.lookupds[i]
	switch args[0] {
	case "up":
	case "silent":
		l.State, l.Err = clusterinfo.Down, syscall.ECONNREFUSED
	case "removed":
		l.State, l.Err = clusterinfo.Down, clusterinfo.ErrRemoved
	case "certificate":
		l.State, l.Err = clusterinfo.Down, errCertificate
	case "unknown-name":
		l.State, l.Err = clusterinfo.Down, &net.DNSError{Err: "no such host", Name: strings.Split(address, ":")[0], IsNotFound: true}
	case "waits":
		l.State, l.Err = clusterinfo.Down, &clusterinfo.WaitingError{Why: "waiting to be taken in"}
	case "waits-and-serves": // REASON
		id, _, _ := strings.Cut(address, ":")
		l.State, l.Err, l.Cluster = clusterinfo.Up, nil, &clusterinfo.Cluster{NodeID: id, Role: "follower", Waits: strings.Join(args[1:], " ")}
	case "left-behind":
		l.Cluster = &clusterinfo.Cluster{ClusterID: "c0", NodeID: "n4", Role: "follower", Voters: 3, RecoveredBy: "n1:4162"}
	case "left-behind-and-rejecting":
		l.State, l.Err = clusterinfo.Suspect, &clusterinfo.NotReadyError{Cluster: &clusterinfo.Cluster{ClusterID: "c0", NodeID: "n4", Role: "follower", Voters: 3, RecoveredBy: "n1:4162"}}
	case "not-ready":
		own := *w.cluster
		own.NodeID, _, _ = strings.Cut(address, ":")
		l.State, l.Err = clusterinfo.Suspect, &clusterinfo.NotReadyError{Cluster: &own}
	case "left-behind-and-led":
		l.Cluster = &clusterinfo.Cluster{ClusterID: "c0", NodeID: "n4", Role: "follower", Leader: "n5", Voters: 3, RecoveredBy: "n1:4162"}
	case "recovered-too":
		l.Cluster = &clusterinfo.Cluster{ClusterID: "c3", NodeID: "n4", Role: "leader", Leader: "n4", Voters: 1, Ready: true, LeftBehind: []string{"n1"}}
	case "alone":
		l.Cluster = &clusterinfo.Cluster{ClusterID: address, NodeID: address, Role: "alone", Leader: address, Voters: 1, Ready: true, Term: 1}
	case "moving":
		l.Cluster = &clusterinfo.Cluster{ClusterID: "c1", NodeID: "n3", Role: "follower", Voters: 3, Moving: "no member answers"}
	case "stranger":
		l.Cluster = &clusterinfo.Cluster{ClusterID: "c2", NodeID: "m1", Role: "leader", Leader: "m1", Voters: 1, Ready: true, Term: 1}
	default:
		return errors.New("unknown state of an nsqlookupd")
	}
	return nil
}

func (w *deployment) nsqd(name string, args []string) error {
	n := w.nsqds[name]
	switch args[0] {
	case "new":
		w.nsqds[name] = newNSQD(name)
	case "gone":
		n.State, n.GoneSince, n.Lookupds, n.Err = clusterinfo.Down, w.now, nil, syscall.ECONNREFUSED
	case "unregisters":
		n.GoneSince, n.Lookupds = w.now, nil
	case "refuses":
		n.State, n.Err = clusterinfo.Down, syscall.ECONNREFUSED
	case "silent":
		n.State, n.Err = clusterinfo.Down, errors.New("no response within 2s")
	case "slow":
		n.State, n.Err = clusterinfo.Suspect, errors.New("no response within 2s")
	case "certificate":
		n.State, n.Err = clusterinfo.Down, errCertificate
	case "certificate-of-another":
		n.State, n.Err = clusterinfo.Down, &tls.CertificateVerificationError{Err: x509.HostnameError{Certificate: &x509.Certificate{DNSNames: []string{"b"}}, Host: "a"}}
	case "wrong-answer":
		n.State, n.Err = clusterinfo.Down, &clusterinfo.StatusError{Status: 404, Text: "NOT_FOUND"}
	case "never":
		n.State, n.Err, n.StatsAt, n.Stats = clusterinfo.Down, syscall.ECONNREFUSED, time.Time{}, nil
	case "loopback":
		n.State, n.Err = clusterinfo.Down, &clusterinfo.LoopbackError{Origins: []string{"192.0.2.1"}, Err: syscall.ECONNREFUSED}
	case "never-and-gone":
		n.State, n.Err, n.GoneSince, n.Lookupds = clusterinfo.Down, syscall.ECONNREFUSED, w.now, nil
	case "never-in-time":
		n.State, n.Err, n.StatsAt, n.Stats = clusterinfo.Down, errors.New("no response within 2s"), time.Time{}, nil
	case "first-poll-fails":
		n.State, n.Err, n.StatsAt, n.Stats = clusterinfo.Suspect, errors.New("no response within 2s"), time.Time{}, nil
	case "unknown-name":
		n.State, n.Err, n.StatsAt, n.Stats = clusterinfo.Down, &net.DNSError{Err: "no such host", Name: name, IsNotFound: true}, time.Time{}, nil
	case "up":
		n.State, n.Err, n.GoneSince, n.Lookupds = clusterinfo.Up, nil, time.Time{}, []string{"n1:4161", "n2:4161", "n3:4161"}
	case "drains":
		n.State = clusterinfo.Draining
	case "was": // NSQD: the same host and ports as that nsqd had
		n.Producer = w.nsqds[args[1]].Producer
		n.Stats = &clusterinfo.NodeStats{StartTime: w.now.Unix()}
	case "clone-of": // NSQD: has the same host name as that nsqd
		n.Hostname = w.nsqds[args[1]].Hostname
		n.Stats = &clusterinfo.NodeStats{StartTime: w.now.Unix()}
	case "unlisted":
		n.Lookupds = nil
	case "listed-by":
		n.Lookupds = args[1:]
	case "ill":
		n.Stats = &clusterinfo.NodeStats{Health: strings.Join(args[1:], " ")}
	case "disk":
		n.DiskFreeBytes = int64(number(args[1])) << 20
	case "disk-growth": // KiB per second
		n.DiskGrowth = int64(number(args[1])) << 10
	case "full":
		n.Full = true
	case "policies": // their revision, "unsupported" or "untrusted"
		if args[1] == "untrusted" {
			n.Enforcement = clusterinfo.Enforcement{NSQD: n.Address, State: clusterinfo.Untrusted, Reason: "it ignores policy changes, because nsqlookupd n1:4160 has no --auth-file; " + cluster.TrustAdvice}
			break
		}
		var err error
		if args[1] == "unsupported" {
			err = clusterinfo.ErrNoPolicies
		}
		n.Enforcement = clusterinfo.EnforcementOf(&w.policies.Document, n.Address, &policy.Document{Revision: uint64(number(args[1]))}, err)
	case "deaf":
		n.Deaf = true
	case "alone":
		n.Alone = true
	case "keeps": // PRIMARY MESSAGES REASON: is a replica that lost contact a minute ago
		messages := int(number(args[2]))
		n.Copies = &cluster.Copies{Kept: []cluster.Kept{{Owner: args[1], Messages: messages, Heard: w.now.Add(-time.Minute), Problem: strings.Join(args[3:], " ")}}}
	case "stores": // a copy whose primary was in contact ten seconds ago, as JSON
		n.Copies = &cluster.Copies{Kept: []cluster.Kept{{Heard: w.now.Add(-10 * time.Second)}}}
		return json.Unmarshal([]byte(strings.Join(args[1:], " ")), &n.Copies.Kept[0])
	case "reports": // additional keys of its /stats, as JSON
		w.reports[name] = strings.Join(args[1:], " ")
	case "copied":
		n.Copies = &cluster.Copies{Own: &cluster.OwnCopies{Complete: true}}
	case "started": // restarted
		n.State, n.GoneSince, n.Stats = clusterinfo.Up, time.Time{}, &clusterinfo.NodeStats{StartTime: w.now.Unix()}
	case "certificate-for":
		n.CertificateExpires = w.now.Add(time.Duration(number(args[1])) * 24 * time.Hour).Unix()
	case "version":
		n.Version = args[1]
	case "removed":
		delete(w.nsqds, name)
	default:
		return errors.New("unknown state of an nsqd")
	}
	return nil
}

// topic applies settings such as depth=400, on=a,b or paused.
func (w *deployment) topic(name string, settings []string) error {
	t := w.topics[name]
	if t == nil {
		t = &clusterinfo.TopicStats{Name: name}
		w.topics[name], w.on[name] = t, []string{"a"}
	}
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		switch key {
		case "depth":
			t.Depth = int64(number(value))
		case "paused":
			t.Paused = value != "no"
		case "paused-on":
			w.pausedOn[name] = value
		case "policy":
			if err := w.policyStatus(value, &t.Policy); err != nil {
				return err
			}
		case "reports": // additional keys, as JSON
			if err := json.Unmarshal([]byte(value), t); err != nil {
				return err
			}
		case "unlisted-on":
			w.unlisted[name] = value
		case "channels-on":
			w.serving[name] = value
		case "on":
			w.on[name] = strings.Split(value, ",")
		default:
			return errors.New("unknown setting")
		}
	}
	return nil
}

func (w *deployment) channel(topic, name string, settings []string) error {
	w.topic(topic, nil)
	t := w.topics[topic]
	i := slices.IndexFunc(t.Channels, func(c *clusterinfo.ChannelStats) bool { return c.Name == name })
	if i < 0 {
		t.Channels = append(t.Channels, &clusterinfo.ChannelStats{Name: name})
		i = len(t.Channels) - 1
	}
	c := t.Channels[i]
	finished := c.MessageCount - c.Depth - c.InFlightCount - c.DeferredCount
	for _, s := range settings {
		key, value, _ := strings.Cut(s, "=")
		n := int64(number(value))
		switch key {
		case "depth":
			c.Depth = n
		case "flying":
			c.InFlightCount = n
		case "deferred":
			c.DeferredCount = n
		case "consumers":
			c.ClientCount = n
		case "progress": // as JSON
			c.Progress = nil
			if err := json.Unmarshal([]byte(value), &c.Progress); err != nil {
				return err
			}
		case "policy":
			if err := w.policyStatus(value, &c.Policy); err != nil {
				return err
			}
		case "copied": // with the messages that the topic keeps for it
			c.Copied, c.TopicDepth, t.Depth = true, n, n
		case "unready":
			c.UnreadyCount = n
		case "finished":
			finished += n
		case "requeued":
			c.RequeueCount += n
		case "late":
			c.TimeoutCount += n
		case "paused":
			c.Paused = value != "no"
		case "paused-on":
			w.pausedOn[topic+"/"+name] = value
		case "none-on":
			w.drained[topic+"/"+name] = value
		case "consumers-on":
			w.serving[topic+"/"+name] = value
		default:
			return errors.New("unknown setting")
		}
	}
	c.MessageCount = finished + c.Depth + c.InFlightCount + c.DeferredCount
	return nil
}

// policyStatus decodes a policy.Status in whose JSON text NOW stands for the current time.
func (w *deployment) policyStatus(text string, s **policy.Status) error {
	*s = nil
	return json.Unmarshal([]byte(strings.ReplaceAll(text, "NOW", fmt.Sprint(w.now.Unix()))), s)
}

func number(text string) float64 {
	n, _ := strconv.ParseFloat(text, 64)
	return n
}

// evaluate runs the health checks on the current state.
func (w *deployment) evaluate() {
	var lookupds []*clusterinfo.Lookupd
	var nodes []*clusterinfo.Node
	for i, l := range w.lookupds {
		u := *l
		if u.Cluster == nil && u.State == clusterinfo.Up && w.cluster != nil && i < len(w.cluster.Members)+1 && strings.HasPrefix(u.Address, "n") {
			c := *w.cluster
			c.Members = slices.Clone(c.Members)
			if i < len(c.Members) && c.Voters > 0 {
				c.NodeID = c.Members[i].ID
			}
			for j, m := range c.Members {
				if m.ID == w.misses[c.NodeID] {
					c.Members[j] = &clusterinfo.Member{ID: m.ID, Role: "unreachable", Voter: true}
				}
			}
			if len(w.misses) > 0 && c.NodeID != c.Leader {
				c.Role = "follower"
			}
			u.Cluster, u.Policies = &c, w.policies
		}
		if u.State == clusterinfo.Up {
			u.AnsweredAt = w.now
		}
		lookupds = append(lookupds, &u)
	}
	for _, name := range slices.Sorted(maps.Keys(w.nsqds)) {
		n := w.nsqds[name]
		if !n.Stale() {
			last := cmp.Or(n.Stats, new(clusterinfo.NodeStats))
			n.StatsAt, n.Stats = w.now, &clusterinfo.NodeStats{Health: cmp.Or(last.Health, "OK"), StartTime: last.StartTime}
			if err := json.Unmarshal([]byte(cmp.Or(w.reports[name], "{}")), n.Stats); err != nil {
				panic(err)
			}
			n.Topics = nil
			for _, topic := range slices.Sorted(maps.Keys(w.topics)) {
				if slices.Contains(w.on[topic], name) {
					if w.unlisted[topic] != name {
						n.Topics = append(n.Topics, clusterinfo.ProducerTopic{Topic: topic})
					}
					n.Stats.Topics = append(n.Stats.Topics, w.topicOn(topic, name))
				}
			}
			n.InFlight, n.Finished = 0, 0
			for _, t := range n.Stats.Topics {
				for _, c := range t.Channels {
					n.InFlight += c.InFlightCount
					n.Finished += c.MessageCount - c.Depth - c.InFlightCount - c.DeferredCount
				}
			}
		}
		shown := *n
		if n.Stale() && n.StatsAt.IsZero() {
			shown.Stats = nil
		}
		nodes = append(nodes, &shown)
	}
	w.last = w.checker.Check(clusterinfo.NewView(w.now, lookupds, nodes))
}

// topicOn returns the stats of a topic on one nsqd.
func (w *deployment) topicOn(topic, nsqd string) *clusterinfo.TopicStats {
	t := *w.topics[topic]
	t.Paused = t.Paused || w.pausedOn[topic] == nsqd
	t.Channels = nil
	for _, c := range w.topics[topic].Channels {
		if w.serving[topic] != "" && w.serving[topic] != nsqd {
			continue
		}
		copied := *c
		if on := w.serving[topic+"/"+c.Name]; on != "" && on != nsqd {
			copied.ClientCount = 0
		}
		if w.drained[topic+"/"+c.Name] == nsqd {
			copied.Depth = 0
		}
		copied.Paused = c.Paused || w.pausedOn[topic+"/"+c.Name] == nsqd
		t.Channels = append(t.Channels, &copied)
	}
	return &t
}

// problems returns the last verdict in the format of testdata/situations.txt.
func (w *deployment) problems() string {
	if w.last == nil {
		w.evaluate()
	}
	var lines []string
	for _, p := range w.last.Problems {
		lines = append(lines, fmt.Sprintf("%s %s: %s\n  -> %s", p.Severity, p.Kind, strings.TrimSpace(p.What+" "+p.Why), p.Do))
	}
	if lines == nil {
		return "ok"
	}
	return strings.Join(lines, "\n")
}

// A problem's start time comes from the daemons' reports if they have one. Otherwise, a problem
// that exists in the first evaluation is marked as possibly older.
func TestProblemStartTimes(t *testing.T) {
	w := newDeployment()
	w.run([]string{"member", "n3", "down"})
	w.cluster.Members[2].LastContactMS = 60_000
	w.channel("t", "c", []string{"depth=5"})
	w.evaluate()
	begun := w.now
	w.now = w.now.Add(10 * time.Second)
	w.cluster.Members[2].LastContactMS = 70_300
	w.channel("t", "d", []string{"depth=5"})
	w.evaluate()
	want := map[string]Problem{
		"member-down||":   {Since: begun.Add(-time.Minute)},
		"no-consumer|t|c": {Since: begun, Older: true},
		"no-consumer|t|d": {Since: w.now},
	}
	for _, p := range w.last.Problems {
		if w := want[strings.Join([]string{string(p.Kind), p.Topic, p.Channel}, "|")]; !p.Since.Equal(w.Since) || p.Older != w.Older {
			t.Errorf("%s: since %v, older %v; want %v, %v", p.What, p.Since, p.Older, w.Since, w.Older)
		}
	}
	if len(w.last.Problems) != len(want) {
		t.Errorf("problems %+v, want %d", w.last.Problems, len(want))
	}
}

// A failover concerns one data directory, not every later nsqd at the same address.
func TestReplacementAfterAFailover(t *testing.T) {
	w := newDeployment()
	w.cluster.Taken = []cluster.Copy{{ID: "old", NSQD: "a:4151", Keeper: "b:4151", Since: w.now, Taken: true, Completeness: "complete"}}
	w.now = w.now.Add(time.Minute)
	w.evaluate()
	if got := w.last.Checks[1].Evidence; !strings.Contains(got, "list 2 nsqds") {
		t.Errorf("the running replacement is not counted: %s", got)
	}
	w.nsqd("a", []string{"gone"})
	w.cluster.Absent = []cluster.Absence{{ID: "new", NSQD: "a:4151", Since: w.now}}
	w.evaluate()
	if got := w.problems(); !strings.HasPrefix(got, "degraded nsqd-gone: nsqd a:4151 disconnected unexpectedly.") {
		t.Errorf("after the loss of the replacement: %s; want nsqd-gone", got)
	}
}
