package conformance

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"nsqraft/interop/internal/harness"
)

// A scenario is a list of steps that runs against a new upstream daemon and a new nsqraft daemon,
// with upstream's flags only. The transcripts must be equal after normalisation by harness.Subject.
// deviations_test.go lists the intended differences.
type scenario struct {
	name  string
	flags []string
	steps []step
}

func TestConformance(t *testing.T) {
	t.Parallel()
	var scenarios []scenario
	for _, group := range [][]scenario{identifyScenarios(), registerScenarios(), protocolScenarios(), queryScenarios(), adminScenarios(), routeScenarios(), timeScenarios()} {
		scenarios = append(scenarios, group...)
	}
	for _, s := range scenarios {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			want := s.run(t, harness.StartSubject(t, "stock", s.flags...))
			got := s.run(t, harness.StartSubject(t, *harness.Against, s.flags...))
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("upstream (-) and nsqraft (+) differ:\n%s", diff)
			}
			if testing.Verbose() {
				t.Logf("transcript:\n%s", strings.Join(got, "\n"))
			}
		})
	}
}

func identifyScenarios() []scenario {
	scenarios := []scenario{
		{name: "identify", steps: []step{
			sendV1("a", harness.Magic+harness.Identify(harness.Peer("one"))),
			fetch("/nodes"),
			sendV1("a", "PING\n"),
		}},
		{name: "identify twice", steps: []step{
			sendV1("a", harness.Magic+harness.Identify(harness.Peer("one"))),
			sendV1("a", harness.Identify(harness.Peer("one"))),
		}},
		{name: "identify ignores arguments", steps: []step{
			sendV1("a", harness.Magic+"IDENTIFY now"+harness.Identify(harness.Peer("one"))[len("IDENTIFY"):]),
		}},
		{name: "identify with extra fields", steps: []step{
			sendV1("a", harness.Magic+harness.Identify(`{"broadcast_address":"b","hostname":"h","tcp_port":1,"http_port":2,"version":"v","remote_address":"10.0.0.1:1","id":"x","unknown":[1,2]}`)),
			fetch("/nodes"),
		}},
		{name: "identify without a hostname", steps: []step{
			sendV1("a", harness.Magic+harness.Identify(`{"broadcast_address":"b","tcp_port":1,"http_port":2,"version":"v"}`)),
			fetch("/nodes"),
		}},
		{name: "identify with upper-case keys", steps: []step{
			sendV1("a", harness.Magic+harness.Identify(`{"BROADCAST_ADDRESS":"b","TCP_PORT":1,"HTTP_PORT":2,"VERSION":"v"}`)),
			fetch("/nodes"),
		}},
		{name: "identify with invalid UTF-8", steps: []step{
			sendV1("a", harness.Magic+harness.Identify("{\"broadcast_address\":\"b\xff\",\"hostname\":\"h\xe4\",\"tcp_port\":1,\"http_port\":2,\"version\":\"v\"}")),
			fetch("/nodes"),
		}},
		{name: "identify truncated in its length", steps: []step{sendV1AndClose("a", harness.Magic+"IDENTIFY\n\x00\x00")}},
		{name: "identify truncated before its length", steps: []step{sendV1AndClose("a", harness.Magic+"IDENTIFY\n")}},
		{name: "identify truncated in its body", steps: []step{sendV1AndClose("a", harness.Magic+"IDENTIFY\n\x00\x00\x00\x10{\"tcp")}},
	}
	for name, body := range map[string]string{
		"no broadcast address":    `{"hostname":"h","tcp_port":1,"http_port":2,"version":"v"}`,
		"empty broadcast address": `{"broadcast_address":"","tcp_port":1,"http_port":2,"version":"v"}`,
		"no tcp port":             `{"broadcast_address":"b","http_port":2,"version":"v"}`,
		"no http port":            `{"broadcast_address":"b","tcp_port":1,"version":"v"}`,
		"http port zero":          `{"broadcast_address":"b","tcp_port":1,"http_port":0,"version":"v"}`,
		"no version":              `{"broadcast_address":"b","tcp_port":1,"http_port":2}`,
		"port in quotes":          `{"broadcast_address":"b","tcp_port":"1","http_port":2,"version":"v"}`,
		"empty object":            `{}`,
		"null":                    `null`,
		"array":                   `[]`,
		"invalid JSON":            `hello`,
		"empty":                   ``,
		"two objects":             harness.Peer("one") + harness.Peer("two"),
	} {
		scenarios = append(scenarios, scenario{name: "identify with " + name, steps: []step{
			sendV1("a", harness.Magic+harness.Identify(body)),
			fetch("/nodes"),
		}})
	}
	return scenarios
}

