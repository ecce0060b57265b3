package conformance

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"nsqraft/interop/internal/harness"
)

// TestNSQDConformance runs scenarios against a new upstream nsqd and a new nsqraft nsqd, as
// TestConformance does for nsqlookupd. TestNSQDDeviations has the intended differences and the
// input that upstream cannot handle.
func TestNSQDConformance(t *testing.T) {
	t.Parallel()
	for _, group := range []struct {
		name      string
		scenarios []scenario
	}{
		{"identify", nsqdIdentifyScenarios()},
		{"commands", nsqdCommandScenarios()},
		{"publish", nsqdPublishScenarios()},
		{"consume", nsqdConsumeScenarios()},
		{"time", nsqdTimeScenarios()},
		{"http", nsqdHTTPScenarios()},
		{"stats", nsqdStatsScenarios()},
		{"metadata", nsqdMetadataScenarios()},
	} {
		t.Run(group.name, func(t *testing.T) {
			t.Parallel()
			for _, s := range group.scenarios {
				t.Run(s.name, func(t *testing.T) {
					t.Parallel() // most of the time is spent waiting
					compareNSQDs(t, s)
				})
			}
		})
	}
}

// compareNSQDs compares one scenario twice: with upstream's --sync-every on both sides, and with the default
// of each side.
func compareNSQDs(t *testing.T, s scenario) {
	t.Helper()
	compareTranscripts(t, s, append([]string{harness.Unsynced}, s.flags...))
	compareTranscripts(t, s, s.flags)
}

// compareTranscripts runs one scenario against both implementations. nsqraft's transcript must equal one
// of up to three of upstream's, because upstream occasionally loses an in-flight message at SIGTERM.
func compareTranscripts(t *testing.T, s scenario, flags []string) {
	t.Helper()
	run := func(which string) []string {
		subject := harness.StartNSQDSubject(t, which, flags...)
		subject.IgnoreSyncing = !slices.Contains(flags, harness.Unsynced)
		return s.runOnNSQD(t, subject)
	}
	want, got := run("stock"), run(harness.NSQDUnderTest())
	for again := 0; again < 2 && !slices.Equal(want, got); again++ {
		want = run("stock")
	}
	for i := range min(len(want), len(got)) { // each step is one line of the transcript
		if want[i] != got[i] {
			t.Errorf("with the flags %q, the transcripts differ:\nupstream: %s\nnsqraft:  %s", flags, want[i], got[i])
		}
	}
	if len(want) != len(got) {
		t.Errorf("upstream's transcript ends with %q, nsqraft's with %q", want[len(s.steps):], got[len(s.steps):])
	}
	if testing.Verbose() {
		t.Logf("transcript:\n%s", strings.Join(got, "\n"))
	}
}

// sendEach returns one step for each text. The step opens a connection, sends before and the text,
// and closes the connection.
func sendEach(before string, texts ...string) []step {
	var steps []step
	for i, text := range texts {
		steps = append(steps, last(fmt.Sprintf("%c%d", 'a'+i/10, i%10), before+text))
	}
	return steps
}

// allStats is the request for all counters.
const allStats = "/stats?format=json&include_mem=false"

