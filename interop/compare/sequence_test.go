package compare

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// The daemons of a system.
const (
	nsqdA   = "A"
	nsqdB   = "B"
	lookupd = "lookupd"
)

var nsqds = []string{nsqdA, nsqdB}

func otherNSQD(name string) string {
	if name == nsqdA {
		return nsqdB
	}
	return nsqdA
}

// A verb is a command of the TCP protocol, the path of a POST request, or an action of the test.
type verb string

const (
	pub      verb = "PUB"
	mpub     verb = "MPUB"
	dpub     verb = "DPUB"
	httpPub  verb = "/pub"
	httpMPub verb = "/mpub"

	subscribe  verb = "SUB" // followed by RDY count
	ready      verb = "RDY"
	finish     verb = "FIN"
	requeue    verb = "REQ"
	disconnect verb = "disconnect"

	createTopic    verb = "/topic/create"
	pauseTopic     verb = "/topic/pause"
	unpauseTopic   verb = "/topic/unpause"
	emptyTopic     verb = "/topic/empty"
	deleteTopic    verb = "/topic/delete"
	createChannel  verb = "/channel/create"
	pauseChannel   verb = "/channel/pause"
	unpauseChannel verb = "/channel/unpause"
	emptyChannel   verb = "/channel/empty"
	deleteChannel  verb = "/channel/delete"

	restart verb = "restart" // of an nsqd
	stop    verb = "stop"    // of the nsqlookupd
	start   verb = "start"   // of the nsqlookupd
)

const (
	// allReady is a RDY count that exceeds every backlog.
	allReady = 2500
	// A run waits until a shortDelay has expired. A longDelay outlasts the run.
	shortDelay = 10 * time.Millisecond
	longDelay  = 30 * time.Minute
)

// A queue names a channel on a daemon, or a topic if Channel is empty. It also identifies the
// channel's consumer.
type queue struct{ Daemon, Topic, Channel string }

func (q queue) String() string { return strings.TrimSpace(q.Daemon + " " + q.Topic + " " + q.Channel) }

func (q queue) topic() queue { return queue{q.Daemon, q.Topic, ""} }

func ephemeral(name string) bool { return strings.HasSuffix(name, "#ephemeral") }

// An operation is one step of a sequence. It does nothing if its consumer is not connected or its
// daemon is stopped, so every subsequence of a valid sequence is valid.
type operation struct {
	Verb  verb
	Queue queue
	Count int           // messages to publish, finish or requeue, or the RDY count
	Delay time.Duration // of DPUB, /pub and REQ
	First string        // of start: the nsqd that reconnects first
}

func (o operation) String() string {
	text := o.Queue.Daemon + " " + string(o.Verb)
	for _, field := range [][2]string{
		{"topic", o.Queue.Topic}, {"channel", o.Queue.Channel},
		{"count", strconv.Itoa(o.Count)}, {"delay", o.Delay.String()}, {"first", o.First},
	} {
		if !slices.Contains([]string{"", "0", "0s"}, field[1]) {
			text += " " + field[0] + "=" + field[1]
		}
	}
	return text
}

func parseOperation(line string) (o operation, err error) {
	words := strings.Fields(line)
	if len(words) < 2 || (words[0] != lookupd && !slices.Contains(nsqds, words[0])) {
		return o, fmt.Errorf("parse %q: want A, B or lookupd, and a verb", line)
	}
	o.Queue.Daemon, o.Verb = words[0], verb(words[1])
	for _, word := range words[2:] {
		switch key, value, _ := strings.Cut(word, "="); key {
		case "topic":
			o.Queue.Topic = value
		case "channel":
			o.Queue.Channel = value
		case "count":
			o.Count, err = strconv.Atoi(value)
		case "delay":
			o.Delay, err = time.ParseDuration(value)
		case "first":
			o.First = value
		default:
			err = fmt.Errorf("unknown field %q", key)
		}
		if err != nil {
			return o, fmt.Errorf("parse %q: %w", line, err)
		}
	}
	return o, nil
}

// A sequence is the input of a run. Its text form has one flag or operation on each line.
type sequence struct {
	Flags      []string // upstream flags of the nsqds
	Operations []operation
}

func (s sequence) String() string {
	var b strings.Builder
	for _, flag := range s.Flags {
		fmt.Fprintln(&b, flag)
	}
	for _, o := range s.Operations {
		fmt.Fprintln(&b, o)
	}
	return b.String()
}

// parseSequence is the inverse of sequence.String. It ignores indentation, empty lines and lines
// that start with #.
func parseSequence(text string) (s sequence, err error) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		switch {
		case line == "" || line[0] == '#':
		case line[0] == '-':
			s.Flags = append(s.Flags, line)
		default:
			o, err := parseOperation(line)
			if err != nil {
				return s, err
			}
			s.Operations = append(s.Operations, o)
		}
	}
	return s, nil
}

func TestPrintedSequenceParsesToTheSameSequence(t *testing.T) {
	for seed := range uint64(100) {
		want := generate(seed)
		got, err := parseSequence("# A comment.\n\n" + want.String())
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Fatalf("seed %d, generated (-) and parsed (+):\n%s", seed, diff)
		}
	}
}

func TestMalformedSequenceIsRejected(t *testing.T) {
	for _, text := range []string{"A", "C PUB topic=t", "A PUB size=1", "A MPUB count=x", "A DPUB delay=1"} {
		if _, err := parseSequence(text); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}