func registerScenarios() []scenario {
	hello := sendV1("a", harness.Magic+harness.Identify(harness.Peer("one")))
	longest := strings.Repeat("x", 64)
	scenarios := []scenario{
		{name: "register a topic", steps: []step{
			hello,
			sendV1("a", "REGISTER orders\n"),
			fetch("/lookup?topic=orders"), fetch("/topics"), fetch("/channels?topic=orders"), fetch("/nodes"), fetch("/debug"),
		}},
		{name: "registering a channel registers its topic", steps: []step{
			hello,
			sendV1("a", "REGISTER orders archive\n"),
			fetch("/lookup?topic=orders"), fetch("/topics"), fetch("/channels?topic=orders"), fetch("/nodes"), fetch("/debug"),
		}},
		{name: "register twice", steps: []step{
			hello,
			sendV1("a", "REGISTER orders archive\n"), sendV1("a", "REGISTER orders archive\n"), sendV1("a", "REGISTER orders\n"),
			fetch("/lookup?topic=orders"), fetch("/nodes"),
		}},
		{name: "unregister a channel", steps: []step{
			hello,
			sendV1("a", "REGISTER orders archive\n"), sendV1("a", "REGISTER orders metrics\n"), sendV1("a", "UNREGISTER orders archive\n"),
			fetch("/lookup?topic=orders"), fetch("/debug"),
		}},
		{name: "unregister a topic with its channels", steps: []step{
			hello,
			sendV1("a", "REGISTER orders archive\n"), sendV1("a", "REGISTER other archive\n"), sendV1("a", "UNREGISTER orders\n"),
			fetch("/lookup?topic=orders"), fetch("/lookup?topic=other"), fetch("/topics"), fetch("/debug"), fetch("/nodes"),
		}},
		{name: "unregister unknown names", steps: []step{
			hello,
			sendV1("a", "UNREGISTER orders archive\n"), sendV1("a", "UNREGISTER orders\n"),
			fetch("/topics"), fetch("/channels?topic=orders"),
		}},
		{name: "ephemeral names are removed with their last registration", steps: []step{
			hello, sendV1("b", harness.Magic+harness.Identify(harness.Peer("two"))),
			sendV1("a", "REGISTER orders#ephemeral tail#ephemeral\n"), sendV1("b", "REGISTER orders#ephemeral tail#ephemeral\n"),
			sendV1("a", "UNREGISTER orders#ephemeral tail#ephemeral\n"),
			fetch("/channels?topic=orders%23ephemeral"),
			sendV1("b", "UNREGISTER orders#ephemeral tail#ephemeral\n"),
			fetch("/channels?topic=orders%23ephemeral"), fetch("/topics"),
			sendV1("a", "UNREGISTER orders#ephemeral\n"), fetch("/topics"),
			sendV1("b", "UNREGISTER orders#ephemeral\n"), fetch("/topics"),
		}},
		{name: "two nsqds, one topic", steps: []step{
			hello, sendV1("b", harness.Magic+harness.Identify(harness.Peer("two"))),
			sendV1("a", "REGISTER orders archive\n"), sendV1("b", "REGISTER orders metrics\n"),
			fetch("/lookup?topic=orders"), fetch("/nodes"), fetch("/debug"),
			sendV1("a", "UNREGISTER orders\n"),
			fetch("/lookup?topic=orders"), fetch("/nodes"),
		}},
		{name: "names remain when their producer disconnects", steps: []step{
			hello,
			sendV1("a", "REGISTER orders archive\n"),
			sendV1AndClose("a", ""),
			fetch("/lookup?topic=orders"), fetch("/topics"), fetch("/channels?topic=orders"), fetch("/debug"),
		}},
		{name: "a fatal error removes all registrations of the connection", steps: []step{
			hello,
			sendV1("a", "REGISTER orders archive\n"),
			sendV1("a", "REGISTER bad!\n"),
			fetch("/lookup?topic=orders"),
		}},
		{name: "register before identify", steps: []step{sendV1("a", harness.Magic+"REGISTER orders\n")}},
		{name: "unregister before identify", steps: []step{sendV1("a", harness.Magic+"UNREGISTER orders\n")}},
		{name: "register before identify and with no name", steps: []step{sendV1("a", harness.Magic+"REGISTER\n")}},
	}
	for name, args := range map[string]string{
		"no names":                           "",
		"a space":                            " ",
		"two spaces":                         "  orders",
		"a name of 64 characters":            " " + longest,
		"a name of 65 characters":            " " + longest + "x",
		"an ephemeral name of 64 characters": " " + longest[:54] + "#ephemeral",
		"an ephemeral name of 65 characters": " " + longest[:55] + "#ephemeral",
		"a suffix alone":                     " #ephemeral",
		"another suffix":                     " orders#durable",
		"every allowed kind of character":    " .aZ09_-",
		"a bad topic":                        " orders!",
		"a bad channel":                      " orders archive!",
		"a channel of 65 characters":         " orders " + longest + "x",
		"a star":                             " *",
		"a star for a channel":               " orders *",
		"a tab":                              " orders\tarchive",
		"a third name":                       " orders archive third",
		"an empty channel":                   " orders  archive",
		"non-ASCII letters":                  " bestellungen-für",
		"a quote":                            " or'ders",
		"spaces at the end":                  " orders archive   ",
		"a carriage return":                  " orders archive\r",
		"a carriage return inside":           " orders\rarchive",
		"a zero byte":                        " orders\x00",
	} {
		for _, command := range []string{"REGISTER", "UNREGISTER"} {
			scenarios = append(scenarios, scenario{name: strings.ToLower(command) + " with " + name, steps: []step{
				hello, sendV1("a", command+args+"\n"), fetch("/debug"), fetch("/topics"),
			}})
		}
	}
	return scenarios
}

