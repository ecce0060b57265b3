package harness

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"os/exec"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/host"
)

// ReplicationStatus is an nsqd's replication status, as returned by GET /copies.
type ReplicationStatus struct {
	Own struct {
		Complete bool
		Problem  string
	}
	Kept []struct {
		ID, Problem string
		Connected   bool
		Messages    int
	}
}

// ReportsReplication returns a check that the nsqd's ReplicationStatus, formatted with %+v, contains want.
func (d *NSQD) ReportsReplication(want string) func() error {
	return func() error {
		var c ReplicationStatus
		if err := Get(d.HTTP, "/copies", &c); err != nil {
			return err
		}
		if output := fmt.Sprintf("%+v", c); !strings.Contains(output, want) {
			return fmt.Errorf("%s reports %s", d.HTTP, output)
		}
		return nil
	}
}

// ChannelsOf returns the channels of topic on d as concatenated name=message_count pairs. It waits
// up to ReplyTimeout while there is no channel, or only a channel named "before" that has received
// no message.
func ChannelsOf(t testing.TB, d *NSQD, topic string) string {
	t.Helper()
	var stats struct {
		Topics []struct {
			Channels []struct {
				Name     string `json:"channel_name"`
				Messages int    `json:"message_count"`
			} `json:"channels"`
		} `json:"topics"`
	}
	var text string
	Eventually(t, ReplyTimeout, "the message is in a channel", func() error {
		if err := json.Unmarshal([]byte(MustSend(t, "GET", d.HTTP, "/stats?format=json&topic="+topic, "")), &stats); err != nil {
			return err
		}
		text = ""
		for _, topic := range stats.Topics {
			for _, c := range topic.Channels {
				text += fmt.Sprintf("%s=%d", c.Name, c.Messages)
			}
		}
		if text == "" || text == "before=0" {
			return fmt.Errorf("channels %q", text)
		}
		return nil
	})
	return text
}

// AwaitOrders waits until each of the given channels of the topic "orders" has the given depth.
func (d *NSQD) AwaitOrders(depth int, channels ...string) {
	d.T.Helper()
	for _, name := range channels {
		Eventually(d.T, PropagationTimeout, "channel "+name+" has the expected depth",
			d.Channel("orders", name, fmt.Sprint("holding ", depth, " queued messages"), func(c ChannelState) bool { return c.Depth == depth }))
	}
}

// NSQDUnderTest returns the value of -against, which selects the nsqd to compare with upstream.
// Comparing upstream with itself shows whether a scenario is deterministic.
func NSQDUnderTest() string { return *Against }

// NSQDBin returns the path of nsqraft's nsqd if which is "ours", otherwise of upstream's.
func NSQDBin(which string) string {
	if which == "ours" {
		return NSQRaftBin("nsqd")
	}
	return UpstreamBin("nsqd")
}

// StartTimeout limits the start of one daemon. It is long because the machine may be busy.
const StartTimeout = time.Minute

// NoFallback is a flag with which nsqraft's nsqd registers only with its configured members. Members
// without an --auth-file ignore the token.
const NoFallback = "--lookupd-token=prevents-the-fallback"

// Unsynced is the flag with which an nsqd acknowledges a publish before it is synced, and queues messages
// in memory unless other flags prevent that. It is upstream's default.
const Unsynced = "--sync-every=2500"

// ReplicaOptional is the flag with which an nsqd with --copies=2 accepts publishes while it has no replica.
const ReplicaOptional = "--copies-required=1"

// An NSQD is an nsqd process, from upstream NSQ or from nsqraft.
type NSQD struct {
	*Process
	TCP  string
	HTTP string // also identifies it in nsqlookupd responses; see Producer.Addr
}

// StartNSQD starts an upstream nsqd that registers with the nsqlookupds at the given TCP addresses,
// and waits until it responds to /ping.
func StartNSQD(t testing.TB, lookupds ...string) *NSQD {
	t.Helper()
	return StartNSQDOf(t, "stock", lookupds...)
}

// StartNSQDOf is like StartNSQD, but which selects the implementation: "stock" or "ours".
func StartNSQDOf(t testing.TB, which string, lookupds ...string) *NSQD {
	t.Helper()
	return StartNSQDWith(t, which, nil, lookupds...)
}

// StartNSQDWith is like StartNSQDOf, with additional flags.
func StartNSQDWith(t testing.TB, which string, flags []string, lookupds ...string) *NSQD {
	t.Helper()
	return StartNSQDBinary(t, NSQDBin(which), flags, lookupds...)
}

