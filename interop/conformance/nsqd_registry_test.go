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

// TestNewNSQDsBeginPaused pauses a channel and a topic where they are; an nsqd that gets them
// later begins with them paused, until they are not.
func TestNewNSQDsBeginPaused(t *testing.T) {
	harness.SkipWithoutOurs(t)
	t.Parallel()
	c := harness.StartCluster(t)
	first := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
	for _, topic := range []string{"orders", "mails"} {
		first.CreateTopic(topic)
		first.CreateChannel(topic, "billing")
		first.CreateChannel(topic, "archive")
		harness.Eventually(t, harness.SeenTimeout, topic+" is known", func() error {
			return wantNames(c.Nodes[0].HTTP, "/channels?topic="+topic, "archive", "billing")
		})
	}
	do := func(args ...string) {
		t.Helper()
		if code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes), args...); code != 0 {
			t.Fatalf("%v ends with %d:\n%s%s", args, code, stdout, stderr)
		}
	}
	// begins starts an nsqd that gets both topics, and says what is to be paused there.
	begins := func(want string) {
		t.Helper()
		d := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
		harness.Eventually(t, harness.SeenTimeout, "it has found the nsqlookupds", d.Logs("peer info", 0))
		d.Publish("mails", "message")
		d.Publish("orders", "message")
		harness.Eventually(t, harness.SeenTimeout, "paused is "+want, func() error {
			got, err := pausedOn(d)
			if err == nil && got != want {
				err = fmt.Errorf("paused is %q, want %q", got, want)
			}
			return err
		})
	}
	do("channel", "pause", "orders", "billing")
	do("topic", "pause", "mails")
	begins("mails orders/billing")
	do("channel", "unpause", "orders", "billing")
	do("topic", "unpause", "mails")
	begins("")
}

// pausedOn returns the topics and channels of an nsqd that are paused, once it has four channels.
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

// TestProducersFindAnNSQDThatTakesMessages asks with ?access=w while one nsqd drains: it is
// known as that, and no more to producers; after a restart it is again.
func TestProducersFindAnNSQDThatTakesMessages(t *testing.T) {
	harness.SkipWithoutOurs(t)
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
					return fmt.Errorf("%s answers %v, want %v", n.HTTP, got, want)
				}
			}
			return nil
		}
	}
	// All are on this host; who has the topic comes first, and one that is new is anybody's.
	harness.Eventually(t, harness.SeenTimeout, "who has the topic comes first", toWrite("orders", near.HTTP, far.HTTP))
	consumer, err := harness.DialV2(near.TCP)
	if err != nil {
		t.Fatal(err)
	}
	defer consumer.Close()
	if err := consumer.Do("SUB orders c\n"); err != nil {
		t.Fatal(err)
	}
	io.WriteString(consumer, "RDY 1\n")
	if _, err := consumer.Next(harness.ReplyTimeout); err != nil { // the message, which it keeps
		t.Fatal(err)
	}
	harness.MustSend(t, "PUT", near.HTTP, "/config/drain", "true")
	harness.Eventually(t, harness.SeenTimeout, "who drains is none for producers", toWrite("orders", far.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "a topic that nobody has can be written to", toWrite("unheard-of", far.HTTP))
	harness.Eventually(t, harness.SeenTimeout, "everybody sees it drain", func() error {
		for _, n := range c.Nodes {
			if body := harness.MustSend(t, "GET", n.HTTP, "/nodes", ""); strings.Count(body, `"state":"draining"`) != 1 {
				return fmt.Errorf("%s: %s", n.HTTP, body)
			}
		}
		return nil
	})
	near.Kill()
	near.MustStart()
	harness.Eventually(t, harness.SeenTimeout, "it takes messages again", toWrite("orders", near.HTTP, far.HTTP))
	if a, err := harness.Request("GET", c.Nodes[0].HTTP, "/lookup?topic=orders&access=x", ""); err != nil || a.Status != http.StatusBadRequest || !strings.Contains(string(a.Body), "INVALID_ARG_ACCESS") {
		t.Errorf("?access=x: %d %s, %v", a.Status, a.Body, err)
	}
}

// TestNSQDsFollowTheMembers replaces the one member that an nsqd was told of.
func TestNSQDsFollowTheMembers(t *testing.T) {
	harness.SkipWithoutOurs(t)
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
				return fmt.Errorf("it registers with %v, want %v", got, want)
			}
			return nil
		}
	}
	harness.Eventually(t, harness.ReadyTimeout, "it finds the others", registeredWith(harness.TCPAddrs(c.Nodes)...))
	d.CreateTopic("orders")
	c.Nodes[0].MustStop()
	harness.Eventually(t, harness.SeenTimeout, "it is listed without the member that it was told of", harness.Listed(harness.HTTPAddrs(c.Nodes[1:]), "orders", d.HTTP))
	d.MustStop()
	harness.Eventually(t, harness.SeenTimeout, "it is not listed while it is down", func() error {
		if harness.Listed(harness.HTTPAddrs(c.Nodes[1:2]), "orders", d.HTTP)() == nil {
			return errors.New("it is")
		}
		return nil
	})
	d.MustStart()
	harness.Eventually(t, harness.SeenTimeout, "after a restart it remembers the others", harness.Listed(harness.HTTPAddrs(c.Nodes[1:]), "orders", d.HTTP))
	c.Nodes[0].MustStart()
	c.WaitHealthy()
	if code, stdout, stderr := harness.NSQCtl(t, harness.HTTPAddrs(c.Nodes[1:]), "cluster", "remove", c.Nodes[2].ID, "--yes"); code != 0 {
		t.Fatalf("remove ends with %d:\n%s%s", code, stdout, stderr)
	}
	harness.Eventually(t, 30*time.Second, "it leaves who is removed", registeredWith(c.Nodes[0].TCP, c.Nodes[1].TCP))
}
