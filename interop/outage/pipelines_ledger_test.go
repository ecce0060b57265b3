package outage

import (
	"errors"
	"testing"
	"time"
)

func TestResponseLedgerAcceptsOnlyDeliveriesThatMatchTheResponse(t *testing.T) {
	for _, tt := range []struct {
		name        string
		topic       string
		outcome     outcome
		deliveredBy string
		valid       bool
	}{
		{"acknowledged and delivered", openTopic, acknowledged, openTopic, true},
		{"acknowledged and lost", openTopic, acknowledged, "", false},
		{"acknowledged at a full queue and lost", fullTopic, acknowledged, "", false},
		{"delivered by another topic", openTopic, unknown, fullTopic, false},
		{"rejected", fullTopic, rejected, "", true},
		{"rejected and delivered", fullTopic, rejected, fullTopic, false},
		{"rejected by a topic with room", openTopic, rejected, "", false},
		{"skipped", openTopic, skipped, "", true},
		{"skipped and delivered", openTopic, skipped, openTopic, false},
		{"interrupted and lost", openTopic, unknown, "", true},
		{"interrupted and delivered", openTopic, unknown, openTopic, true},
	} {
		var l responseLedger
		p := l.begin("a", tt.topic)
		l.conclude([]publication{p}, []outcome{tt.outcome}, nil)
		if tt.deliveredBy != "" {
			l.deliver(tt.deliveredBy, []byte(p.body))
		}

		if err := errors.Join(l.checkDelivered(tt.topic, time.Now()), l.checkResponses()); (err == nil) != tt.valid {
			t.Errorf("%s: got %v, want valid=%t", tt.name, err, tt.valid)
		}
	}
}
