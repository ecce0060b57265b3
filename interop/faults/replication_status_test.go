package faults

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"nsqraft/interop/internal/harness"
)

// This file reads the state of replication from nsqds and nsqlookupds.

// A copiesStatus is the response of an nsqd to GET /copies.
type copiesStatus struct {
	Own  ownStatus
	Kept []keptStatus
}

type ownStatus struct {
	State, Problem string
	KeeperID       string `json:"keeper_id"`
	Complete       bool
	Epoch          uint64
	SameDomain     bool   `json:"same_failure_domain"`
	DiskFailure    string `json:"disk_failure"`
}

type keptStatus struct {
	ID, Problem         string
	Connected, Complete bool
	Importing           bool
	Messages, Bytes     int
}

func (b *broker) copies() (c copiesStatus, err error) {
	err = harness.Get(b.HTTP, "/copies", &c)
	return c, err
}

func (b *broker) own() ownStatus {
	b.T.Helper()
	c, err := b.copies()
	if err != nil {
		b.T.Fatal(err)
	}
	return c.Own
}

// copyOf returns the status of the primary's copy, or the zero value if there is none.
func (c copiesStatus) copyOf(primary *broker) keptStatus {
	if i := slices.IndexFunc(c.Kept, func(k keptStatus) bool { return k.ID == primary.id }); i >= 0 {
		return c.Kept[i]
	}
	return keptStatus{}
}

// awaitCopies waits until b's status satisfies ok.
func (s *site) awaitCopies(b *broker, what string, ok func(copiesStatus) bool) {
	s.t.Helper()
	s.await(what, func() error {
		c, err := b.copies()
		if err == nil && !ok(c) {
			err = fmt.Errorf("%s reports %+v", b.Name, c)
		}
		return err
	})
}

// awaitReplica waits until replica is the in-sync replica of primary.
func (s *site) awaitReplica(primary, replica *broker) {
	s.t.Helper()
	s.awaitCopies(primary, replica.Name+" is the in-sync replica", func(c copiesStatus) bool { return c.Own.Complete && c.Own.KeeperID == replica.id })
}

// awaitCatchingUp waits until primary sends its backlog to replica, and the registry has recorded
// that.
func (s *site) awaitCatchingUp(primary, replica *broker) {
	s.t.Helper()
	s.awaitCopies(primary, replica.Name+" catches up", func(c copiesStatus) bool { return c.Own.State == "catching_up" && c.Own.KeeperID == replica.id })
	s.awaitRecord(primary, replica.Name+" is recorded", func(r replicationRecord) bool { return r.Joining.ID == replica.id || r.Replica.ID == replica.id })
}

// awaitHeld waits until holder has n messages of primary, counted per channel.
func (s *site) awaitHeld(holder, primary *broker, n int) {
	s.t.Helper()
	s.awaitCopies(holder, fmt.Sprintf("the copy has %d messages", n), func(c copiesStatus) bool { return c.copyOf(primary).Messages == n })
}

// settle waits until any one nsqd can be lost: both sides of each link report that it is in sync,
// and no copy is waiting to be merged, delivered or deleted.
func (s *site) settle() {
	s.t.Helper()
	s.await("all nsqds are in sync", func() error {
		all := make(map[string]copiesStatus)
		for _, b := range s.running() {
			c, err := b.copies()
			if err != nil {
				return fmt.Errorf("%w; %v", err, b.Alive())
			}
			all[b.id] = c
		}
		for _, b := range s.running() {
			c := all[b.id]
			if k := all[c.Own.KeeperID].copyOf(b); c.Own.State != "" && !(c.Own.Complete && k.Connected && k.Complete) {
				return fmt.Errorf("%s reports %+v, and its replica %+v", b.Name, c.Own, k)
			}
			if i := slices.IndexFunc(c.Kept, func(k keptStatus) bool { return !k.Connected }); i >= 0 {
				r, err := s.record(c.Kept[i].ID)
				return fmt.Errorf("%s (%s) holds %+v, whose record is %+v, %v", b.Name, b.id, c.Kept[i], r, err)
			}
		}
		return nil
	})
}

// replicaOf returns the running replica of primary.
func (s *site) replicaOf(primary *broker) *broker {
	s.t.Helper()
	own, all := primary.own(), s.running()
	i := slices.IndexFunc(all, func(b *broker) bool { return b.id == own.KeeperID })
	if i < 0 {
		s.t.Fatalf("%s has no replica: %+v", primary.Name, own)
	}
	return all[i]
}

// A replicationRecord is the response of an nsqlookupd to GET /replication.
type replicationRecord struct {
	State            string
	Epoch            uint64
	Running, Stopped bool
	Backlog          int
	Replica, Joining struct{ ID string }
	Former, Obsolete []struct{ ID string }
	Failover         struct {
		By                   struct{ ID string }
		Completeness         string
		Messages             int
		Imported, Replicated bool
	}
}

func (s *site) record(id string) (r replicationRecord, err error) {
	err = harness.Get(s.registry.Running()[0].HTTP, "/replication?id="+id, &r)
	return r, err
}