func nsqdIdentifyScenarios() []scenario {
	var fields []string
	for _, value := range []string{
		`"heartbeat_interval":-1`, `"heartbeat_interval":-2`, `"heartbeat_interval":1`, `"heartbeat_interval":999`, `"heartbeat_interval":1000`,
		`"heartbeat_interval":60000`, `"heartbeat_interval":60001`, `"heartbeat_interval":9223372036854775807`, `"heartbeat_interval":"1000"`, `"heartbeat_interval":1.5`,
		`"output_buffer_size":-1`, `"output_buffer_size":-2`, `"output_buffer_size":1`, `"output_buffer_size":63`, `"output_buffer_size":64`, `"output_buffer_size":65536`, `"output_buffer_size":65537`,
		`"output_buffer_timeout":-1`, `"output_buffer_timeout":-2`, `"output_buffer_timeout":1`, `"output_buffer_timeout":24`, `"output_buffer_timeout":25`, `"output_buffer_timeout":30000`, `"output_buffer_timeout":30001`,
		`"output_buffer_size":-1,"output_buffer_timeout":100`,
		`"sample_rate":-1`, `"sample_rate":0`, `"sample_rate":1`, `"sample_rate":99`, `"sample_rate":100`, `"sample_rate":4294967296`,
		`"msg_timeout":-1`, `"msg_timeout":0`, `"msg_timeout":1`, `"msg_timeout":999`, `"msg_timeout":1000`, `"msg_timeout":900000`, `"msg_timeout":900001`,
		`"tls_v1":true`, `"tls_v1":"yes"`, `"snappy":true,"deflate":true`, `"deflate_level":3`, `"deflate_level":99`, `"deflate_level":-1`,
		`"client_id":7`, `"hostname":null`, `"user_agent":""`, `"unknown":{"a":[1]}`,
		`"topology_zone":"z","topology_region":"r"`,
	} {
		fields = append(fields, harness.WithBody("IDENTIFY", `{"feature_negotiation":true,`+value+`}`), harness.WithBody("IDENTIFY", `{`+value+`}`))
	}
	return []scenario{
		{name: "fields and their limits", steps: sendEach(harness.MagicV2, fields...)},
		{name: "bodies", steps: sendEach(harness.MagicV2,
			harness.WithBody("IDENTIFY", `{}`), harness.WithBody("IDENTIFY", `null`), harness.WithBody("IDENTIFY", `[]`), harness.WithBody("IDENTIFY", `hello`), harness.WithBody("IDENTIFY", `"x"`), harness.WithBody("IDENTIFY", ` `),
			harness.WithBody("IDENTIFY", `{}{}`), harness.WithBody("IDENTIFY", `{"feature_negotiation":"true"}`), harness.WithBody("IDENTIFY", `{"FEATURE_NEGOTIATION":true}`),
			harness.WithSize("IDENTIFY", 0, ""), harness.WithSize("IDENTIFY", -1, ""), harness.WithSize("IDENTIFY", -1<<31, ""), harness.WithSize("IDENTIFY", 1<<31-1, ""),
			harness.WithSize("IDENTIFY", 5242881, ""), harness.WithSize("IDENTIFY", 5242880, "{}"), harness.WithSize("IDENTIFY", 10, "{}"), harness.WithSize("IDENTIFY", 1, "{}"),
			"IDENTIFY\n", "IDENTIFY\n\x00\x00", "IDENTIFY now"+harness.WithBody("", `{}`), "IDENTIFY\r"+harness.WithBody("", `{}`), "identify\n",
			"IDENTIFY "+harness.WithBody("", `{}`),
		)},
		{name: "twice", steps: []step{
			send("a", 2, harness.Hello(`{}`)+harness.WithBody("IDENTIFY", `{}`)),
			send("b", 1, harness.Hello(`{}`)), send("b", 1, "SUB t c\n"), send("b", 1, harness.WithBody("IDENTIFY", `{}`)),
		}},
		{name: "features refused by flags", flags: []string{"--snappy=false", "--deflate=false", "--max-rdy-count=7", "--msg-timeout=7s", "--max-msg-timeout=8s",
			"--output-buffer-timeout=30ms", "--min-output-buffer-timeout=10ms", "--max-output-buffer-timeout=1s", "--max-output-buffer-size=100", "--max-heartbeat-interval=2s"}, steps: sendEach(harness.MagicV2,
			harness.WithBody("IDENTIFY", `{"feature_negotiation":true}`),
			harness.WithBody("IDENTIFY", `{"feature_negotiation":true,"snappy":true,"deflate":true,"deflate_level":4}`),
			harness.WithBody("IDENTIFY", `{"feature_negotiation":true,"msg_timeout":8000,"heartbeat_interval":2000,"output_buffer_size":100,"output_buffer_timeout":1000}`),
			harness.WithBody("IDENTIFY", `{"msg_timeout":8001}`), harness.WithBody("IDENTIFY", `{"heartbeat_interval":2001}`), harness.WithBody("IDENTIFY", `{"output_buffer_size":101}`),
			harness.WithBody("IDENTIFY", `{"output_buffer_timeout":1001}`), harness.WithBody("IDENTIFY", `{"output_buffer_timeout":10}`), harness.WithBody("IDENTIFY", `{"output_buffer_timeout":9}`),
		)},
		{name: "client metadata in the statistics", steps: []step{
			send("a", 1, harness.Hello(`{"client_id":"me","hostname":"my-os","user_agent":"mine/1","heartbeat_interval":30000,"msg_timeout":5000,"sample_rate":50,"topology_zone":"z"}`)),
			send("a", 1, "SUB t c\n"), send("a", 1, "RDY 3\n"+harness.Barrier),
			send("b", 1, harness.MagicV2+"SUB t c\n"),
			send("c", 1, harness.Hello(`{}`)), send("c", 1, "SUB t d#ephemeral\n"),
			fetch(allStats), fetch("/stats?include_mem=false"),
		}},
	}
}

