package main

import (
	"io"
	"net/http"
	"slices"
	"testing"
	"time"

	"nsqraft/internal/testing/nsqtest"
)

// One server responds as the nsqd a:4151 and as its nsqlookupd.
func TestPodStateCombinesTheNSQDWithTheRegistry(t *testing.T) {
	t.Parallel()
	const (
		self      = `{"broadcast_address":"a","http_port":4151,"tcp_port":4150,"version":"1.3.0"}`
		peer      = `{"broadcast_address":"b","http_port":4151,"tcp_port":4150,"version":"1.3.0"}`
		streaming = `{"keeper":"b:4151","complete":true,"lag":7}`
	)
	for _, tt := range []struct {
		name, own, nodes, taken string
		want                    []outlook
	}{
		{"publishes in progress", streaming, self, `{"keeper_id":"A","replicated":true},{"keeper_id":"B"}`, nil},
		{"unreplicated failover", streaming, self, `{"keeper_id":"A"}`, []outlook{advancing}},
		{"between two links", `{}`, self + "," + peer, "", []outlook{uncertain}},
		{"no peer", `{}`, self, "", []outlook{hopeless}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			nsqtest.Simulate(t, func(t *testing.T) {
				responses := map[string]string{
					"/info":    self,
					"/copies":  `{"id":"A","own":` + tt.own + `}`,
					"/stats":   `{"version":"1.3.0","health":"OK","topics":[{"topic_name":"t","depth":7}]}`,
					"/nodes":   `{"producers":[` + tt.nodes + `]}`,
					"/cluster": `{"node_id":"l","members":[],"taken":[` + tt.taken + `]}`,
				}
				server := nsqtest.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					io.WriteString(w, responses[r.URL.Path])
				}))
				address := server.Listener.Addr().String()

				p := newProgram(&console{})
				p.daemons.client, p.daemons.lookupds = newTestClient(t), []string{address}
				state, err := p.readPodState(t.Context(), address)
				if err != nil {
					t.Fatal(err)
				}

				risks := state.risks(time.Now())
				if !slices.EqualFunc(risks, tt.want, func(r risk, o outlook) bool { return r.outlook == o }) {
					t.Errorf("the risks are %+v, want the outlooks %v", risks, tt.want)
				}
			})
		})
	}
}