// StartNSQDBinary is StartNSQDWith for the executable at bin.
func StartNSQDBinary(t testing.TB, bin string, flags []string, lookupds ...string) *NSQD {
	t.Helper()
	d := &NSQD{TCP: FreeAddr(t), HTTP: FreeAddr(t)}
	args := append([]string{
		"--tcp-address=" + d.TCP, "--http-address=" + d.HTTP,
		"--broadcast-address=127.0.0.1", "--data-path=" + t.TempDir(),
	}, flags...)
	for _, addr := range lookupds {
		args = append(args, "--lookupd-tcp-address="+addr)
	}
	d.Process = NewProcess(t, "nsqd-"+PortOf(d.HTTP), bin, args...)
	d.MustStart()
	AwaitPing(t, d.Process, d.HTTP)
	return d
}

// CreateTopic creates a topic. It may return before nsqd has registered the topic.
func (d *NSQD) CreateTopic(topic string) {
	d.T.Helper()
	MustSend(d.T, "POST", d.HTTP, "/topic/create?topic="+topic, "")
}

// CreateChannel creates a channel of an existing topic.
func (d *NSQD) CreateChannel(topic, channel string) {
	d.T.Helper()
	MustSend(d.T, "POST", d.HTTP, "/channel/create?topic="+topic+"&channel="+channel, "")
}

// Publish publishes one message.
func (d *NSQD) Publish(topic, body string) {
	d.T.Helper()
	MustSend(d.T, "POST", d.HTTP, "/pub?topic="+topic, body)
}

// UseLookupds replaces the nsqlookupds that the running nsqd registers with.
func (d *NSQD) UseLookupds(addrs ...string) {
	d.T.Helper()
	list, err := json.Marshal(addrs)
	if err != nil {
		d.T.Fatal(err)
	}
	MustSend(d.T, "PUT", d.HTTP, "/config/nsqlookupd_tcp_addresses", string(list))
}

// StartNSQAdmin starts an upstream nsqadmin for the nsqlookupds at the given HTTP addresses and
// returns its HTTP address.
func StartNSQAdmin(t testing.TB, lookupds ...string) string {
	t.Helper()
	addr := FreeAddr(t)
	args := []string{"--http-address=" + addr}
	for _, l := range lookupds {
		args = append(args, "--lookupd-http-address="+l)
	}
	p := NewProcess(t, "nsqadmin", UpstreamBin("nsqadmin"), args...)
	p.MustStart()
	AwaitPing(t, p, addr)
	return addr
}

// AwaitPing waits up to StartTimeout until p responds to /ping at addr with status 200, and
// passes HandlesSignals.
func AwaitPing(t testing.TB, p *Process, addr string) {
	t.Helper()
	Eventually(t, StartTimeout, p.Name+" responds to /ping", func() error {
		if err := p.Alive(); err != nil {
			return err
		}
		a, err := Request("GET", addr, "/ping", "")
		if err != nil {
			return err
		}
		if a.Status != http.StatusOK {
			return fmt.Errorf("status %d: %s", a.Status, a.Body)
		}
		return HandlesSignals(p.Bin, addr)
	})
}

// RunTool runs the upstream utility app and returns its stdout. It fails the test unless the
// utility exits with status 0 within the given time.
func RunTool(t testing.TB, within time.Duration, app string, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	cmd := exec.CommandContext(ctx, UpstreamBin(app), args...)
	cmd.SysProcAttr = host.DieWithParent()
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		t.Fatalf("%s %s: %v\nstdout: %s\nstderr: %s", app, strings.Join(args, " "), err, &stdout, &stderr)
	}
	return stdout.String()
}

// RepeatFlag returns one flag=value argument for each of values.
func RepeatFlag(flag string, values []string) []string {
	var args []string
	for _, v := range values {
		args = append(args, flag+"="+v)
	}
	return args
}

// PortOf returns the port of host:port.
func PortOf(addr string) string { return addr[strings.LastIndexByte(addr, ':')+1:] }

// Backlog returns the number of unfinished messages of a channel: its queued, in-flight and
// deferred messages, plus the depth of the topic.
//
// A /stats response is not a snapshot. Upstream nsqd reads the in-flight count, the channel's depth
// and the topic's depth in that order, so it misses messages that move on between the readings.
// Backlog therefore returns 0 only after one empty response for each of those three stages.
func Backlog(d *NSQD, topic, channel string) (n int, err error) {
	for range 3 {
		if n, err = reportedBacklog(d, topic, channel); n > 0 || err != nil {
			break
		}
	}
	return n, err
}

