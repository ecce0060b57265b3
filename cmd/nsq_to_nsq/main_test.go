package main

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"go.uber.org/goleak"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/commandtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqd"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// runWithLongTimeouts is run with timeouts that do not expire on a slow machine.
var runWithLongTimeouts = commandtest.With(run, commandtest.ClientTimeouts("--consumer-opt"), commandtest.ClientTimeouts("--producer-opt"))

func TestInvalidFlags(t *testing.T) {
	const from, to = "--topic=t --nsqd-tcp-address=a:1 ", "--destination-nsqd-tcp-address=b:1 "
	commandtest.Refuse(t, run, []commandtest.WrongFlags{
		{"--no-such-flag", 2, "not defined: -no-such-flag"},
		{"--producer-opt=nothing,1", 2, "invalid option nothing"},
		{"--topic=t " + to, 1, "--nsqd-tcp-address or --lookupd-http-address required"},
		{"--nsqd-tcp-address=a:1 " + to, 1, "--topic and --channel are required"},
		{from + to + "--channel=", 1, "--topic and --channel are required"},
		{from + to + "--channel=a(b)", 1, "--channel is invalid"},
		{from + to + "--topic=a(b)", 1, "--topic is invalid"},
		{from + to + "--destination-topic=a(b)", 1, "--destination-topic is invalid"},
		{from, 1, "--destination-nsqd-tcp-address required"},
		{from + "--destination-nsqd-tcp-address=http://b:1", 1, "without a scheme"},
		{to + "--topic=t --lookupd-http-address=127.0.0.1:1 --mode=hostpol", 0, `WARNING: --mode "hostpol"`},
		{to + "--topic=t --lookupd-http-address=127.0.0.1:1 --require-json-value=1", 0, "WARNING: --require-json-value"},
		{from + to + "--producer-opt=read_timeout,1s", 1, "--producer-opt: "},
	})
}

func TestFilter(t *testing.T) {
	const object = `{"n": 9007199254740993, "s":"a<b", "o": {"z":1,"a":[]}, "nil":null}`
	tests := []struct {
		filter     filter
		body, want string
		err        error
	}{
		{filter{}, "no JSON at all", "no JSON at all", nil},
		{filter{field: "n"}, object, object, nil},
		{filter{field: "nil"}, object, object, nil},
		{filter{field: "x"}, object, "", errNotWanted},
		{filter{field: "n"}, "no JSON", "", errNoObject},
		{filter{field: "n"}, "[1]", "", errNoObject},
		{filter{field: "n"}, "null", "", errNotWanted},
		{filter{field: "s", value: "a<b"}, object, object, nil},
		{filter{field: "s", value: "a"}, object, "", errNotWanted},
		{filter{field: "x", value: "a"}, object, "", errNotWanted},
		{filter{field: "n", value: "5.0"}, `{"n":5}`, `{"n":5}`, nil},
		{filter{field: "n", value: "5"}, `{"n":6}`, "", errNotWanted},
		{filter{field: "n", value: "5"}, `{"n":"5"}`, `{"n":"5"}`, nil},
		{filter{field: "n", value: "five"}, `{"n":5}`, "", errNotWanted},
		{filter{field: "n", value: "true"}, `{"n":true}`, "", errNotWanted},
		{filter{keep: []string{"n", "x"}}, object, `{"n":9007199254740993}`, nil},
		{filter{keep: []string{"o", "nil"}}, object, `{"nil":null,"o":{"a":[],"z":1}}`, nil},
		{filter{keep: []string{"n"}}, `{"n":[1.0,1E3,-2.50,0.0,"\u00e4\/"]}`, `{"n":[1,1000,-2.5,0,"ä/"]}`, nil},
		{filter{keep: []string{"n"}}, `{"n":[1e999,1e-999,0.12345678901234567890]}`, `{"n":[1e999,1e-999,0.12345678901234567890]}`, nil},
		{filter{keep: []string{"s"}}, "{\"s\":\"\xe4\"}", "{\"s\":\"\xe4\"}", nil},
		{filter{keep: []string{"x"}}, object, `{}`, nil},
		{filter{keep: []string{"x"}}, "no JSON", "", errNoObject},
		{filter{field: "s", value: "a<b", keep: []string{"n"}}, object, `{"n":9007199254740993}`, nil},
	}
	for _, tt := range tests {
		got, err := tt.filter.compile().apply([]byte(tt.body))
		if string(got) != tt.want || !errors.Is(err, tt.err) {
			t.Errorf("%+v of %s: %s, %v; want %s, %v", tt.filter, tt.body, got, err, tt.want, tt.err)
		}
	}
}

// start runs nsq_to_nsq with n as its source, and with backoff disabled.
func start(t *testing.T, n *nsqdtest.NSQD, args ...string) *commandtest.Command {
	return commandtest.Start(t, runWithLongTimeouts, append([]string{"--channel=c", "--nsqd-tcp-address=" + n.TCP,
		"--consumer-opt=max_backoff_duration,0s", "--consumer-opt=default_requeue_delay,0s"}, args...)...)
}

func finished(messages int64) func(nsqdtest.Channel) bool {
	return func(c nsqdtest.Channel) bool { return c.Messages == messages && c.Depth+c.InFlight+c.Deferred == 0 }
}

// createSink creates the channel "sink", which collects the messages of a topic of n.
func createSink(n *nsqdtest.NSQD, topic string) {
	n.Post("/topic/create?topic="+topic, "")
	n.Post("/channel/create?topic="+topic+"&channel=sink", "")
}

