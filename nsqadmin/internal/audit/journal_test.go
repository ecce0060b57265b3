package audit

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/health"
	"nsqraft/internal/api/cluster"
)

// texts returns the text of each event.
func texts(events []*Event) (all []string) {
	for _, e := range events {
		all = append(all, e.Text)
	}
	return all
}

// A journal is a fake of the nsqlookupds' journal. It records each ID once.
type journal []clusterinfo.JournalEntry

// write records the pending events of a.
func (j *journal) write(a *Log) {
	for e, _ := a.nextUnwritten(); e != nil; e, _ = a.nextUnwritten() {
		if !slices.ContainsFunc(*j, func(other clusterinfo.JournalEntry) bool { return other.ID == e.key }) {
			*j = append(*j, clusterinfo.JournalEntry{ID: e.key, Text: e.entry()})
		}
		a.markWritten(e)
	}
}

func TestLogMergesTheJournal(t *testing.T) {
	began := time.Date(2026, 3, 14, 15, 0, 0, 0, time.UTC)
	var j journal
	before := NewLog(began.Add(-time.Hour))
	for i := range 3 {
		before.Add(&Event{Event: cluster.Event{At: began.Add(time.Duration(i-3) * time.Minute), Kind: "action", Text: fmt.Sprint("before ", i)}})
	}
	j.write(before)

	a, other := NewLog(began), NewLog(began)
	start := a.LastPosition()
	a.merge(append(j, clusterinfo.JournalEntry{ID: "x", Text: []byte(`{"of":"somebody else"}`)}, clusterinfo.JournalEntry{ID: "y", Text: []byte(`[]`)}))
	if got, want := texts(a.Newest(10, nil)), []string{"before 2", "before 1", "before 0"}; !slices.Equal(got, want) {
		t.Errorf("after a restart %q, want %q", got, want)
	}
	if news, _ := a.After(start); len(news) != 0 {
		t.Errorf("new events are %q, want none from before the start", texts(news))
	}
	if missed, _ := a.After(a.PositionOf(a.Newest(10, nil)[2].ID)); len(missed) != 2 {
		t.Errorf("a client that has the first event gets %q, want the later ones", texts(missed))
	}

	// Two events have the same time, and both nsqadmins observe one of them.
	other.Add(&Event{Event: cluster.Event{At: began.Add(time.Second), Kind: "leader", Text: "other saw it"}, key: "leader n1 7"})
	other.Add(&Event{Event: cluster.Event{At: began.Add(time.Second), Kind: "action", Text: "done at other"}})
	a.Add(&Event{Event: cluster.Event{At: began.Add(2 * time.Second), Kind: "leader", Text: "a saw it"}, key: "leader n1 7"})
	a.Add(&Event{Event: cluster.Event{At: began.Add(3 * time.Second), Kind: "action", Text: "done at a"}})
	recorded, more := a.After(start)
	if got, want := texts(recorded), []string{"a saw it", "done at a"}; !slices.Equal(got, want) {
		t.Errorf("before the write the events are %q, want %q", got, want)
	}
	j.write(other)
	j.write(a)
	a.merge(j)
	other.merge(j)
	select {
	case <-more:
	default:
		t.Error("a waiting reader was not woken")
	}
	want := []string{"done at a", "done at other", "other saw it", "before 2", "before 1", "before 0"}
	got, err := json.Marshal(a.Newest(10, nil))
	gotOther, err2 := json.Marshal(other.Newest(10, nil))
	if !slices.Equal(texts(a.Newest(10, nil)), want) || !bytes.Equal(got, gotOther) || err != nil || err2 != nil {
		t.Errorf("one log has\n%s\nthe other\n%s\nwant %q", got, gotOther, want)
	}
	// An event that was already announced is not new, even if the other nsqadmin's version replaces it.
	if news, _ := a.After(recorded[1].seq); !slices.Equal(texts(news), []string{"done at other"}) {
		t.Errorf("new events are %q, want only the other nsqadmin's", texts(news))
	}
	a.merge(j)
	if news, _ := a.After(a.LastPosition()); len(news) != 0 || len(a.Newest(10, nil)) != 6 {
		t.Errorf("merging the same entries again gives %q with the new events %q, want no change", texts(a.Newest(10, nil)), texts(news))
	}
}

