package conformance

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// TestNewNSQDsInheritPauses pauses a channel and a topic. An nsqd that creates them later must
// create them paused, unless they have been unpaused.
func TestNewNSQDsInheritPauses(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	first := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	for _, topic := range []string{"orders", "mails"} {
		first.CreateTopic(topic)
		first.CreateChannel(topic, "billing")
		first.CreateChannel(topic, "archive")
		harness.Eventually(t, harness.PropagationTimeout, topic+" is registered", func() error {
			return wantNames(c.Nodes[0].HTTP, "/channels?topic="+topic, "archive", "billing")
		})
	}
	do := func(args ...string) {
		t.Helper()
		if code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), args...); code != 0 {
			t.Fatalf("nsqctl %v exited with %d, want 0:\n%s%s", args, code, stdout, stderr)
		}
	}
	// wantNewNSQDPaused starts an nsqd, creates both topics on it, and checks which queues are
	// paused.
	wantNewNSQDPaused := func(want string) {
		t.Helper()
		d := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
		harness.Eventually(t, harness.PropagationTimeout, "the nsqd has connected to an nsqlookupd", d.Logs("peer info", 0))
		d.Publish("mails", "message")
		d.Publish("orders", "message")
		harness.Eventually(t, harness.PropagationTimeout, "the paused queues are "+want, func() error {
			got, err := pausedOn(d)
			if err == nil && got != want {
				err = fmt.Errorf("the paused queues are %q, want %q", got, want)
			}
			return err
		})
	}
	do("channel", "pause", "orders", "billing")
	do("topic", "pause", "mails")
	wantNewNSQDPaused("mails orders/billing")
	do("channel", "unpause", "orders", "billing")
	do("topic", "unpause", "mails")
	wantNewNSQDPaused("")
}

// pausedOn returns the paused topics and channels of an nsqd. It returns an error unless the nsqd
// has four channels.
func pausedOn(d *harness.NSQD) (string, error) {
	var stats struct {
		Topics []struct {
			Name     string `json:"topic_name"`
			Paused   bool   `json:"paused"`
			Channels []struct {
				Name   string `json:"channel_name"`
				Paused bool   `json:"paused"`
			} `json:"channels"`
		} `json:"topics"`
	}
	if err := harness.Get(d.HTTP, "/stats?format=json", &stats); err != nil {
		return "", err
	}
	var paused []string
	channels := 0
	for _, topic := range stats.Topics {
		if topic.Paused {
			paused = append(paused, topic.Name)
		}
		for _, c := range topic.Channels {
			channels++
			if c.Paused {
				paused = append(paused, topic.Name+"/"+c.Name)
			}
		}
	}
	if channels != 4 {
		return "", fmt.Errorf("%d channels, want 4", channels)
	}
	slices.Sort(paused)
	return strings.Join(paused, " "), nil
}

