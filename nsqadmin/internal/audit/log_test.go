package audit

import (
	"fmt"
	"testing"
	"time"

	"nsqraft/internal/api/cluster"
)

func TestLogIsBoundedAndOrdered(t *testing.T) {
	a := NewLog(time.UnixMilli(1000))
	before := a.LastPosition()
	events, more := a.After(before)
	if len(events) != 0 {
		t.Fatalf("%d events at the start, want 0", len(events))
	}
	for i := range MaxEvents + 10 {
		a.Add(&Event{Event: cluster.Event{Text: fmt.Sprint(i), Kind: []string{"nsqd", "action"}[i%2]}})
	}
	select {
	case <-more:
	default:
		t.Error("a waiting reader was not woken")
	}
	events, _ = a.After(before)
	if len(events) != MaxEvents || events[0].Text != "10" {
		t.Errorf("%d events from %q, want %d from 10", len(events), events[0].Text, MaxEvents)
	}
	events, _ = a.After(a.LastPosition() - 2)
	if len(events) != 2 || events[0].ID != events[1].ID-1 {
		t.Errorf("%d events after the third newest, want 2", len(events))
	}
	newest := a.Newest(3, func(e *Event) bool { return e.Kind == "action" })
	if len(newest) != 3 || newest[0].Text != fmt.Sprint(MaxEvents+9) || newest[1].Text != fmt.Sprint(MaxEvents+7) {
		t.Errorf("the newest events of one kind are %+v, want the last 3 actions", newest)
	}
	if later := NewLog(time.UnixMilli(10_000_000)); later.LastPosition() <= a.LastPosition() {
		t.Error("the IDs of a later process are not greater")
	}
}
