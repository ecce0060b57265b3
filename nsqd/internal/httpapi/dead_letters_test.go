package httpapi

import (
	"strings"
	"testing"

	"nsqraft/internal/api/policy"
	"nsqraft/nsqd/internal/testkit"
)

// Each step depends on the state that the earlier ones leave. Published messages have an unknown origin.
func TestDeadLetterRoutesCheckTheirParameters(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		l.Publish("dead", "one", "two", "three")
		l.Publish("dead#ephemeral", "one")
		for _, step := range [][2]string{
			{"GET /dead-letters", "MISSING_ARG_TOPIC"},
			{"GET /dead-letters?topic=other", "TOPIC_NOT_FOUND"},
			{"GET /dead-letters?topic=dead&channel=other", "CHANNEL_NOT_FOUND"},
			{"GET /dead-letters?topic=dead%23ephemeral", "INVALID_ARG_TOPIC"},
			{"GET /dead-letters?topic=dead&cursor=x", "INVALID_CURSOR"},
			{"GET /dead-letters?topic=dead&body=raw", "INVALID_ARG_BODY"},
			{"GET /dead-letters?topic=dead&reason=attempts", `"depth":3,"messages":[]`},
			{"GET /dead-letters?topic=dead&contains=tw", `"body":"dHdv"`},
			{"GET /dead-letters/counts?topic=dead&cursor=m0", "INVALID_CURSOR"},
			{"GET /dead-letters/counts?topic=dead&reason=other", "INVALID_FILTER"},
			{"GET /dead-letters/counts?topic=dead&since=yesterday", "INVALID_FILTER"},
			{"GET /dead-letters/counts?topic=dead&source_channel=c", "INVALID_FILTER"},
			{"GET /dead-letters/counts?topic=dead&since=2000-01-01T00:00:00Z", `{"reason":"unknown","count":3,`},
			{"POST /dead-letters/delete?topic=dead", "INVALID_FILTER"},
			{"POST /dead-letters/delete?topic=dead&contains=", "INVALID_FILTER"},
			{"POST /dead-letters/delete?topic=dead&id=", "INVALID_FILTER"},
			{"POST /dead-letters/delete?topic=dead&all=true&limit=0", "INVALID_LIMIT"},
			{"POST /dead-letters/redrive?topic=dead&any_source=true", "INVALID_FILTER"},
			{"POST /dead-letters/redrive?topic=dead&to=orders", "INVALID_ARG_CHANNEL"},
			{"POST /dead-letters/redrive?topic=dead&to_channel=c", "INVALID_ARG_TOPIC"},
			{"POST /dead-letters/redrive?topic=dead", `{"done":0,"groups":[],"unknown_origin":3}`},
			{"POST /dead-letters/redrive?topic=dead&to=orders&to_channel=c&contains=one", `{"done":1,`},
			{"POST /dead-letters/delete?topic=dead&contains=two", `{"done":1,`},
			{"POST /dead-letters/delete?topic=dead&all=true", `{"done":1,`},
			{"GET /dead-letters/counts?topic=dead", `{"groups":[]}`},
		} {
			if got := l.HTTPClient().Call(step[0], nil); !strings.Contains(got, step[1]) {
				t.Errorf("%s: got %s, want %s", step[0], got, step[1])
			}
		}
	})
}

func TestDeadLetterDeletionRefusesTheSourceOfAPolicy(t *testing.T) {
	testkit.InLab(t, nil, func(l *testkit.Lab) {
		testkit.ReceivePolicies(l.T, l.Server,
			policy.Policy{Selector: policy.Selector{Topic: "*", Channel: "work"}, MaxAttempts: 1, DeadLetterTopic: "retry"},
			policy.Policy{Selector: policy.Selector{Topic: "retry"}, MaxAttempts: 1, DeadLetterTopic: "dead"},
			policy.Policy{Selector: policy.Selector{Topic: "mails"}, MaxAttempts: 1, DeadLetterTopic: "dead"},
			policy.Policy{Selector: policy.Selector{Topic: "dead"}, Exempt: true})
		l.HTTPClient().Call("POST /topic/create?topic=jobs", nil)
		l.HTTPClient().Call("POST /channel/create?topic=jobs&channel=work", nil)
		l.HTTPClient().Call("POST /channel/create?topic=jobs&channel=other", nil)
		for _, topic := range []string{"jobs", "mails", "retry", "own"} {
			l.Publish(topic, "one")
		}
		for _, step := range [][2]string{
			{"POST /dead-letters/delete?topic=jobs&channel=work&all=true", "DEAD_LETTER_SOURCE"},
			{"POST /dead-letters/delete?topic=jobs&channel=other&contains=one", "DEAD_LETTER_SOURCE"},
			{"POST /dead-letters/delete?topic=mails&all=true", "DEAD_LETTER_SOURCE"},
			{"POST /dead-letters/delete?topic=retry&all=true", `{"done":1,`},
			{"POST /dead-letters/delete?topic=own&all=true", `{"done":1,`},
			{"POST /dead-letters/redrive?topic=jobs&channel=work&to=own&to_channel=c", `{"done":1,`},
		} {
			got := l.HTTPClient().Call(step[0], nil)
			if !strings.Contains(got, step[1]) {
				t.Errorf("%s: got %s, want %s", step[0], got, step[1])
			}
		}
	})
}