func nsqdCommandScenarios() []scenario {
	id := " 0123456789abcdef"
	long := strings.Repeat("x", 64)
	var inInit, subscribed, names []string
	for _, line := range []string{
		"", " ", "NOP", "NOP a", "nop", "PING", "SUBx", "\x00", "  NOP", "NOP\r",
		"FIN", "FIN" + id, "REQ", "REQ" + id, "REQ" + id + " 0", "TOUCH", "TOUCH" + id, "RDY", "RDY 1", "RDY x", "CLS", "CLS a", "CLS\r",
		"SUB", "SUB t", "SUB t ", "PUB", "PUB ", "MPUB", "MPUB ", "DPUB", "DPUB t", "DPUB t ", "AUTH", "AUTH x", "GET / HTTP/1.1",
	} {
		inInit = append(inInit, line+"\n")
	}
	for _, line := range []string{
		"", "NOP", "RDY", "RDY ", "RDY 0", "RDY 1", "RDY 2500", "RDY 2501", "RDY -1", "RDY x", "RDY 1x", "RDY 1 2",
		"FIN", "FIN ", "FIN x", "FIN" + id, "FIN" + id + "0", "FIN" + id + " more", "FIN xxxxxxxxxxxxxxxx",
		"REQ", "REQ" + id, "REQ x 0", "REQ" + id + " ", "REQ" + id + " x", "REQ" + id + " -1", "REQ" + id + " 0", "REQ" + id + " 3600001", "REQ" + id + " 0 more",
		"TOUCH", "TOUCH x", "TOUCH" + id, "TOUCH" + id + " more",
		"CLS", "CLS\nCLS", "CLS\nRDY 1", "CLS\nRDY x", "CLS\nFIN" + id, "CLS\nREQ" + id + " 0", "CLS\nTOUCH" + id, "CLS\nSUB t c", "CLS\nNOP",
		"SUB t c", "AUTH",
	} {
		subscribed = append(subscribed, "SUB t c\n"+line+"\n")
	}
	for _, name := range []string{
		"t", long, long + "x", long[:54] + "#ephemeral", long[:55] + "#ephemeral", "#ephemeral", "t#durable", ".aZ09_-", "t!", "*", "t\tc", "für", `a"b`, "t\x00", "a'b", "a%20b", "a/b",
	} {
		names = append(names, "SUB "+name+" c\n", "SUB t "+name+"\n", harness.Pub(name, "x"), harness.MPub(name, "x"), dpub(name, "60000", "x"))
	}
	return []scenario{
		{name: "other magic", steps: []step{
			last("a", ""), last("b", "  V"), last("c", "  V1"), last("d", "  V3"), last("e", "GET / HTTP/1.0\r\n\r\n"), last("f", harness.MagicV2), last("g", "  V1PING\n"),
			last("h", harness.MagicV2+harness.MagicV2+"\n"), last("i", "\x16\x03\x01\x02\x00\x01"),
		}},
		{name: "before identify", steps: sendEach(harness.MagicV2, inInit...)},
		{name: "after identify", steps: sendEach(harness.Hello(`{}`), inInit...)},
		{name: "after sub", steps: sendEach(harness.MagicV2, subscribed...)},
		{name: "names", steps: append(sendEach(harness.MagicV2, names...), when(allStats, `"topic_name":"t"`))},
		{name: "truncated commands", steps: sendEach(harness.MagicV2, "NOP", "SUB t c", "PUB", "PUB t", "PUB t\n", "RDY 1", "END")},
		{name: "lines too long", steps: sendEach(harness.MagicV2,
			"NOP "+strings.Repeat("x", 16000)+"\nEND\n",
			"NOP "+strings.Repeat("x", 16379)+"\nEND\n",
			"NOP "+strings.Repeat("x", 100000)+"\nEND\n",
		)},
		{name: "many commands in one write", steps: []step{
			send("a", 6, harness.Hello(`{}`)+"SUB t c\n"+harness.Pub("t", "one")+harness.MPub("t", "two", "three")+dpub("u", "0", "now")+"NOP\n\r\n"),
			send("b", 6, harness.MagicV2+"NOP\n"+harness.Pub("t", "one")+"NOP\r\n"+harness.MPub("t", "two")+"PUB t\r\n\x00\x00\x00\x01x"+harness.Pub("t", "four")+"SUB t c\nCLS\n"),
		}},
		{name: "sub after pub, pub after sub", steps: []step{
			// A client that is ready may receive its own message before the response to the
			// publish.
			send("a", 1, harness.MagicV2+harness.Pub("t", "one")), send("a", 1, "SUB t c\n"), send("a", 1, "RDY 1\n"), send("a", 1, harness.Pub("t", "two")),
			send("a", 1, "FIN <one>\n"), send("a", 1, "CLS\n"), send("a", 1, "FIN <two>\n"+harness.Pub("t", "three")),
			when(allStats, `"deferred_count":0,"depth":1`),
		}},
		{name: "sub without heartbeats", steps: []step{
			send("a", 1, harness.Hello(`{"heartbeat_interval":-1}`)), send("a", 1, harness.Pub("t", "x")), send("a", 1, "SUB t c\n"),
		}},
		{name: "too many consumers", flags: []string{"--max-channel-consumers=1"}, steps: []step{
			send("a", 1, harness.MagicV2+"SUB t c\n"), send("b", 1, harness.MagicV2+"SUB t d\n"), send("c", 1, harness.MagicV2+"SUB t c\n"),
			disconnect("a"), send("d", 1, harness.MagicV2+"SUB t c\n"),
		}},
		{name: "AUTH without an auth server", steps: sendEach(harness.MagicV2,
			harness.WithBody("AUTH", "secret"), harness.WithBody("AUTH x", "secret"), harness.WithSize("AUTH", 0, ""), harness.WithSize("AUTH", -1, ""), harness.WithSize("AUTH", 5242881, ""), harness.WithSize("AUTH", 1<<31-1, ""),
			harness.WithSize("AUTH", 9, "secret"), "AUTH\n", "AUTH\n\x00", "SUB t c\n"+harness.WithBody("AUTH", "secret"),
		)},
	}
}

