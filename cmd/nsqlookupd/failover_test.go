package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nsqio/go-nsq"

	"nsqraft/internal/admin/localcluster"
	"nsqraft/internal/testing/nsqtest"
)

// This is the product's main job, with the real programs. The test waits only for events, so further
// elections on a slow machine delay it, but cannot fail it.
func TestConsumersFindTheNSQDThroughEachSurvivorOfTheLeader(t *testing.T) {
	c := startCluster(t)
	nsqd := c.NSQDs()[0]
	poll := nsqtest.Poll{Timeout: nsqtest.Timeout, Interval: 10 * time.Millisecond}

	// publish creates a topic with a channel for each member, and a message that is the topic's name.
	publish := func(topic string) {
		post(t, c.URL(nsqd)+"/topic/create?topic="+topic, "")
		for _, member := range c.Lookupds() {
			post(t, c.URL(nsqd)+"/channel/create?topic="+topic+"&channel="+member.Name, "")
		}
		post(t, c.URL(nsqd)+"/pub?topic="+topic, topic)
	}
	// A consistent read includes only committed registrations, and requires a leader.
	awaitCommitted := func(member *localcluster.Process, topic string) {
		poll.NoError(t, func() error { return listsOnly(t.Context(), c, member, "/lookup?consistent=true&topic="+topic, nsqd) })
	}

	publish("before")
	for _, member := range c.Lookupds() {
		awaitCommitted(member, "before")
	}

	var leader *localcluster.Process
	poll.NoError(t, func() (err error) {
		leader, err = c.Leader(t.Context())
		return err
	})
	if err := leader.Kill(); err != nil {
		t.Fatal(err)
	}
	publish("after")

	for _, member := range c.Lookupds() {
		if member == leader {
			continue
		}
		for _, topic := range []string{"before", "after"} {
			awaitCommitted(member, topic)
			if body := consumeOne(t, member.HTTP, topic, member.Name); body != topic {
				t.Errorf("the consumer of %s received %q through %s, want %q", topic, body, member.Name, topic)
			}
		}
	}
}

// startCluster returns three members and an nsqd, which are killed when the test ends.
func startCluster(t *testing.T) *localcluster.Cluster {
	t.Helper()
	c := localcluster.New(localcluster.Config{
		Dir: t.TempDir(), Lookupds: 3, NSQDs: 1, BinDir: nsqtest.Programs(t, "nsqlookupd", "nsqd"),
		FreePorts: true, MinTimeout: nsqtest.Timeout,
	})
	if err := c.Open(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			for _, p := range c.Processes() {
				t.Logf("%s, %v:\n%s", p.Name, p.State(), p.LogEnd(30))
			}
		}
		c.Kill()
	})
	ctx, cancel := context.WithTimeout(t.Context(), nsqtest.Timeout)
	defer cancel()
	if err := c.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return c
}

func post(t *testing.T, url, body string) {
	t.Helper()
	client := http.Client{Timeout: nsqtest.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Post(url, "text/plain", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if text, _ := io.ReadAll(resp.Body); resp.StatusCode != http.StatusOK {
		t.Fatalf("POST %s: %s %s", url, resp.Status, text)
	}
}

// listsOnly returns an error unless nsqd is the only producer in the member's response to target.
func listsOnly(ctx context.Context, c *localcluster.Cluster, member *localcluster.Process, target string, nsqd *localcluster.Process) error {
	producers, err := c.Producers(ctx, member, target)
	if err != nil {
		return err
	}
	if got := slices.Collect(maps.Keys(producers)); !slices.Equal(got, []string{nsqd.TCP}) {
		return fmt.Errorf("%s lists %v at %s, want only %s", member.Name, got, target, nsqd.TCP)
	}
	return nil
}

// consumeOne returns the first message of a go-nsq consumer that knows only one nsqlookupd.
func consumeOne(t *testing.T, lookupd, topic, channel string) string {
	t.Helper()
	config := nsq.NewConfig()
	config.DialTimeout = time.Minute // the longest that go-nsq accepts
	config.ReadTimeout = nsqtest.Timeout
	config.WriteTimeout = nsqtest.Timeout
	config.LookupdPollInterval = time.Second
	var output nsqtest.Output
	config.Logger = slog.New(slog.NewTextHandler(&output, nil))
	consumer, err := nsq.NewConsumer(topic, channel, config)
	if err != nil {
		t.Fatal(err)
	}
	bodies := make(chan string, 1)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error {
		select {
		case bodies <- string(m.Body):
		default: // a redelivery
		}
		return nil
	}))
	defer func() {
		consumer.Stop()
		<-consumer.StopChan
	}()
	if err := consumer.ConnectToNSQLookupd(lookupd); err != nil {
		t.Fatal(err)
	}

	select {
	case body := <-bodies:
		return body
	case <-time.After(nsqtest.Timeout):
		t.Fatalf("no message of %s/%s through %s:\n%s", topic, channel, lookupd, &output)
		return ""
	}
}
