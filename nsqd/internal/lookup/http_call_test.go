package lookup

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// frozenMember answers the requests to all other hosts.
type frozenMember string

func (host frozenMember) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.URL.Hostname() == string(host) {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("1"))}, nil
}

func TestCallPassesAFrozenMember(t *testing.T) {
	for delay, r := range map[time.Duration]Request{
		hedgeDelay:       {Method: http.MethodGet},
		callTimeout:      {Method: http.MethodPost},
		urgentHedgeDelay: {Method: http.MethodPost, Urgent: true},
	} {
		r.Path = "/replication"
		synctest.Test(t, func(t *testing.T) {
			client, _, _ := guardedClient(t, "a:4160", "b:4160")
			client.config.Guarded, client.HTTP = false, &http.Client{Transport: frozenMember("a")}
			for i, host := range []string{"a", "b"} {
				client.links[i].peer.BroadcastAddress, client.links[i].peer.HTTPPort = host, 4161
			}
			for _, want := range []time.Duration{delay, 0} {
				began, answer := time.Now(), 0
				err := client.Call(t.Context(), r, &answer)
				if err != nil || answer != 1 || time.Since(began) != want {
					t.Errorf("%s returned %d, %v after %v; want 1 after %v", r.Method, answer, err, time.Since(began), want)
				}
			}
		})
	}
}