func TestLogKeepsTheNewestJournalEntries(t *testing.T) {
	began := time.UnixMilli(1e12)
	a, j := NewLog(began), journal{}
	for i := range MaxEvents + 10 {
		j = append(j, clusterinfo.JournalEntry{ID: fmt.Sprint(i), Text: fmt.Appendf(nil, `{"id":%d,"kind":"action","text":"%d"}`, i+1, i)})
	}
	for range 2 {
		a.merge(j)
		if all := a.Newest(MaxEvents+1, nil); len(all) != MaxEvents || all[0].Text != fmt.Sprint(MaxEvents+9) || len(a.byKey) != MaxEvents {
			t.Fatalf("%d events are kept, the newest is %s, and %d are indexed; want only the newest MaxEvents", len(all), all[0].Text, len(a.byKey))
		}
	}
}

func TestEventsFitIntoTheJournal(t *testing.T) {
	e := &Event{Event: cluster.Event{ID: 1, Kind: "action", Text: "somebody paused topic t, which failed on 2 of 200 daemons"}}
	for i := range 200 {
		r := cluster.EventResult{Address: fmt.Sprintf("10.0.0.%d:4151", i), Kind: "nsqd", Outcome: "done"}
		if i >= 198 {
			r.Outcome, r.Error = "failed", "connection refused"
		}
		e.Results = append(e.Results, r)
	}
	var got Event
	if body := e.entry(); len(body) > maxEntry || json.Unmarshal(body, &got) != nil {
		t.Fatalf("%d bytes, more than %d: %s", len(body), maxEntry, body)
	}
	if len(got.Results) < 10 || got.Results[0].Address != "10.0.0.198:4151" || got.Results[1].Outcome != "failed" || got.Text != e.Text || len(e.Results) != 200 {
		t.Errorf("the written event is %+v, want a shortened copy with the failures first", got)
	}
}

