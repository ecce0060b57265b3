package auth

import (
	"errors"
	"net/http"
	"testing"
	"time"
)

type unreachable struct{}

func (unreachable) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, errors.New("unreachable")
}

func TestErrorNamesTheServerWithoutSecrets(t *testing.T) {
	c := New(Config{Addresses: []string{"http://nsqd:4711@auth:1/x"}})
	defer c.Close()
	c.HTTP.Transport = unreachable{}
	_, err := c.Query(t.Context(), Request{Secret: "4711"})
	if want := "auth server http://***@auth:1/x: unreachable"; err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestStateAllowsOnlyGrantedTopicsAndChannels(t *testing.T) {
	now := time.Now()
	s, err := parse([]byte(`{"ttl":60,"identity":"me","authorizations":[
		{"topic":"^in$","channels":["^work"],"permissions":["subscribe"]},
		{"topic":"out","channels":[".*"],"permissions":["publish"]}]}`), now)
	if err != nil {
		t.Fatal(err)
	}
	if s.Identity != "me" || s.Grants() != 2 || !s.Expires.Equal(now.Add(time.Minute)) {
		t.Errorf("got %+v, want the identity me with 2 grants for a minute", s)
	}
	for _, tt := range []struct {
		topic, channel string
		want           bool
	}{
		{"in", "workers", true},
		{"in", "other", false},
		{"in", "", false},
		{"inbox", "workers", false},
		{"checkout", "", true},
		{"checkout", "workers", false},
	} {
		if got := s.Allows(tt.topic, tt.channel); got != tt.want {
			t.Errorf("Allows(%q, %q) = %v, want %v", tt.topic, tt.channel, got, tt.want)
		}
	}
}
