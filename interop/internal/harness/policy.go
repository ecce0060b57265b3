package harness

import (
	"fmt"
	"slices"
	"strings"
)

// A Policy is a queue policy, as GET /policies and /stats report it.
type Policy struct {
	Topic, Channel  string
	MaxAttempts     int    `json:"max_attempts"`
	DeadLetterTopic string `json:"dead_letter_topic"`
	MaxDepth        int    `json:"max_depth"`
	MaxBytes        int    `json:"max_bytes"`
	Overflow        string
	MaxAge          string `json:"max_age"`
	Exempt          bool
}

// Policies is the response of an nsqlookupd or nsqd to GET /policies.
type Policies struct {
	Revision uint64
	Policies []Policy
}

// HasPolicies returns a check that the daemon at each HTTP address has exactly the policies in want,
// which must be sorted by topic and channel.
func HasPolicies(addrs []string, want ...Policy) func() error {
	return func() error {
		for _, addr := range addrs {
			var got Policies
			if err := Get(addr, "/policies", &got); err != nil {
				return err
			}
			if !slices.Equal(got.Policies, want) {
				return fmt.Errorf("%s has the policies %+v, want %+v", addr, got.Policies, want)
			}
		}
		return nil
	}
}

// MustNSQCtl runs nsqctl with the space-separated arguments in command against the running nodes,
// and returns its stdout. It fails the test unless the exit status is 0.
func (c *Cluster) MustNSQCtl(command string) string {
	c.T.Helper()
	code, stdout, stderr := NSQCtl(c.T, HTTPAddrs(c.Running()), strings.Fields(command)...)
	if code != 0 {
		c.T.Fatalf("nsqctl %s exits with %d:\n%s%s", command, code, stdout, stderr)
	}
	return stdout
}

// AwaitPolicies waits until each of nsqds enforces the policies that the cluster has committed.
func (c *Cluster) AwaitPolicies(nsqds ...*NSQD) {
	c.T.Helper()
	Eventually(c.T, ReadyTimeout, "the nsqds have the cluster's policies", func() error {
		var committed Policies
		if err := Get(c.Running()[0].HTTP, "/policies?consistent=true", &committed); err != nil {
			return err
		}
		var addrs []string
		for _, d := range nsqds {
			addrs = append(addrs, d.HTTP)
		}
		return HasPolicies(addrs, committed.Policies...)()
	})
}

// A Queue is the entry of a channel, or of a topic's own queue, in nsqd's /stats.
type Queue struct {
	ChannelState
	Paused bool
	Policy struct {
		Bytes, Pending             int
		DeadLettered               PolicyCounter `json:"dead_lettered"`
		Expired, Dropped, Rejected PolicyCounter
	}
}

// A PolicyCounter counts messages since nsqd started.
type PolicyCounter struct{ Total int }

// Unfinished returns the number of messages that have not left the queue.
func (q Queue) Unfinished() int { return q.Depth + q.InFlight + q.Deferred + q.Policy.Pending }

// Queue returns the state of the queue with the name TOPIC or TOPIC/CHANNEL. It returns the zero
// value if the queue does not exist.
func (d *NSQD) Queue(name string) (Queue, error) {
	var stats struct {
		Topics []struct {
			Queue
			Channels []Queue
		}
	}
	topic, channel, _ := strings.Cut(name, "/")
	if err := Get(d.HTTP, "/stats?format=json&include_clients=false&include_mem=false&topic="+topic, &stats); err != nil {
		return Queue{}, err
	}
	for _, t := range stats.Topics {
		if channel == "" {
			return t.Queue, nil
		}
		if i := slices.IndexFunc(t.Channels, func(q Queue) bool { return q.Name == channel }); i >= 0 {
			return t.Channels[i], nil
		}
	}
	return Queue{}, nil
}

// AwaitQueue waits until the state of the named queue satisfies ok, and returns that state.
func (d *NSQD) AwaitQueue(name, what string, ok func(Queue) bool) (q Queue) {
	d.T.Helper()
	Eventually(d.T, ToolTimeout, name+" on "+d.Name+" "+what, func() (err error) {
		if q, err = d.Queue(name); err == nil && !ok(q) {
			err = fmt.Errorf("its state is %+v", q)
		}
		return err
	})
	return q
}

// CreateQueues creates queues with names of the form TOPIC or TOPIC/CHANNEL.
func (d *NSQD) CreateQueues(names ...string) {
	d.T.Helper()
	for _, name := range names {
		topic, channel, _ := strings.Cut(name, "/")
		d.CreateTopic(topic)
		if channel != "" {
			d.CreateChannel(topic, channel)
		}
	}
}