func nsqdPublishScenarios() []scenario {
	big := strings.Repeat("b", 101)
	limits := []string{"--max-msg-size=100", "--max-body-size=500", "--max-req-timeout=2s", "--max-rdy-count=5"}
	scenarios := []scenario{
		{name: "sizes", flags: limits, steps: append(sendEach(harness.MagicV2,
			harness.Pub("t", "x"), harness.Pub("t", big[:100]), harness.Pub("t", big), harness.WithSize("PUB t", 0, ""), harness.WithSize("PUB t", -1, ""), harness.WithSize("PUB t", -1<<31, ""), harness.WithSize("PUB t", 1<<31-1, ""),
			"PUB t\n", "PUB t\n\x00\x00", harness.WithSize("PUB t", 2, "x"), harness.Pub("t more", "x"), harness.Pub("t ", "x"), harness.Pub(" t", "x"),
			dpub("t", "0", "x"), dpub("t", "2000", "x"), dpub("t", "2001", "x"), dpub("t", "-1", "x"), dpub("t", "", "x"), dpub("t", "x", "x"), dpub("t", "1.5", "x"), dpub("t", "0", big),
			harness.WithSize("DPUB t 0", 0, ""), harness.WithSize("DPUB t 0", -1, ""), harness.WithSize("DPUB t 0", 1<<31-1, ""), harness.WithSize("DPUB t 0", 2, "x"), "DPUB t 0\n\x00", dpub("t", "0 more", "x"),
			harness.MPub("t", "x"), harness.MPub("t", "x", "y"), harness.MPub("t"), harness.MPub("t", ""), harness.MPub("t", "x", ""), harness.MPub("t", big), harness.MPub("t", big[:100], big[:100], big[:100], big[:100]), harness.MPub("t", "x", big),
			harness.WithSize("MPUB t", 0, ""), harness.WithSize("MPUB t", -1, ""), harness.WithSize("MPUB t", -1<<31, ""), harness.WithSize("MPUB t", 1<<31-1, ""), harness.WithSize("MPUB t", 501, ""),
			"MPUB t\n", "MPUB t\n\x00", harness.WithSize("MPUB t", 9, ""), harness.WithSize("MPUB t", 9, "\x00\x00"),
			harness.WithSize("MPUB t", 9, harness.Batch(0)), harness.WithSize("MPUB t", 9, harness.Batch(-1)), harness.WithSize("MPUB t", 9, harness.Batch(1<<31-1)), harness.WithSize("MPUB t", 9, harness.Batch(100)), harness.WithSize("MPUB t", 9, harness.Batch(99)),
			harness.WithSize("MPUB t", 9, harness.Batch(1)+"\x00"), harness.WithSize("MPUB t", 9, harness.Batch(1)+"\x00\x00\x00\x00"), harness.WithSize("MPUB t", 9, harness.Batch(1)+"\xff\xff\xff\xff"),
			harness.WithSize("MPUB t", 9, harness.Batch(1)+"\x00\x00\x00\x65"), harness.WithSize("MPUB t", 10, harness.Batch(1)+"\x00\x00\x00\x02x"),
			harness.MPub("u more", "x"), harness.MPub("only-made", ""),
		), when(allStats, `"topic_name":"u"`), metadata)},
		// Clients compute the size of an MPUB differently. go-nsq, pynsq and nsqjs count all bytes
		// after the size. nsq-ruby, krakow and elixir_nsq omit the message count, and nsq.js counts
		// only the bodies. The bytes after the messages are the next command.
		{name: "MPUB sizes of different clients", steps: append(sendEach(harness.MagicV2,
			harness.WithSize("MPUB t", 18, harness.Batch(2, "one", "two"))+harness.Pub("t", "next"), harness.WithSize("MPUB t", 14, harness.Batch(2, "one", "two"))+harness.Pub("t", "next"),
			harness.WithSize("MPUB t", 6, harness.Batch(2, "one", "two"))+harness.Pub("t", "next"), harness.WithSize("MPUB t", 1, harness.Batch(1, "x"))+harness.Pub("t", "next"),
			harness.WithSize("MPUB t", 100, harness.Batch(1, "x"))+harness.Pub("t", "next"), harness.WithSize("MPUB t", 9, harness.Batch(1, "x")+"x")+harness.Pub("t", "next"),
		), fetch(allStats))},
		{name: "published messages are delivered", flags: limits, steps: []step{
			send("p", 3, harness.MagicV2+harness.Pub("t", "one")+harness.MPub("t", "two", "three")+dpub("t", "0", "four")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 4, "RDY 5\n"), send("s", 1, "FIN <one>\nFIN <two>\n"+harness.Barrier),
			when(allStats, `"in_flight_count":2`), fetch("/stats?include_mem=false"),
			send("p", 1, harness.Pub("t", "\x00\xff\n\r")), send("s", 1, ""), send("s", 1, "FIN <one>\n"),
			metadata,
		}},
		{name: "fan out to channels", steps: []step{
			post("/topic/create?topic=t"), post("/channel/create?topic=t&channel=a"), post("/channel/create?topic=t&channel=b"),
			send("p", 1, harness.MagicV2+harness.MPub("t", "one", "two")),
			send("a", 1, harness.MagicV2+"SUB t a\n"), send("a", 2, "RDY 9\n"),
			send("b", 1, harness.MagicV2+"SUB t b\n"), send("b", 2, "RDY 9\n"),
			send("c", 1, harness.MagicV2+"SUB t c\n"), send("c", 1, "RDY 9\n"+harness.Barrier), send("p", 1, harness.Pub("t", "three")), send("c", 1, ""), send("a", 1, ""), send("b", 1, ""),
			when(allStats, `"message_count":3`),
		}},
		{name: "producers in the statistics", steps: []step{
			send("p", 1, harness.Hello(`{"client_id":"me","hostname":"my-os","user_agent":"mine/1"}`)),
			send("p", 3, harness.Pub("t", "one")+harness.MPub("t", "two", "three")+dpub("t", "0", "x")),
			send("q", 1, harness.MagicV2+harness.Pub("t", "four")),
			fetch(allStats), fetch("/stats?include_mem=false&topic=t"), fetch(allStats + "&include_clients=false"),
		}},
		{name: "no memory queue", flags: []string{"--mem-queue-size=0"}, steps: []step{
			send("p", 2, harness.MagicV2+harness.Pub("t", "one")+harness.MPub("t", "two", "three")),
			fetch(allStats),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 3, "RDY 9\n"),
			send("s", 1, "FIN <one>\nREQ <two> 0\n"), send("s", 1, "FIN <two>\n"+harness.Barrier),
			when(allStats, `"in_flight_count":1`),
		}},
	}
	return scenarios
}

