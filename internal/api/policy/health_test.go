package policy

import (
	"errors"
	"testing"
	"time"
)

func TestHealthLimitsAreInheritedSeparately(t *testing.T) {
	const hour = Duration(time.Hour)
	set, err := NewSet([]Policy{
		{Selector: Selector{Topic: "*"}, DelayLimit: 2 * hour, LossLimit: 20},
		{Selector: Selector{Topic: "orders"}, MaxAttempts: 3, DeadLetterTopic: "dead"},
		{Selector: Selector{"orders", "nightly"}, DelayLimit: 26 * hour},
		{Selector: Selector{Topic: "audit"}, Exempt: true, LossLimit: 1},
		{Selector: Selector{"dead", "watched"}, DelayLimit: hour},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		queue    Selector
		delay    Duration
		loss     int
		enforced string // the topic of the policy that Resolve returns
		applying int
	}{
		{Selector{"other", "c"}, 2 * hour, 20, "", 1},
		{Selector{"orders", "c"}, 2 * hour, 20, "orders", 2},
		{Selector{"orders", "nightly"}, 26 * hour, 20, "orders", 3},
		{Selector{"orders", "c#ephemeral"}, 0, 0, "", 0},
		{Selector{"audit", "c"}, 0, 1, "audit", 1},
		{Selector{"dead", "c"}, 0, 0, "", 0},
		{Selector{"dead", "watched"}, hour, 0, "", 1},
	} {
		delay, loss := set.HealthLimits(tt.queue.Topic, tt.queue.Channel)
		var enforced string
		if p := set.Resolve(tt.queue.Topic, tt.queue.Channel); p != nil {
			enforced = p.String()
		}
		if applying := len(set.Applying(tt.queue.Topic, tt.queue.Channel)); delay != tt.delay || loss != tt.loss || enforced != tt.enforced || applying != tt.applying {
			t.Errorf("got limits %v and %d, policy %q and %d applying policies, want %+v", delay, loss, enforced, applying, tt)
		}
	}
}

func TestHealthLimitsHideNoDeadLetterCycle(t *testing.T) {
	_, err := NewSet([]Policy{
		{Selector: Selector{Topic: "*"}, MaxAttempts: 3, DeadLetterTopic: "dead"},
		{Selector: Selector{Topic: "dead"}, DelayLimit: Duration(time.Hour)},
	})
	if _, ok := errors.AsType[*CycleError](err); !ok {
		t.Errorf("got %v, want a cycle", err)
	}
}