// reportedBacklog returns the Backlog according to one /stats response.
func reportedBacklog(d *NSQD, topic, channel string) (n int, err error) {
	var stats struct {
		Topics []struct {
			Depth    int
			Channels []struct {
				Name     string `json:"channel_name"`
				Depth    int
				InFlight int `json:"in_flight_count"`
				Deferred int `json:"deferred_count"`
			}
		}
	}
	if err := Get(d.HTTP, "/stats?format=json&topic="+topic, &stats); err != nil {
		return 0, err
	}
	for _, t := range stats.Topics {
		n += t.Depth
		for _, c := range t.Channels {
			if c.Name == channel {
				n += c.Depth + c.InFlight + c.Deferred
			}
		}
	}
	return n, nil
}

// AwaitDrained waits until the Backlog of each of channels is 0. There is no overall timeout,
// because the speed depends on the disk. The test fails if the backlog does not shrink for a
// minute.
func AwaitDrained(t testing.TB, d *NSQD, topic string, channels ...string) {
	t.Helper()
	for least := math.MaxInt; least > 0; time.Sleep(10 * time.Millisecond) {
		Eventually(t, time.Minute, "the backlog shrinks", func() error {
			left := 0
			for _, channel := range channels {
				n, err := Backlog(d, topic, channel)
				if err != nil {
					return err
				}
				left += n
			}
			if left >= least {
				return fmt.Errorf("%d messages are left", left)
			}
			least = left
			return nil
		})
	}
}

// A ChannelState is a channel's entry in nsqd's /stats.
type ChannelState struct {
	Name     string `json:"channel_name"`
	Depth    int    `json:"depth"`
	InFlight int    `json:"in_flight_count"`
	Deferred int    `json:"deferred_count"`
	Messages int    `json:"message_count"`
	Clients  int    `json:"client_count"`
}

// Channel returns a check that the channel exists on d and that its state satisfies the predicate
// is. The argument what describes the expected state in the error.
func (d *NSQD) Channel(topic, channel, what string, is func(ChannelState) bool) func() error {
	return func() error {
		var stats struct {
			Topics []struct {
				Channels []ChannelState `json:"channels"`
			} `json:"topics"`
		}
		if err := Get(d.HTTP, "/stats?format=json&topic="+url.QueryEscape(topic)+"&channel="+url.QueryEscape(channel), &stats); err != nil {
			return err
		}
		for _, t := range stats.Topics {
			switch {
			case len(t.Channels) == 0:
			case is(t.Channels[0]):
				return nil
			default:
				return fmt.Errorf("%s/%s on %s is not %s: %+v", topic, channel, d.Name, what, t.Channels[0])
			}
		}
		return fmt.Errorf("no channel %s/%s on %s", topic, channel, d.Name)
	}
}

// Empty returns a check that the channel has received exactly n messages and that all of them are
// finished. It does not empty the channel.
func (d *NSQD) Empty(topic, channel string, n int) func() error {
	return d.Channel(topic, channel, fmt.Sprintf("done with %d messages", n), func(c ChannelState) bool {
		return c.Messages == n && c.Depth+c.InFlight+c.Deferred == 0
	})
}

// Take waits until the channel's depth is n, consumes n messages with upstream nsq_tail and returns
// the lines of its output. nsq_tail exits without finishing the last message, so that message is
// delivered again.
func (d *NSQD) Take(topic, channel string, n int) []string {
	d.T.Helper()
	Eventually(d.T, ToolTimeout, "the messages are queued", d.Channel(topic, channel, fmt.Sprintf("at depth %d", n), func(c ChannelState) bool { return c.Depth == n }))
	if n == 0 {
		return nil
	}
	out := RunTool(d.T, ToolTimeout, "nsq_tail", "--nsqd-tcp-address="+d.TCP, "--topic="+topic, "--channel="+channel, fmt.Sprint("-n=", n))
	return strings.Split(strings.TrimSuffix(out, "\n"), "\n")
}

// ReplaceCrashedNSQD registers an nsqd with n, kills it, and starts an empty one at its address.
// The registry then reports a possible loss.
func ReplaceCrashedNSQD(t testing.TB, n *Node) {
	t.Helper()
	d := StartNSQDOf(t, "ours", n.TCP)
	d.Publish("replaced", "x")
	Eventually(t, ReadyTimeout, "the nsqd is registered", Listed([]string{n.HTTP}, "replaced", d.HTTP))
	d.Kill()
	d.Restart("--data-path=" + t.TempDir())
}