// Two nsqadmins observe the same change at different times, and it is recorded once. This also holds
// after one of them has restarted.
func TestSharedObservationIsRecordedOnce(t *testing.T) {
	const up, down = clusterinfo.Up, clusterinfo.Down
	var j journal
	a, b := NewLog(time.UnixMilli(0)), NewLog(time.UnixMilli(0))
	seeing, alsoSeeing := NewObserver(a), NewObserver(b)
	see := func(second int, state clusterinfo.State, observers ...*Observer) {
		for i, w := range observers {
			at := time.Unix(int64(second), int64(i)*int64(time.Millisecond))
			w.Observe(&clusterinfo.View{Nodes: []*clusterinfo.Node{{Address: "x:1", State: state, Err: errors.New("refused")}}}, at)
			if second%2 == 0 { // otherwise both observe it before either reads the journal
				j.write(w.activity)
				a.merge(j)
				b.merge(j)
			}
		}
		j.write(a)
		j.write(b)
		a.merge(j)
		b.merge(j)
	}
	see(50, up, seeing, alsoSeeing)
	see(52, down, seeing, alsoSeeing)
	see(53, up, seeing, alsoSeeing)
	see(55, down, seeing, alsoSeeing)
	see(59, up, seeing, alsoSeeing)
	see(60, down, alsoSeeing) // the other is a minute behind

	again := NewLog(time.Unix(70, 0))
	again.merge(j)
	seeing, a = NewObserver(again), again
	see(70, down, seeing)
	see(200, up, seeing, alsoSeeing)
	const away, back = "nsqd x:1 is unreachable: refused", "nsqd x:1 is reachable again"
	want := []string{back, away, back, away, back, away}
	for _, a := range []*Log{a, b} {
		if got := texts(a.Newest(100, nil)); !slices.Equal(got, want) {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestActionsAreLogged(t *testing.T) {
	var out bytes.Buffer
	e := &Event{Event: cluster.Event{Action: "delete_topic", Topic: "t", User: "ann", Remote: "10.0.0.1:5000", Results: []cluster.EventResult{
		{Address: "n1:4161", Outcome: "done"}, {Address: "q1:4151", Outcome: "failed", Error: "connection refused"}}}}
	e.LogAction(hclog.New(&hclog.LoggerOptions{Output: &out}))
	for _, want := range []string{"[INFO]", "action=delete_topic", "topic=t", "user=ann", "remote=10.0.0.1:5000", `"n1:4161 done", "q1:4151 failed: connection refused"`} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %s in %s", want, out.String())
		}
	}
}

// A problem of an nsqd is recorded once, even if another nsqadmin starts later or the journal is read
// again.
func TestProblemIsRecordedOnce(t *testing.T) {
	now := time.Unix(1000, 0)
	since := now.Add(-time.Minute)
	found := []health.Problem{
		{Severity: health.Degraded, Kind: health.KindMessagesLost, NSQD: "x:1", Since: since, Size: 7},
		{Severity: health.Degraded, Kind: health.KindMessagesLost, NSQD: "uncounted:1", Since: since, Unconfirmed: true},
		{Severity: health.Down, Kind: health.KindNSQDGone, NSQD: "y:1", Since: since, Size: 9},
	}
	viewOf := func(c *clusterinfo.Cluster) *clusterinfo.View {
		stock := &clusterinfo.Node{Address: "y:1", Producer: clusterinfo.Producer{Version: "1.3.0"}}
		return clusterinfo.NewView(now, []*clusterinfo.Lookupd{{Address: "l:1", State: clusterinfo.Up, Cluster: c}}, []*clusterinfo.Node{stock})
	}
	a, b, j := NewLog(time.UnixMilli(0)), NewLog(time.UnixMilli(0)), journal{}
	for _, a := range []*Log{a, b} {
		w := NewObserver(a)
		for range 2 {
			w.RecordProblems(found, viewOf(&clusterinfo.Cluster{}), now)
		}
		j.write(a)
	}
	var lost cluster.Loss
	var absent cluster.Absence
	if err := errors.Join(json.Unmarshal(j[0].Text, &lost), json.Unmarshal(j[1].Text, &absent)); err != nil || lost != (cluster.Loss{NSQD: "x:1", Since: since.UTC(), Messages: 7}) ||
		absent != (cluster.Absence{NSQD: "y:1", Since: since.UTC(), Messages: 9}) {
		t.Errorf("%v; the journal has %s and %s, want a loss of 7 and an absence with 9 messages", err, j[0].Text, j[1].Text)
	}
	j = append(j, clusterinfo.JournalEntry{ID: j[0].ID + cluster.Renewed + "5/5", Text: j[0].Text})
	later := NewLog(time.Unix(2000, 0))
	later.merge(j)
	NewObserver(later).RecordProblems(found, viewOf(&clusterinfo.Cluster{Lost: []cluster.Loss{lost}, Absent: []cluster.Absence{absent}}), now)
	if got := texts(later.Newest(10, nil)); !slices.Equal(got, []string{"nsqd y:1 is unreachable and holds 9 messages", "nsqd x:1 restarted and lost 7 messages"}) {
		t.Errorf("an nsqadmin that started later records %q, want no duplicate", got)
	}
}

// The message count of an absent nsqraft nsqd is recorded only after the nsqlookupds have recorded its
// absence without a count.
func TestAbsenceWaitsForTheNSQLookupds(t *testing.T) {
	now := time.Unix(1000, 0)
	p := health.Problem{Severity: health.Down, Kind: health.KindNSQDGone, NSQD: "x:1", Size: 9}
	n := &clusterinfo.Node{Address: "x:1", Producer: clusterinfo.Producer{Version: "1.3.0+raft.1"}}
	for _, tt := range []struct {
		absent   []cluster.Absence
		recorded bool
	}{
		{nil, false},
		{[]cluster.Absence{{NSQD: "x:1", Since: now.Add(-time.Second)}}, false},
		{[]cluster.Absence{{NSQD: "x:1", Since: now.Add(-time.Minute)}}, true},
		{[]cluster.Absence{{NSQD: "x:1", Since: now.Add(-time.Minute), Messages: 9}}, false},
	} {
		if e := absenceEvent(&p, n, &clusterinfo.Cluster{Absent: tt.absent}, now); (e != nil) != tt.recorded {
			t.Errorf("with %v absent the event is %v, want recorded = %t", tt.absent, e, tt.recorded)
		}
	}
}