func protocolScenarios() []scenario {
	scenarios := []scenario{
		{name: "no input", steps: []step{sendV1AndClose("a", "")}},
		{name: "half the magic", steps: []step{sendV1AndClose("a", "  V")}},
		{name: "the magic alone", steps: []step{sendV1AndClose("a", harness.Magic)}},
		{name: "nsqd's magic", steps: []step{sendV1("a", "  V2")}},
		{name: "HTTP on the wrong port", steps: []step{sendV1("a", "GET / HTTP/1.0\r\n\r\n")}},
		{name: "ping before identify", steps: []step{sendV1("a", harness.Magic+"PING\n"), sendV1("a", "PING\n")}},
		{name: "a truncated line", steps: []step{sendV1AndClose("a", harness.Magic+"PING")}},
		{name: "five commands in one write", steps: []step{
			sendV1Many("a", 6, harness.Magic+harness.Identify(harness.Peer("one"))+"PING\nREGISTER orders\nREGISTER orders archive\nUNREGISTER orders archive\nPING\n"),
			fetch("/lookup?topic=orders"),
		}},
		{name: "commands after a fatal one", steps: []step{sendV1("a", harness.Magic+"NOP\nPING\n")}},
		{name: "one byte at a time", steps: []step{sendBytewise("a", harness.Magic+harness.Identify(harness.Peer("one"))), sendBytewise("a", "REGISTER orders archive\n"), fetch("/lookup?topic=orders")}},
	}
	for name, line := range map[string]string{
		"an unknown command":       "NOP",
		"a lower-case command":     "ping",
		"an empty line":            "",
		"a line of spaces":         "   ",
		"spaces before a command":  "  PING",
		"a ping with arguments":    "PING a b",
		"a carriage return at end": "PING\r",
		"a zero byte":              "PI\x00NG",
		"a long word":              strings.Repeat("x", 1000),
	} {
		scenarios = append(scenarios, scenario{name: name, steps: []step{sendV1("a", harness.Magic+line+"\n")}})
	}
	return scenarios
}

// registered prepends the initial state of most HTTP scenarios to steps: two nsqds and three
// topics, one of which has no producer.
func registered(steps ...step) []step {
	return append([]step{
		sendV1("a", harness.Magic+harness.Identify(harness.Peer("one"))),
		sendV1("b", harness.Magic+harness.Identify(harness.Peer("two"))),
		sendV1("a", "REGISTER orders archive\n"),
		sendV1("a", "REGISTER orders metrics\n"),
		sendV1("b", "REGISTER orders archive\n"),
		sendV1("b", "REGISTER other\n"),
		post("/topic/create?topic=quiet"),
	}, steps...)
}