func TestForwardsToSameOrDestinationTopic(t *testing.T) {
	t.Parallel()
	from, to := nsqdtest.Start(t), nsqdtest.Start(t)
	createSink(to, "a")
	createSink(to, "b")
	createSink(to, "all")
	start(t, from, "--topic=a", "--topic=b", "--destination-nsqd-tcp-address="+to.TCP)
	c := start(t, from, "--topic=a", "--topic=b", "--channel=d", "--destination-nsqd-tcp-address="+to.TCP, "--destination-topic=all")
	for _, channel := range []string{"c", "d"} {
		from.AwaitChannel("a", channel, func(c nsqdtest.Channel) bool { return c.Clients == 1 })
		from.AwaitChannel("b", channel, func(c nsqdtest.Channel) bool { return c.Clients == 1 })
	}
	from.Publish("a", "1", "2", "3")
	from.Publish("b", "4")
	to.AwaitChannel("a", "sink", func(c nsqdtest.Channel) bool { return c.Depth == 3 })
	to.AwaitChannel("b", "sink", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	to.AwaitChannel("all", "sink", func(c nsqdtest.Channel) bool { return c.Depth == 4 })
	from.AwaitChannel("a", "c", finished(3))
	if code := c.Stop(); code != 0 {
		t.Errorf("exit code %d after a signal, want 0", code)
	}
}

func TestFilterFinishesTheMessagesThatDoNotMatch(t *testing.T) {
	t.Parallel()
	from, to := nsqdtest.Start(t), nsqdtest.Start(t)
	createSink(to, "t")
	c := start(t, from, "--topic=t", "--destination-nsqd-tcp-address="+to.TCP, "--require-json-field=f", "--require-json-value=1", "--whitelist-json-field=g")
	from.Publish("t", "no JSON", `{"f":2}`, `{"g":1}`, `{"f":1,"g":2}`)
	from.AwaitChannel("t", "c", finished(4))
	to.AwaitChannel("t", "sink", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
	c.Stderr.Await(t, `ERROR: dropping message \w{16}: not a JSON object`)
	if got, _ := from.Channel("t", "c"); got.Requeued != 0 {
		t.Errorf("%d requeues, want none", got.Requeued)
	}
}

// While a destination is down, the others receive its messages. No message is lost.
func TestFailsOverToAnotherDestination(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"hostpool", "round-robin", "epsilon-greedy"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			from, a, b := nsqdtest.Start(t), nsqdtest.Start(t), nsqdtest.Start(t)
			createSink(a, "t")
			createSink(b, "t")
			c := start(t, from, "--topic=t", "--mode="+mode, "--destination-nsqd-tcp-address="+a.TCP, "--destination-nsqd-tcp-address="+b.TCP)
			for i := range 20 {
				from.Publish("t", fmt.Sprint(i))
			}
			from.AwaitChannel("t", "c", finished(20))
			got, _ := a.Channel("t", "sink")
			a.Close()
			for i := range 20 {
				from.Publish("t", fmt.Sprint(20+i))
			}
			from.AwaitChannel("t", "c", finished(40))
			b.AwaitChannel("t", "sink", func(c nsqdtest.Channel) bool { return c.Depth+got.Depth >= 40 })
			if code := c.Stop(); code != 0 {
				t.Errorf("exit code %d, want 0", code)
			}
		})
	}
}

// If no destination is reachable, no message is finished, and a signal still stops the program.
func TestUnreachableDestinationKeepsMessages(t *testing.T) {
	t.Parallel()
	from := nsqdtest.Start(t)
	c := start(t, from, "--topic=t", "--destination-nsqd-tcp-address="+nsqtest.FreeAddress(t))
	from.Publish("t", "m")
	from.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Requeued > 6 }) // go-nsq's own limit is 5
	if code := c.Stop(); code != 0 {
		t.Errorf("exit code %d, want 0", code)
	}
	// go-nsq may exit before it requeues the message, which then stays in flight.
	from.AwaitChannel("t", "c", func(c nsqdtest.Channel) bool { return c.Depth+c.Deferred+c.InFlight == 1 })
}

func TestWaitsForAFullDestination(t *testing.T) {
	t.Parallel()
	from, to := nsqdtest.Start(t), nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "t"}, MaxDepth: 1})
	createSink(to, "t")
	to.Publish("t", "first")
	from.Publish("t", "second")
	c := start(t, from, "--topic=t", "--destination-nsqd-tcp-address="+to.TCP, "--consumer-opt=max_attempts,1")
	c.Stderr.Await(t, "WARNING: waiting for space: .*queue is full")
	if got, _ := from.Channel("t", "c"); got.InFlight != 1 || got.Requeued != 0 {
		t.Errorf("source channel %+v, want one message in flight and no requeue", got)
	}
	if got := to.Take("t", "sink", 2); !slices.Equal(got, []string{"first", "second"}) {
		t.Errorf("received %q, want first and second", got)
	}
	from.AwaitChannel("t", "c", finished(1))
}

func TestDropsAfterMaxAttempts(t *testing.T) {
	t.Parallel()
	from := nsqdtest.Start(t)
	c := start(t, from, "--topic=t", "--destination-nsqd-tcp-address="+nsqtest.FreeAddress(t), "--consumer-opt=max_attempts,2")
	from.Publish("t", "m")
	c.Stderr.Await(t, `dropping message \w{16} after 3 attempts`)
	from.AwaitChannel("t", "c", finished(1))
}

func TestOversizedMessageNamesTheLimitAndItsFlag(t *testing.T) {
	t.Parallel()
	from, to := nsqdtest.Start(t), nsqdtest.StartWith(t, func(o *nsqd.Options) { o.MaxMsgSize = 4 })
	c := start(t, from, "--topic=t", "--destination-nsqd-tcp-address="+to.TCP)
	from.Publish("t", "large")
	c.Stderr.Await(t, `ERROR: message \w{16}: .* too big 5 > 4 bytes \(nsqd's --max-msg-size\)`)
}