// TestWriteLookupOmitsADrainingNSQD looks up with ?access=w while one nsqd drains. /nodes reports
// the drain, and the lookup omits the nsqd until it restarts.
func TestWriteLookupOmitsADrainingNSQD(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	near := harness.StartNSQDWith(t, "ours", []string{"--topology-zone=here"}, harness.TCPAddrs(c.Nodes)...)
	far := harness.StartNSQDWith(t, "ours", []string{"--topology-zone=there"}, harness.TCPAddrs(c.Nodes)...)
	near.CreateTopic("orders")
	near.CreateChannel("orders", "c")
	near.Publish("orders", "message")
	toWrite := func(query string, want ...string) func() error {
		return func() error {
			for _, n := range c.Nodes {
				l, err := harness.LookupOf(n.HTTP, query+"&access=w")
				if err != nil {
					return err
				}
				var got []string
				for _, p := range l.Producers {
					got = append(got, p.Addr())
				}
				if !slices.Equal(got, want) {
					return fmt.Errorf("%s lists %v, want %v", n.HTTP, got, want)
				}
			}
			return nil
		}
	}
	// Both nsqds are on this host, so the one that has the topic is listed first. Any nsqd
	// qualifies for a new topic.
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd with the topic is listed first", toWrite("orders", near.HTTP, far.HTTP))
	consumer, err := harness.DialV2(near.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	if err := consumer.Do("SUB orders c\n"); err != nil {
		t.Fatal(err)
	}
	io.WriteString(consumer, "RDY 1\n")
	if _, err := consumer.Next(harness.ReplyTimeout); err != nil { // the message stays in flight, which prolongs the drain
		t.Fatal(err)
	}
	harness.MustSend(t, "PUT", near.HTTP, "/config/drain", "true")
	harness.Eventually(t, harness.PropagationTimeout, "the draining nsqd is omitted", toWrite("orders", far.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "an unknown topic lists the other nsqd", toWrite("unheard-of", far.HTTP))
	harness.Eventually(t, harness.PropagationTimeout, "all members report the drain", func() error {
		for _, n := range c.Nodes {
			if body := harness.MustSend(t, "GET", n.HTTP, "/nodes", ""); strings.Count(body, `"state":"draining"`) != 1 {
				return fmt.Errorf("%s: %s", n.HTTP, body)
			}
		}
		return nil
	})
	near.Kill()
	near.MustStart()
	harness.Eventually(t, harness.PropagationTimeout, "the restarted nsqd is listed again", toWrite("orders", near.HTTP, far.HTTP))
	if a, err := harness.Request("GET", c.Nodes[0].HTTP, "/lookup?topic=orders&access=x", ""); err != nil || a.Status != http.StatusBadRequest || !strings.Contains(string(a.Body), "INVALID_ARG_ACCESS") {
		t.Errorf("?access=x returned %d %s, %v; want 400 INVALID_ARG_ACCESS", a.Status, a.Body, err)
	}
}

// TestNSQDFollowsMembershipChanges starts an nsqd with --lookupd-follow and the address of one
// member. It then stops that member and removes another.
func TestNSQDFollowsMembershipChanges(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	t.Parallel()
	c := harness.StartCluster(t)
	d := harness.StartNSQDWith(t, "ours", []string{"--lookupd-follow"}, c.Nodes[0].TCP)
	registeredWith := func(want ...string) func() error {
		return func() error {
			var got []string
			if err := json.Unmarshal([]byte(harness.MustSend(t, "GET", d.HTTP, "/config/nsqlookupd_tcp_addresses", "")), &got); err != nil {
				return err
			}
			slices.Sort(want)
			slices.Sort(got)
			if !slices.Equal(got, want) {
				return fmt.Errorf("the nsqd registers with %v, want %v", got, want)
			}
			return nil
		}
	}
	harness.Eventually(t, harness.ReadyTimeout, "the nsqd discovers the other members", registeredWith(harness.TCPAddrs(c.Nodes)...))
	d.CreateTopic("orders")
	c.Nodes[0].MustStop()
	harness.Eventually(t, harness.PropagationTimeout, "the nsqd is listed while its configured member is down", harness.Listed(harness.HTTPAddrs(c.Nodes[1:]), "orders", d.HTTP))
	d.MustStop()
	harness.Eventually(t, harness.PropagationTimeout, "the stopped nsqd is not listed", func() error {
		if harness.Listed(harness.HTTPAddrs(c.Nodes[1:2]), "orders", d.HTTP)() == nil {
			return errors.New("it is still listed")
		}
		return nil
	})
	d.MustStart()
	harness.Eventually(t, harness.PropagationTimeout, "the restarted nsqd registers with the discovered members", harness.Listed(harness.HTTPAddrs(c.Nodes[1:]), "orders", d.HTTP))
	c.Nodes[0].MustStart()
	c.WaitHealthy()
	if code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes[1:]), "cluster", "remove", c.Nodes[2].ID, "--yes"); code != 0 {
		t.Fatalf("nsqctl cluster remove exited with %d, want 0:\n%s%s", code, stdout, stderr)
	}
	harness.Eventually(t, 30*time.Second, "the nsqd drops the removed member", registeredWith(c.Nodes[0].TCP, c.Nodes[1].TCP))
}
