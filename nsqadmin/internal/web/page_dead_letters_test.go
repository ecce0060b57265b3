package web

import (
	"strings"
	"testing"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/wire"
	"nsqraft/nsqadmin/internal/backend"
)

func TestDeadLettersAreListedAndChangedAfterAConfirmation(t *testing.T) {
	f := healthyFake()
	s := newSite(t, f, "")
	message := &backend.QueuedMessage{State: wire.StateWaiting, PeekedMessage: backend.PeekedMessage{ID: "0123456789abcdef", Node: "10.0.0.1:4151", Body: []byte("<b>"), Size: 3}}
	f.deadLetters = backend.DeadLetterList{
		Groups:   clusterinfo.DeadLetterGroups{{Reason: wire.ReasonUnknown, Count: 1}, {Topic: "jobs", Channel: "<i>", Reason: wire.ReasonAttempts, Count: 2, Newest: 41}},
		Messages: []backend.DeadLetter{{QueuedMessage: message, Origin: &wire.Origin{Topic: "jobs", Channel: "<i>", Reason: wire.ReasonAttempts, Attempts: 5}}},
		Warnings: []string{"nsqd 10.0.0.2:4151: unreachable"},
	}
	const path = "/dead-letters?topic=orders"
	got := s.get(path)
	got.want(t, 200, "failed after 5 attempts", "10.0.0.2:4151: unreachable")
	if !strings.Contains(got.body, "jobs/&lt;i&gt;") || !strings.Contains(got.body, ">&lt;b&gt;</pre>") {
		t.Errorf("the source or the body is not escaped:\n%s", got.body)
	}
	s.get(path+"&since=soon").want(t, 422, "since must be a duration")
	s.post(path, "action", "redrive").want(t, 422, "No message is selected.")
	s.post(path, "action", "redrive-all").want(t, 200, "Return 2 dead letters of orders?", "The origin of 1 message is unknown.")
	s.post(path, "action", "delete-all").want(t, 200, "Delete 3 messages of orders?", "It may be a live message.")
	one := s.post(path, "delete", "10.0.0.1:4151 0123456789abcdef", "message", "10.0.0.1:4151 ffffffffffffffff").body
	if !strings.Contains(one, `name="action" value="delete"`) || !strings.Contains(one, "0123456789abcdef") || strings.Contains(one, "ffffffffffffffff") {
		t.Errorf("the button of one message does not confirm the deletion of only that message:\n%s", one)
	}
	s.post(path, "action", "delete-all", "confirmed", "1").want(t, 400)
	if f.executed != nil {
		t.Fatalf("executed %+v without a confirmation", f.executed)
	}
	s.post(path, "action", "delete-all", "confirmed", "1", "counted", "reason=expired&until=1970-01-01T00:00:00.000000042Z").want(t, 303)
	if a := f.executed[0]; a.Name != "delete_dead_letters" || a.DeadLetters.Filter.Reason != wire.ReasonExpired || a.DeadLetters.Filter.Until.UnixNano() != 42 {
		t.Errorf("executed %s with %+v, want the deletion of the counted messages", a.Name, a.DeadLetters)
	}
}

func TestDeadLetterPageRefusesTheSourceOfAPolicy(t *testing.T) {
	f := healthyFake()
	f.storePolicies(billingPolicy)
	f.deadLetters.Groups = clusterinfo.DeadLetterGroups{{Reason: wire.ReasonUnknown, Count: 500}}
	s := newSite(t, f, "")
	const path, refusal = "/dead-letters?topic=orders", "The topic orders holds live messages"
	got := s.get(path)
	got.want(t, 422, refusal)
	if !strings.Contains(got.body, `href="/dead-letters?topic=orders.dead&amp;source=orders"`) {
		t.Errorf("the page does not link to the dead letters:\n%s", got.body)
	}
	s.post(path, "action", "delete-all").want(t, 422, refusal)
	s.post(path, "action", "delete-all", "confirmed", "1", "counted", "until=2100-01-01T00:00:00Z").want(t, 422, refusal)
	s.post(path, "delete", "10.0.0.1:4151 0123456789abcdef", "confirmed", "1").want(t, 422, refusal)
	if f.executed != nil {
		t.Errorf("executed %+v", f.executed)
	}
}