// awaitRecord waits until the primary's record satisfies ok, and returns it.
func (s *site) awaitRecord(primary *broker, what string, ok func(replicationRecord) bool) (r replicationRecord) {
	s.t.Helper()
	s.await(what, func() (err error) {
		if r, err = s.record(primary.id); err == nil && !ok(r) {
			err = fmt.Errorf("the record of %s is %+v", primary.Name, r)
		}
		return err
	})
	return r
}

// awaitFailover waits until a holder has moved the primary's messages into its own queues.
func (s *site) awaitFailover(primary *broker) replicationRecord {
	s.t.Helper()
	return s.awaitRecord(primary, "the failover ends", func(r replicationRecord) bool { return r.State == "failed_over" && r.Failover.Imported })
}

func (s *site) awaitRegistered(b *broker) {
	s.t.Helper()
	s.await(b.Name+" is registered", func() error {
		var listed struct{ Nodes []struct{ ID string } }
		err := harness.Get(s.registry.Running()[0].HTTP, "/replication/nodes", &listed)
		if err == nil && !slices.Contains(listed.Nodes, struct{ ID string }{b.id}) {
			err = fmt.Errorf("the registry lists %v", listed.Nodes)
		}
		return err
	})
}

// A clusterStatus is the part of an nsqlookupd's response to GET /cluster that concerns nsqds.
type clusterStatus struct {
	Absent, Taken, Kept []struct {
		ID, NSQD, Completeness string
		Backlog, Messages      int
		Replicated             bool
	}
	Clones []struct{ NSQDs []string }
}

func (s *site) awaitCluster(what string, ok func(clusterStatus) bool) {
	s.t.Helper()
	s.await(what, func() error {
		var c clusterStatus
		err := harness.Get(s.registry.Running()[0].HTTP, "/cluster", &c)
		if err == nil && !ok(c) {
			err = fmt.Errorf("GET /cluster returns %+v", c)
		}
		return err
	})
}

// backlog returns the number of unfinished messages on all running nsqds, counted per channel.
func (s *site) backlog() (total int) {
	s.t.Helper()
	for _, b := range s.running() {
		for _, channel := range channels {
			n, err := harness.Backlog(b.NSQD, "t", channel)
			s.must(err)
			total += n
		}
	}
	return total
}

func (s *site) awaitBacklog(want int) {
	s.t.Helper()
	s.await(fmt.Sprintf("%d messages are unfinished", want), func() error {
		if got := s.backlog(); got != want {
			return fmt.Errorf("the backlog is %d", got)
		}
		return nil
	})
}

// A verdict is the result of nsqctl status.
type verdict struct {
	code     int // the exit code
	Checks   []struct{ Name, State string }
	Problems []struct{ Check, Severity, Text string }
}

// awaitVerdict waits until the result of nsqctl status satisfies ok.
func (s *site) awaitVerdict(what string, ok func(verdict) bool) {
	s.t.Helper()
	s.await(what, func() error {
		var v verdict
		code, stdout, stderr := harness.NSQCtl(s.t, harness.HTTPAddrs(s.registry.Running()), "status", "-o", "json")
		if err := json.Unmarshal([]byte(stdout), &v); err != nil {
			return fmt.Errorf("nsqctl status exits with %d: %s%s", code, stdout, stderr)
		}
		v.code = code
		if ok(v) {
			return nil
		}
		time.Sleep(300 * time.Millisecond) // the command is expensive
		return fmt.Errorf("nsqctl status reports %+v", v)
	})
}

// reports tells whether a problem of data safety contains all of texts. Notes do not count.
func (v verdict) reports(texts ...string) bool {
	for _, p := range v.Problems {
		lacks := func(text string) bool { return !strings.Contains(p.Text, text) }
		if p.Check == "durability" && p.Severity != "note" && !slices.ContainsFunc(texts, lacks) {
			return true
		}
	}
	return false
}

// awaitAtRisk waits until nsqctl status exits with 1 and reports a problem of data safety that
// contains all of texts.
func (s *site) awaitAtRisk(texts ...string) {
	s.t.Helper()
	s.awaitVerdict(fmt.Sprintf("nsqctl status reports a problem of data safety with %q", texts), func(v verdict) bool {
		return v.code == 1 && v.reports(texts...)
	})
}

// awaitSafe waits until nsqctl status reports that data safety is healthy, and exits with 0. The only
// accepted problem is a lack of resources, because a small file system always counts as nearly full.
func (s *site) awaitSafe() {
	s.t.Helper()
	s.awaitVerdict("nsqctl status reports no problem", func(v verdict) bool {
		code := 0
		for _, c := range v.Checks {
			switch problem := c.State == "degraded" || c.State == "down"; {
			case problem && c.Name == "resources":
				code = 1
			case problem, c.Name == "durability" && c.State != "healthy":
				return false
			}
		}
		return len(v.Checks) > 0 && v.code == code
	})
}
