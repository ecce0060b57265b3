package conformance

import (
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestDeviations lists every answer that ours gives otherwise than stock, with the
// harm that it keeps from somebody. Both sides are checked: a deviation that has gone is
// a mistake in this table, and stock's answer shows what a user gives up.
//
// More need no row. Arrays are sorted, so that equal registries have equal answers;
// stock's order changes from one answer to the next. Ours adds headers, and the fields
// of the harness's additive. And what a PING or a closed connection changes is
// seen a moment after the answer to the PING, or the close: neither waits for a commit.
func TestDeviations(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name string
		why  string
		// before leads both subjects to the state in which they are asked.
		before []step
		ask    step
		stock  string // stock's transcript of ask; empty where stock must not be asked
		ours   string
	}{
		{
			name:  "HEAD is answered as GET without the body",
			why:   "load balancers and uptime checks send it, and take a node that refuses it for dead",
			ask:   status("HEAD /ping"),
			stock: "HEAD /ping: 405",
			ours:  "HEAD /ping: 200",
		},
		{
			name: "a length below zero in IDENTIFY",
			why:  "it ends stock's whole process",
			ask:  say("a", harness.Magic+"IDENTIFY\n\xff\xff\xff\xff"),
			ours: `a says "  V1IDENTIFY\n\xff\xff\xff\xff": "E_BAD_BODY IDENTIFY invalid body size -1" closed`,
		},
		{
			name: "an IDENTIFY of two gigabytes announced",
			why:  "stock makes room for all of it before a byte of it has come",
			ask:  say("a", harness.Magic+"IDENTIFY\n\x7f\xff\xff\xff"),
			ours: `a says "  V1IDENTIFY\n\x7f\xff\xff\xff": "E_BAD_BODY IDENTIFY body too big 2147483647 > 65536" closed`,
		},
		{
			name:   "delete of the topic *",
			why:    "on stock one request empties the registry",
			before: registered(),
			ask:    status("POST /topic/delete?topic=*", "GET /lookup?topic=orders"),
			stock:  "POST /topic/delete?topic=*: 200; GET /lookup?topic=orders: 404",
			ours:   "POST /topic/delete?topic=*: 400; GET /lookup?topic=orders: 200",
		},
		{
			name:   "delete of a topic that no topic can be called",
			why:    "stock says that all went well, and whoever mistyped it believes that the topic is gone",
			before: registered(),
			ask:    status("POST /topic/delete?topic=", "POST /topic/delete?topic=or!ders", "POST /topic/tombstone?topic=*&node=one.example:4151", "GET /lookup?topic=orders"),
			stock:  "POST /topic/delete?topic=: 200; POST /topic/delete?topic=or!ders: 200; POST /topic/tombstone?topic=*&node=one.example:4151: 200; GET /lookup?topic=orders: 200",
			ours:   "POST /topic/delete?topic=: 400; POST /topic/delete?topic=or!ders: 400; POST /topic/tombstone?topic=*&node=one.example:4151: 400; GET /lookup?topic=orders: 200",
		},
		{
			name:   "ephemeral names of an nsqd that disconnects",
			why:    "upstream keeps them until it restarts; a durable registry would keep them permanently",
			before: registered(say("a", "REGISTER t#ephemeral\n"), say("a", "REGISTER orders c#ephemeral\n"), hangUp("a", "")),
			ask:    status("GET /lookup?topic=t%23ephemeral", "POST /channel/delete?topic=orders&channel=c%23ephemeral"),
			stock:  "GET /lookup?topic=t%23ephemeral: 200; POST /channel/delete?topic=orders&channel=c%23ephemeral: 200",
			ours:   "GET /lookup?topic=t%23ephemeral: 404; POST /channel/delete?topic=orders&channel=c%23ephemeral: 404",
		},
		{
			name:   "UNREGISTER of an ephemeral name that only an operator created",
			why:    "upstream lets an nsqd that never registered the name remove it",
			before: registered(post("/topic/create?topic=t%23ephemeral"), say("a", "UNREGISTER t#ephemeral\n")),
			ask:    status("GET /lookup?topic=t%23ephemeral"),
			stock:  "GET /lookup?topic=t%23ephemeral: 404",
			ours:   "GET /lookup?topic=t%23ephemeral: 200",
		},
		{
			name:  "a query that cannot be parsed",
			why:   "who mistypes ?consistent=true would be given an old answer for a consistent one",
			ask:   status("GET /topics?consistent=true;x", "GET /nodes?%"),
			stock: "GET /topics?consistent=true;x: 200; GET /nodes?%: 200",
			ours:  "GET /topics?consistent=true;x: 400; GET /nodes?%: 400",
		},
		{
			name: "an IDENTIFY with a port that no host has",
			why:  "consumers would be sent where nobody can be, and nobody would be told",
			ask:  say("a", harness.Magic+harness.Identify(`{"broadcast_address":"b","tcp_port":70000,"http_port":2,"version":"v"}`)),
			ours: `a says "  V1IDENTIFY\n\x00\x00\x00F{\"broadcast_address\":\"b\",\"tcp_port\":70000,\"http_port\":2,\"version\":\"v\"}": "E_BAD_BODY IDENTIFY invalid tcp_port" closed`,
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			answers := map[string]string{"ours": tt.ours}
			if tt.stock != "" {
				answers["stock"] = tt.stock
			}
			for which := range subjects() {
				want, asked := answers[which]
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