func nsqdConsumeScenarios() []scenario {
	return []scenario{
		{name: "RDY counts down and up", steps: []step{
			send("p", 1, harness.MagicV2+harness.MPub("t", "1", "2", "3", "4", "5")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), quiet("s", 200e6),
			send("s", 1, "RDY 1\n"), quiet("s", 200e6), send("s", 1, "FIN <1>\n"), send("s", 1, "RDY 2\n"), quiet("s", 200e6),
			send("s", 1, "RDY 0\n"+harness.Barrier), send("s", 1, "FIN <2>\nFIN <3>\n"+harness.Barrier), quiet("s", 200e6),
			send("s", 2, "RDY 9\n"),
		}},
		{name: "requeued without a delay", steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"), send("s", 1, "REQ <one> 0\n"), send("s", 1, "REQ <one> 0\n"), send("s", 1, "REQ <one> 0\n"),
			send("s", 1, "FIN <one>\n"+harness.Barrier), send("s", 3, "FIN <one>\nREQ <one> 0\nTOUCH <one>\n"),
			fetch(allStats), fetch("/stats?include_mem=false"),
		}},
		{name: "requeued with a delay", steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"), send("s", 1, "REQ <one> 60000\n"+harness.Barrier), quiet("s", 200e6),
			send("s", 3, "FIN <one>\nREQ <one> 0\nTOUCH <one>\n"),
			fetch(allStats),
			post("/channel/empty?topic=t&channel=c"), fetch(allStats),
		}},
		{name: "message of another client", steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("a", 1, harness.MagicV2+"SUB t c\n"), send("a", 1, "RDY 1\n"),
			send("b", 1, harness.MagicV2+"SUB t c\n"), send("b", 3, "FIN <one>\nREQ <one> 0\nTOUCH <one>\n"),
			send("c", 1, harness.MagicV2+"SUB t d\n"), send("c", 3, "FIN <one>\nREQ <one> 0\nTOUCH <one>\n"),
			send("a", 1, "TOUCH <one>\n"+harness.Barrier), send("a", 1, "FIN <one>\n"+harness.Barrier),
			fetch(allStats),
		}},
		{name: "closing", steps: []step{
			send("p", 1, harness.MagicV2+harness.MPub("t", "1", "2", "3")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 2, "RDY 2\n"), send("s", 1, "CLS\n"), send("s", 1, "FIN <1>\nTOUCH <2>\nRDY 5\n"+harness.Barrier), quiet("s", 200e6),
			fetch(allStats),
			send("s", 1, "REQ <2> 0\n"+harness.Barrier), when(allStats, `"requeue_count":1`),
			disconnect("s"), send("z", 1, harness.MagicV2+"SUB t c\n"), send("z", 2, "RDY 9\n"),
		}},
		{name: "disconnect with messages in flight", steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"), disconnect("s"),
			fetch(allStats),
			send("z", 1, harness.MagicV2+"SUB t c\n"), send("z", 1, "RDY 9\n"+harness.Barrier), quiet("z", 200e6),
		}},
		{name: "a paused channel", steps: []step{
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 9\n"+harness.Barrier),
			post("/channel/pause?topic=t&channel=c"), fetch(allStats), metadata,
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")), quiet("s", 200e6),
			when(allStats, `"depth":1,"e2e_processing_latency":{"count":0,"percentiles":null},"in_flight_count":0`), fetch("/stats?include_mem=false"),
			post("/channel/pause?topic=t&channel=c"),
			post("/channel/unpause?topic=t&channel=c"), send("s", 1, ""), metadata, send("s", 1, "FIN <one>\n"+harness.Barrier), fetch(allStats),
			post("/channel/unpause?topic=t&channel=c"),
		}},
		{name: "a paused topic", steps: []step{
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 9\n"+harness.Barrier),
			post("/topic/pause?topic=t"), fetch(allStats), metadata,
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")), quiet("s", 200e6), fetch(allStats), fetch("/stats?include_mem=false"),
			post("/topic/unpause?topic=t"), send("s", 1, ""), send("s", 1, "FIN <one>\n"+harness.Barrier), metadata, fetch(allStats),
		}},
		{name: "an emptied channel", steps: []step{
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"+harness.Barrier),
			send("p", 1, harness.MagicV2+harness.MPub("t", "1", "2", "3")), send("s", 1, ""),
			when(allStats, `"deferred_count":0,"depth":2`),
			send("s", 1, "RDY 0\n"+harness.Barrier), // upstream may deliver a message to a ready consumer while it empties the channel
			post("/channel/empty?topic=t&channel=c"), fetch(allStats),
			send("s", 1, "FIN <1>\n"), send("s", 1, "RDY 1\n"+harness.Barrier), send("p", 1, harness.Pub("t", "4")), send("s", 1, ""),
		}},
		{name: "an emptied topic", steps: []step{
			send("p", 1, harness.MagicV2+harness.MPub("t", "1", "2", "3")), fetch(allStats),
			post("/topic/empty?topic=t"), fetch(allStats),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"+harness.Barrier), quiet("s", 200e6),
		}},
		{name: "a channel deleted while it has consumers", steps: []step{
			send("p", 1, harness.MagicV2+harness.MPub("t", "1", "2", "3")),
			send("a", 1, harness.MagicV2+"SUB t c\n"), when(allStats, `"deferred_count":0,"depth":3`),
			send("b", 1, harness.MagicV2+"SUB t c\n"), send("d", 1, harness.MagicV2+"SUB t d\n"), send("a", 1, "RDY 1\n"),
			post("/channel/delete?topic=t&channel=c"), send("a", 1, ""), send("b", 1, ""), fetch(allStats), // upstream may leave the channel in nsqd.dat
			send("d", 1, harness.Pub("t", "4")),
		}},
		{name: "a topic deleted while it has consumers", steps: []step{
			send("a", 1, harness.MagicV2+"SUB t c\n"), send("d", 1, harness.MagicV2+"SUB t d\n"), send("p", 1, harness.MagicV2+harness.Pub("t", "1")),
			post("/topic/delete?topic=t"), send("a", 1, ""), send("d", 1, ""), when(allStats, `"topics":[]`), // upstream may leave the topic in nsqd.dat
			send("p", 1, harness.Pub("t", "2")), fetch(allStats),
		}},
		{name: "an ephemeral channel", steps: []step{
			send("a", 1, harness.MagicV2+"SUB t c#ephemeral\n"), send("b", 1, harness.MagicV2+"SUB t c#ephemeral\n"), send("b", 1, "RDY 1\n"+harness.Barrier),
			send("p", 1, harness.MagicV2+harness.Pub("t", "1")), send("b", 1, ""), fetch(allStats), metadata,
			disconnect("a"), fetch(allStats), disconnect("b"), when(allStats, `"channels":[]`), metadata,
		}},
		{name: "an ephemeral topic", steps: []step{
			send("a", 1, harness.MagicV2+"SUB t#ephemeral c#ephemeral\n"), send("a", 1, "RDY 1\n"+harness.Barrier),
			send("p", 1, harness.MagicV2+harness.Pub("t#ephemeral", "1")), send("a", 1, ""), fetch(allStats), metadata,
			disconnect("a"), when(allStats, `"topics":[]`), metadata,
			disconnect("p"), send("q", 1, harness.MagicV2+harness.Pub("u#ephemeral", "1")), fetch(allStats),
		}},
		{name: "an ephemeral topic is deleted with its last channel", steps: []step{
			post("/topic/create?topic=t%23ephemeral"), post("/channel/create?topic=t%23ephemeral&channel=c"), post("/channel/create?topic=t%23ephemeral&channel=d"),
			fetch(allStats), metadata,
			post("/channel/delete?topic=t%23ephemeral&channel=c"), fetch(allStats),
			post("/channel/delete?topic=t%23ephemeral&channel=d"), when(allStats, `"topics":[]`),
		}},
		{name: "ephemeral queues drop the overflow", flags: []string{"--mem-queue-size=2"}, steps: []step{
			send("p", 1, harness.MagicV2+harness.MPub("t#ephemeral", "1", "2", "3", "4", "5")), fetch(allStats), disconnect("p"),
			send("q", 1, harness.MagicV2+harness.MPub("t", "1", "2", "3", "4", "5")), fetch(allStats),
		}},
		{name: "sampled", steps: []step{
			send("a", 1, harness.Hello(`{"sample_rate":99,"feature_negotiation":true}`)), send("a", 1, "SUB t c\n"), send("a", 1, harness.Barrier), fetch(allStats),
		}},
	}
}