func queryScenarios() []scenario {
	var all []step
	for _, target := range []string{
		"/ping", "/info", "/topics", "/nodes", "/debug",
		"/lookup", "/lookup?", "/lookup?topic", "/lookup?topic=", "/lookup?topic=orders", "/lookup?topic=other", "/lookup?topic=quiet",
		"/lookup?topic=unknown", "/lookup?topic=bad!", "/lookup?topic=orders&topic=other", "/lookup?topic=other&topic=orders",
		"/lookup?channel=archive", "/lookup?topic=orders&channel=archive", "/lookup?topic=%zz", "/lookup?topic=orders&x=%zz",
		"/lookup?topic=orders;x=1", "/lookup?Topic=orders", "/lookup?topic=%6frders", "/lookup?topic=orders%20",
		"/channels", "/channels?topic=", "/channels?topic=orders", "/channels?topic=other", "/channels?topic=unknown", "/channels?topic=%zz",
		"/topics?topic=orders", "/nodes?topic=orders", "/lookup?topic=*", "/channels?topic=*",
	} {
		all = append(all, fetch(target))
	}
	return []scenario{
		{name: "queries of an empty registry", steps: all[:5]},
		{name: "queries", steps: registered(all...)},
	}
}

func adminScenarios() []scenario {
	state := []step{fetch("/topics"), fetch("/channels?topic=orders"), fetch("/lookup?topic=orders"), fetch("/nodes")}
	longest := strings.Repeat("x", 64)
	var scenarios []scenario
	for name, targets := range map[string][]string{
		"create a topic": {"/topic/create", "/topic/create?topic=", "/topic/create?topic=new", "/topic/create?topic=new", "/topic/create?topic=bad!",
			"/topic/create?topic=*", "/topic/create?topic=tail%23ephemeral", "/topic/create?topic=" + longest, "/topic/create?topic=" + longest + "x",
			"/topic/create?topic=%zz", "/topic/create?topic=one&topic=two"},
		"create a channel": {"/channel/create", "/channel/create?topic=orders", "/channel/create?channel=new", "/channel/create?topic=orders&channel=new",
			"/channel/create?topic=orders&channel=new", "/channel/create?topic=fresh&channel=new", "/channel/create?topic=bad!&channel=new",
			"/channel/create?topic=orders&channel=bad!", "/channel/create?topic=orders&channel=", "/channel/create?topic=&channel=new",
			"/channel/create?topic=*&channel=new", "/channel/create?topic=orders&channel=*", "/channel/create?topic=%zz&channel=new",
			"/channel/create?topic=orders&channel=tail%23ephemeral"},
		"delete a topic": {"/topic/delete", "/topic/delete?topic=unknown", "/topic/delete?topic=orders", "/topic/delete?topic=orders", "/topic/delete?topic=quiet", "/topic/delete?topic=%zz"},
		"delete a channel": {"/channel/delete", "/channel/delete?topic=orders", "/channel/delete?topic=orders&channel=unknown", "/channel/delete?topic=unknown&channel=archive",
			"/channel/delete?topic=bad!&channel=archive", "/channel/delete?topic=orders&channel=bad!", "/channel/delete?topic=orders&channel=archive",
			"/channel/delete?topic=%zz&channel=archive"},
		"tombstone": {"/topic/tombstone", "/topic/tombstone?topic=orders", "/topic/tombstone?node=one.example:4151", "/topic/tombstone?topic=orders&node=",
			"/topic/tombstone?topic=unknown&node=one.example:4151", "/topic/tombstone?topic=orders&node=nobody:1", "/topic/tombstone?topic=orders&node=one.example",
			"/topic/tombstone?topic=orders&node=one.example:4150", "/topic/tombstone?topic=orders&node=one.example:4151", "/topic/tombstone?topic=%zz&node=x"},
	} {
		var steps []step
		for _, target := range targets {
			steps = append(append(steps, post(target)), state...)
		}
		scenarios = append(scenarios, scenario{name: name, steps: registered(append(steps, fetch("/debug"))...)})
	}
	return append(scenarios,
		scenario{name: "arguments in the body are not read", steps: registered(
			call("POST", "/topic/create", "topic=new"), call("POST", "/topic/create?topic=new", "topic=other"), fetch("/topics"))},
		scenario{name: "a deleted topic returns when its producer registers it again", steps: registered(
			post("/topic/delete?topic=orders"), fetch("/lookup?topic=orders"), fetch("/nodes"),
			sendV1("a", "REGISTER orders archive\n"), fetch("/lookup?topic=orders"), fetch("/nodes"))},
		scenario{name: "a deleted channel returns when its producer registers it again", steps: registered(
			post("/channel/delete?topic=orders&channel=archive"), fetch("/channels?topic=orders"),
			sendV1("a", "REGISTER orders archive\n"), fetch("/channels?topic=orders"))},
		scenario{name: "a tombstone outlives a second register", steps: registered(
			post("/topic/tombstone?topic=orders&node=one.example:4151"), fetch("/lookup?topic=orders"),
			sendV1("a", "REGISTER orders archive\n"), sendV1("a", "REGISTER orders\n"), fetch("/lookup?topic=orders"))},
		scenario{name: "unregister and register clear a tombstone", steps: registered(
			post("/topic/tombstone?topic=orders&node=one.example:4151"), fetch("/nodes"),
			sendV1("a", "UNREGISTER orders\n"), sendV1("a", "REGISTER orders\n"), fetch("/lookup?topic=orders"), fetch("/nodes"))},
		scenario{name: "unregister of a channel leaves a tombstone", steps: registered(
			post("/topic/tombstone?topic=orders&node=one.example:4151"),
			sendV1("a", "UNREGISTER orders archive\n"), fetch("/lookup?topic=orders"), fetch("/nodes"))},
		scenario{name: "a tombstone applies to one topic", steps: registered(
			post("/topic/tombstone?topic=orders&node=two.example:4151"), fetch("/lookup?topic=orders"), fetch("/lookup?topic=other"), fetch("/nodes"))},
	)
}

