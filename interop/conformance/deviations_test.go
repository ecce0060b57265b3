package conformance

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestDeviations lists every response in which nsqraft's nsqlookupd differs from upstream, with the
// reason. It checks both implementations, so that the table has no obsolete rows and shows the
// upstream behaviour that a user loses.
//
// Three general differences have no row. nsqraft sorts arrays, whereas upstream's order varies
// between responses. It adds headers, and the fields that the harness lists in additive. The effect
// of a PING or a closed connection becomes visible shortly afterwards, because neither waits for a
// commit.
func TestDeviations(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		why  string
		// before prepares the state in which ask runs.
		before   []step
		ask      step
		upstream string // upstream's transcript of ask; empty if ask must not run against upstream
		nsqraft  string
	}{
		{
			name:     "HEAD is served as GET without the body",
			why:      "load balancers and uptime checks send HEAD, and consider a server that rejects it to be down",
			ask:      status("HEAD /ping"),
			upstream: "HEAD /ping: 405",
			nsqraft:  "HEAD /ping: 200",
		},
		{
			name:    "a negative length in IDENTIFY",
			why:     "it crashes upstream nsqlookupd",
			ask:     sendV1("a", harness.Magic+"IDENTIFY\n\xff\xff\xff\xff"),
			nsqraft: `a sends "  V1IDENTIFY\n\xff\xff\xff\xff": "E_BAD_BODY IDENTIFY invalid body size -1" closed`,
		},
		{
			name:    "an IDENTIFY that announces two gigabytes",
			why:     "upstream allocates the announced size before it has received the body",
			ask:     sendV1("a", harness.Magic+"IDENTIFY\n\x7f\xff\xff\xff"),
			nsqraft: `a sends "  V1IDENTIFY\n\x7f\xff\xff\xff": "E_BAD_BODY IDENTIFY body too big 2147483647 > 65536" closed`,
		},
		{
			name:     "delete of the topic *",
			why:      "in upstream, this one request empties the registry",
			before:   registered(),
			ask:      status("POST /topic/delete?topic=*", "GET /lookup?topic=orders"),
			upstream: "POST /topic/delete?topic=*: 200; GET /lookup?topic=orders: 404",
			nsqraft:  "POST /topic/delete?topic=*: 400; GET /lookup?topic=orders: 200",
		},
		{
			name:     "delete of an invalid topic name",
			why:      "upstream reports success, so a user who mistyped the name assumes that the topic was deleted",
			before:   registered(),
			ask:      status("POST /topic/delete?topic=", "POST /topic/delete?topic=or!ders", "POST /topic/tombstone?topic=*&node=one.example:4151", "GET /lookup?topic=orders"),
			upstream: "POST /topic/delete?topic=: 200; POST /topic/delete?topic=or!ders: 200; POST /topic/tombstone?topic=*&node=one.example:4151: 200; GET /lookup?topic=orders: 200",
			nsqraft:  "POST /topic/delete?topic=: 400; POST /topic/delete?topic=or!ders: 400; POST /topic/tombstone?topic=*&node=one.example:4151: 400; GET /lookup?topic=orders: 200",
		},
		{
			name:     "ephemeral names of an nsqd that disconnects",
			why:      "upstream keeps them until it restarts; a durable registry would keep them permanently",
			before:   registered(sendV1("a", "REGISTER t#ephemeral\n"), sendV1("a", "REGISTER orders c#ephemeral\n"), sendV1AndClose("a", "")),
			ask:      status("GET /lookup?topic=t%23ephemeral", "POST /channel/delete?topic=orders&channel=c%23ephemeral"),
			upstream: "GET /lookup?topic=t%23ephemeral: 200; POST /channel/delete?topic=orders&channel=c%23ephemeral: 200",
			nsqraft:  "GET /lookup?topic=t%23ephemeral: 404; POST /channel/delete?topic=orders&channel=c%23ephemeral: 404",
		},
		{
			name:     "UNREGISTER of an ephemeral name that only an operator created",
			why:      "upstream lets an nsqd that never registered the name remove it",
			before:   registered(post("/topic/create?topic=t%23ephemeral"), sendV1("a", "UNREGISTER t#ephemeral\n")),
			ask:      status("GET /lookup?topic=t%23ephemeral"),
			upstream: "GET /lookup?topic=t%23ephemeral: 404",
			nsqraft:  "GET /lookup?topic=t%23ephemeral: 200",
		},
		{
			name:     "a query that cannot be parsed",
			why:      "a client that mistypes ?consistent=true would mistake a stale response for a consistent one",
			ask:      status("GET /topics?consistent=true;x", "GET /nodes?%"),
			upstream: "GET /topics?consistent=true;x: 200; GET /nodes?%: 200",
			nsqraft:  "GET /topics?consistent=true;x: 400; GET /nodes?%: 400",
		},
		{
			name:    "an IDENTIFY with a port out of range",
			why:     "consumers would be sent to an invalid address, and no error would be reported",
			ask:     sendV1("a", harness.Magic+harness.Identify(`{"broadcast_address":"b","tcp_port":70000,"http_port":2,"version":"v"}`)),
			nsqraft: `a sends "  V1IDENTIFY\n\x00\x00\x00F{\"broadcast_address\":\"b\",\"tcp_port\":70000,\"http_port\":2,\"version\":\"v\"}": "E_BAD_BODY IDENTIFY invalid tcp_port" closed`,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			responses := map[string]string{"ours": tt.nsqraft}
			if tt.upstream != "" {
				responses["stock"] = tt.upstream
			}
			for which := range subjects() {
				want, asked := responses[which]
				if !asked {
					continue
				}
				s := harness.StartSubject(t, which)
				for _, do := range tt.before {
					do(s)
				}
				if got := tt.ask(s); got != want {
					t.Errorf("%s: %s, want %s (%s)", which, got, want, tt.why)
				}
				if err := s.Alive(); err != nil {
					t.Error(err)
				}
			}
		})
	}
}
