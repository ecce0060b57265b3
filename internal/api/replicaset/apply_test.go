package replicaset

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

var (
	now        = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)
	a, b, c, d = Member{"A", "a:4151"}, Member{"B", "b:4151"}, Member{"C", "c:4151"}, Member{"D", "d:4151"}
)

// summary renders the fields that the transitions change, apart from the epoch and the times.
func summary(c Config) string {
	if c.Epoch == 0 {
		return "removed"
	}
	words := []string{string(c.State)}
	add := func(name, value string) {
		if value != "" {
			words = append(words, name+"="+value)
		}
	}
	add("replica", c.Replica.ID)
	add("joining", c.Joining.ID)
	for _, f := range c.Former {
		add("former", f.ID)
	}
	for _, o := range c.Obsolete {
		add("obsolete", o.ID)
	}
	if c.Stopped {
		words = append(words, "stopped")
	}
	if f := c.Failover; f.By.ID != "" {
		add("failover", fmt.Sprintf("%s,%s,%d", f.By.ID, f.Completeness, f.Messages))
	}
	return strings.Join(words, " ")
}

func TestApply(t *testing.T) {
	none := Config{}
	inSync := Config{Primary: a, Instance: "p1", Epoch: 7, State: InSync, Replica: b}
	with := func(base Config, change func(*Config)) Config { change(&base); return base }
	degraded := with(inSync, func(x *Config) { x.State = Degraded })
	joining := with(degraded, func(x *Config) { x.Joining = c })
	former := with(inSync, func(x *Config) { x.Former = []Former{{c, now}} })
	stopped := with(inSync, func(x *Config) { x.Stopped = true })
	failedOver := with(inSync, func(x *Config) { x.State, x.Failover = FailedOver, Failover{By: b, Completeness: Complete} })
	toFormer := with(former, func(x *Config) { x.State, x.Failover = FailedOver, Failover{By: c, Completeness: Incomplete} })
	running, down := Facts{Instances: []string{"p1"}}, Facts{}
	complete := Failover{Completeness: Complete}

	for _, tt := range []struct {
		name  string
		from  Config
		p     Proposal
		facts Facts
		want  string
		err   error
	}{
		{"first start", none, Proposal{Kind: Start, Instance: "p1"}, running, "degraded", nil},
		{"start before registration", none, Proposal{Kind: Start, Instance: "p1"}, down, "", ErrUnregistered},
		{"restart", stopped, Proposal{Kind: Start, Instance: "p2"}, Facts{Instances: []string{"p2"}}, "degraded replica=B", nil},
		{"start of a clone", inSync, Proposal{Kind: Start, Instance: "p2"}, Facts{Instances: []string{"p1", "p2"}}, "", ErrCloned},
		{"start while a clone runs", inSync, Proposal{Kind: Start, Instance: "p1"}, Facts{Instances: []string{"p1", "p2"}}, "degraded replica=B", nil},
		{"start after a failover", failedOver, Proposal{Kind: Start, Instance: "p1"}, running, "resuming replica=B failover=B,complete,0", nil},
		{"start repairs a restored registry", inSync, Proposal{Kind: Start, Instance: "p1", StoredEpoch: 20, StoredHolders: []Member{b, c}}, running, "degraded replica=B former=C", nil},
		{"start ignores an older disk", inSync, Proposal{Kind: Start, Instance: "p1", StoredEpoch: 3, StoredHolders: []Member{c}}, running, "degraded replica=B", nil},

		{"join keeps the old replica", inSync, Proposal{Kind: Join, Instance: "p1", Member: c}, running, "degraded replica=B joining=C", nil},
		{"join keeps a partial copy", joining, Proposal{Kind: Join, Instance: "p1", Member: d}, running, "degraded replica=B joining=D former=C", nil},
		{"the replica rejoins", joining, Proposal{Kind: Join, Instance: "p1", Member: b}, running, "degraded replica=B former=C", nil},
		{"degrade", inSync, Proposal{Kind: Degrade, Instance: "p1"}, running, "degraded replica=B", nil},
		{"promote keeps a replica that is not superseded", joining, Proposal{Kind: Promote, Instance: "p1", Member: c}, running, "in_sync replica=C former=B", nil},
		{"promote supersedes", joining, Proposal{Kind: Promote, Instance: "p1", Member: c, Superseded: []Obsolete{{"B", 1}, {"C", 2}}}, running, "in_sync replica=C obsolete=B", nil},
		{"retire", inSync, Proposal{Kind: Retire, Instance: "p1", Superseded: []Obsolete{{"B", 1}}}, running, "single obsolete=B", nil},
		{"retire without copies", with(degraded, func(x *Config) { x.Replica = Member{} }), Proposal{Kind: Retire, Instance: "p1"}, running, "removed", nil},
		{"stop", inSync, Proposal{Kind: Stop, Instance: "p1"}, running, "in_sync replica=B stopped", nil},
		{"an earlier process is fenced", inSync, Proposal{Kind: Degrade, Instance: "p0"}, running, "", ErrFenced},
		{"a failover fences the primary", failedOver, Proposal{Kind: Promote, Instance: "p1", Member: c}, running, "", ErrFenced},

		{"report", inSync, Proposal{Kind: Report, Member: c}, running, "in_sync replica=B former=C", nil},
		{"report without a record", none, Proposal{Kind: Report, Member: c}, down, "", ErrNoRecord},
		{"failover", inSync, Proposal{Kind: FailOver, Member: b, Failover: complete}, down, "failed_over replica=B failover=B,complete,0", nil},
		{"failover of a running primary", inSync, Proposal{Kind: FailOver, Member: b, Failover: complete}, running, "", ErrRunning},
		{"failover of a stopped primary", stopped, Proposal{Kind: FailOver, Member: b, Failover: complete}, down, "", ErrStopped},
		{"failover of a replaced primary", stopped, Proposal{Kind: FailOver, Member: b, Failover: complete}, Facts{Replaced: true}, "failed_over replica=B stopped failover=B,complete,0", nil},
		{"forced failover", inSync, Proposal{Kind: FailOver, Member: b, Failover: complete, Forced: true}, running, "failed_over replica=B failover=B,complete,0", nil},
		{"failover while degraded", degraded, Proposal{Kind: FailOver, Member: b, Failover: complete}, down, "failed_over replica=B failover=B,incomplete,0", nil},
		{"failover to a former replica", former, Proposal{Kind: FailOver, Member: c, Failover: complete}, down, "failed_over replica=B former=C failover=C,unknown,0", nil},
		{"a second holder follows", failedOver, Proposal{Kind: FailOver, Member: c, Failover: complete}, down, "failed_over replica=B former=C failover=B,complete,0", nil},
		{"the replica follows", toFormer, Proposal{Kind: FailOver, Member: b, Failover: complete}, down, "failed_over replica=B former=C failover=B,incomplete,0", nil},
		{"progress", failedOver, Proposal{Kind: Progress, Member: b, Failover: Failover{Messages: 9}}, down, "failed_over replica=B failover=B,complete,9", nil},
		{"progress of another holder", failedOver, Proposal{Kind: Progress, Member: c, Failover: Failover{Messages: 9}}, down, "failed_over replica=B failover=B,complete,0", nil},
		{"the replica releases its copy", inSync, Proposal{Kind: Release, Member: b}, running, "degraded", nil},
		{"the last holder releases its copy", failedOver, Proposal{Kind: Release, Member: b}, down, "removed", nil},
		{"the replica lacks its copy", stopped, Proposal{Kind: Missing, Member: b}, down, "degraded former=B stopped", nil},
		{"the replica lacks the copy of a running primary", inSync, Proposal{Kind: Missing, Member: b}, running, "", ErrRunning},
		{"former replicas expire", with(inSync, func(x *Config) { x.Former = []Former{{c, now.Add(-Retention - 1)}} }), Proposal{Kind: Stop, Instance: "p1"}, running, "in_sync replica=B stopped", nil},

		{"unknown kind", inSync, Proposal{Kind: "other", Instance: "p1"}, running, "", ErrInvalid},
		{"its own replica", inSync, Proposal{Kind: Join, Instance: "p1", Member: a}, running, "", ErrInvalid},
		{"no instance", inSync, Proposal{Kind: Stop}, running, "", ErrInvalid},
		{"an ID that is a path", inSync, Proposal{Kind: Report, Member: Member{ID: "../B"}}, running, "", ErrInvalid},
		{"no completeness", inSync, Proposal{Kind: FailOver, Member: b}, down, "", ErrInvalid},
	} {
		t.Run(tt.name, func(t *testing.T) {
			tt.p.Primary, tt.p.Epoch, tt.facts.Now = a, tt.from.Epoch, now
			before := tt.from
			before.Former, before.Obsolete = slices.Clone(before.Former), slices.Clone(before.Obsolete)
			next, err := Apply(tt.from, tt.p, tt.facts)
			if diff := cmp.Diff(before, tt.from); diff != "" {
				t.Errorf("Apply modified its argument:\n%s", diff)
			}
			if err != tt.err || (err == nil && summary(next) != tt.want) {
				t.Fatalf("got %q, %v; want %q, %v", summary(next), err, tt.want, tt.err)
			}
			if want := max(tt.from.Epoch, tt.p.StoredEpoch) + 1; err == nil && tt.want != "removed" && (next.Epoch != want || next.Changed != now) {
				t.Errorf("epoch %d changed at %v, want %d at %v", next.Epoch, next.Changed, want, now)
			}
			tt.p.Epoch++
			if _, err := Apply(tt.from, tt.p, tt.facts); tt.err != ErrInvalid && err != ErrConflict {
				t.Errorf("with another epoch: %v, want ErrConflict", err)
			}
		})
	}
}

func TestFormerReplicasAreBounded(t *testing.T) {
	record := Config{Primary: a, Epoch: 1, State: InSync, Replica: b}
	for i := range 2 * MaxListed {
		var err error
		if record, err = Apply(record, Proposal{Kind: Report, Primary: a, Epoch: record.Epoch, Member: Member{ID: fmt.Sprint(i)}}, Facts{Now: now}); err != nil {
			t.Fatal(err)
		}
	}
	if len(record.Former) != MaxListed || record.Replica != b || !record.Holds(fmt.Sprint(2*MaxListed-1)) {
		t.Errorf("record is %s, want the replica and the newest %d holders", summary(record), MaxListed)
	}
}