func routeScenarios() []scenario {
	var steps []step
	for _, target := range []string{"/", "/unknown", "/lookup/topic", "/topic", "/topic/", "/topic/unknown", "/ping/x",
		"/create_topic?topic=x", "/delete_topic?topic=x", "/create_channel?topic=x&channel=y", "/delete_channel?topic=x&channel=y", "/tombstone_topic_producer?topic=x&node=y"} {
		steps = append(steps, fetch(target), post(target))
	}
	for _, target := range []string{"/ping", "/info", "/lookup?topic=x", "/topics", "/channels?topic=x", "/nodes", "/debug"} {
		for _, method := range []string{"POST", "PUT", "DELETE", "PATCH"} {
			steps = append(steps, call(method, target, ""))
		}
	}
	for _, target := range []string{"/topic/create?topic=x", "/topic/delete?topic=x", "/channel/create?topic=x&channel=y", "/channel/delete?topic=x&channel=y", "/topic/tombstone?topic=x&node=y"} {
		for _, method := range []string{"GET", "PUT", "DELETE"} {
			steps = append(steps, call(method, target, ""))
		}
	}
	var slashes []step
	for _, target := range []string{"/ping/", "/info/", "/lookup/?topic=x", "/topics/", "/channels/?topic=x", "/nodes/", "/debug/"} {
		slashes = append(slashes, fetch(target))
	}
	slashes = append(slashes, post("/topic/create/?topic=x"), fetch("/topics"))
	return []scenario{
		{name: "unknown paths and wrong methods", steps: append(steps, fetch("/topics"))},
		{name: "trailing slash", steps: slashes},
		{name: "pprof", steps: []step{
			status("GET /debug/pprof", "GET /debug/pprof/cmdline", "GET /debug/pprof/symbol", "POST /debug/pprof/symbol", "GET /debug/pprof/heap",
				"GET /debug/pprof/goroutine", "GET /debug/pprof/block", "GET /debug/pprof/threadcreate", "GET /debug/pprof/unknown"),
		}},
	}
}

func timeScenarios() []scenario {
	return []scenario{
		{name: "an inactive producer is hidden until it pings", flags: []string{"--inactive-producer-timeout=1s"}, steps: []step{
			sendV1("a", harness.Magic+harness.Identify(harness.Peer("one"))),
			sendV1("a", "REGISTER orders\n"),
			fetch("/lookup?topic=orders"),
			until("/lookup?topic=orders", `{"channels":[],"producers":[]}`),
			fetch("/nodes"), fetch("/debug"), fetch("/topics"),
			sendV1("a", "PING\n"),
			// nsqraft responds to a PING immediately, even without a quorum, and commits its effect
			// afterwards.
			until("/lookup?topic=orders", `{"channels":[],"producers":[{"broadcast_address":"one.example","hostname":"one-os","http_port":4151,"remote_address":"ADDR","tcp_port":4150,"version":"9.8.7"}]}`),
			fetch("/nodes"),
		}},
		{name: "a tombstone expires after its lifetime", flags: []string{"--tombstone-lifetime=1s"}, steps: []step{
			sendV1("a", harness.Magic+harness.Identify(harness.Peer("one"))),
			sendV1("a", "REGISTER orders\n"),
			fetch("/lookup?topic=orders"),
			post("/topic/tombstone?topic=orders&node=one.example:4151"),
			fetch("/lookup?topic=orders"), fetch("/nodes"),
			until("/nodes", `{"producers":[{"broadcast_address":"one.example","hostname":"one-os","http_port":4151,"remote_address":"ADDR","tcp_port":4150,"topics":{"orders":false},"version":"9.8.7"}]}`),
			fetch("/lookup?topic=orders"),
		}},
	}
}