func nsqdTimeScenarios() []scenario {
	// Upstream refreshes the list of channels that it scans for due messages every 5 s, so the
	// first due message can take that long.
	const late = 15e9
	return []scenario{
		{name: "a topic queues messages until it has a channel", steps: []step{
			send("p", 3, harness.MagicV2+harness.Pub("t", "one")+harness.Pub("t", "two")+dpub("t", "10", "three")),
			fetch(allStats),
			send("s", 1, harness.MagicV2+"SUB t c\n"), sendWithin(late, "s", 3, "RDY 9\n"),
			send("s", 1, "FIN <one>\nFIN <two>\nFIN <three>\n"+harness.Barrier),
			when(allStats, `"in_flight_count":0`),
		}},
		{name: "heartbeats", steps: []step{
			send("a", 1, harness.Hello(`{"heartbeat_interval":1000}`)), send("a", 1, "SUB t c\n"), send("a", 1, ""), send("a", 1, "NOP\n"), send("a", 1, "NOP\n"), disconnect("a"),
			send("b", 1, harness.Hello(`{"heartbeat_interval":1000}`)), untilClosed("b", 2500e6),
		}},
		{name: "no heartbeats", steps: []step{
			send("a", 1, harness.Hello(`{"heartbeat_interval":-1}`)), quiet("a", 2500e6), send("a", 1, harness.Pub("t", "x")),
		}},
		{name: "a message times out", steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("s", 1, harness.Hello(`{"msg_timeout":1000}`)), send("s", 1, "SUB t c\n"), send("s", 1, "RDY 1\n"), sendWithin(late, "s", 1, ""),
			send("s", 1, "FIN <one>\n"+harness.Barrier), fetch(allStats),
		}},
		{name: "TOUCH extends the timeout", flags: []string{"--msg-timeout=1s"}, steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 1\n"), quiet("s", 700e6), send("s", 1, "TOUCH <one>\n"+harness.Barrier),
			sendWithin(late, "s", 1, ""), send("s", 1, "FIN <one>\n"+harness.Barrier), fetch(allStats),
		}},
		{name: "an in-flight message of a disconnected consumer", flags: []string{"--msg-timeout=1s"}, steps: []step{
			send("p", 1, harness.MagicV2+harness.Pub("t", "one")),
			send("a", 1, harness.MagicV2+"SUB t c\n"), send("a", 1, "RDY 1\n"), disconnect("a"),
			send("b", 1, harness.MagicV2+"SUB t c\n"), sendWithin(late, "b", 1, "RDY 1\n"), send("b", 1, "FIN <one>\n"+harness.Barrier), fetch(allStats),
		}},
		{name: "deferred", steps: []step{
			send("s", 1, harness.MagicV2+"SUB t c\n"), send("s", 1, "RDY 9\n"+harness.Barrier),
			send("p", 1, harness.MagicV2+dpub("t", "1500", "one")), call("POST", "/pub?topic=t&defer=1500", "two"),
			when(allStats, `"deferred_count":2`), quiet("s", 1000e6),
			sendWithin(late, "s", 2, ""), send("s", 1, "REQ <one> 1000\n"+harness.Barrier), quiet("s", 500e6), sendWithin(late, "s", 1, ""),
			send("s", 1, "FIN <one>\nFIN <two>\n"+harness.Barrier), fetch(allStats),
		}},
	}
}
