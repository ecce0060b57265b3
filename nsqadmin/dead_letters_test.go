package nsqadmin_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"nsqraft/internal/api/policy"
	"nsqraft/internal/testing/nsqtest"
	"nsqraft/internal/testing/nsqtest/lookupdtest"
	"nsqraft/internal/testing/nsqtest/nsqdtest"
	"nsqraft/nsqadmin"
	"nsqraft/nsqadmin/internal/testkit"
)

const deadLettersPath = "/dead-letters?topic=dead"

func wantPage(t *testing.T, page testkit.Response, texts ...string) {
	t.Helper()
	_, main, _ := strings.Cut(page.Body, "<main")
	for _, text := range texts {
		if !strings.Contains(main, text) {
			t.Fatalf("the page with status %d lacks %q: %s", page.Status, text, main)
		}
	}
}

// startOnNSQD returns an nsqadmin whose View does not follow changes of the nsqd.
func startOnNSQD(t *testing.T, nsqd string) *testkit.Instance {
	in := testkit.Start(t, func(o *nsqadmin.Options) {
		o.NSQDHTTPAddresses = []string{nsqd}
		o.PollInterval = time.Minute
	})
	in.Await("/api/topics/dead", "the nsqd", testkit.Contains(nsqd))
	return in
}

func TestDeadLetterDeletionLeavesAnNSQDThatWasNotCounted(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		lookupd := lookupdtest.Start(t)
		a, b := nsqdtest.Start(t, lookupd.TCP), nsqdtest.Start(t)
		b.Publish("dead", "older")
		a.Publish("dead", "counted")
		in := testkit.StartWith(t, lookupd.HTTP)
		in.Await(deadLettersPath, "the message", testkit.Contains("Delete all 1"))
		page := in.Do("POST", deadLettersPath, "action=delete-all", asForm)
		a.Publish("dead", "newer")
		in.Via("http://"+b.HTTP).Do("PUT", "/config/nsqlookupd_tcp_addresses", `["`+lookupd.TCP+`"]`)
		lookupd.AwaitProducers("dead", 2)
		wantPage(t, in.Do("POST", deadLettersPath, confirmed(page, ""), asForm), "Deleted 1 message.", "were not counted")
		wantPage(t, in.Await(deadLettersPath, "the others", testkit.Contains("Delete all 2")), ">older<", ">newer<")
	})
}

func TestDeadLetterDeletionPlansAgainAfterTheConfirmation(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		for channel, want := range map[string]string{"work": "topic dead holds live messages", "kept": "have changed since the confirmation"} {
			n := nsqdtest.StartWithPolicies(t, policy.Policy{Selector: policy.Selector{Topic: "dead", Channel: "work"}, MaxAttempts: 1, DeadLetterTopic: "last"})
			n.Publish("dead", "1")
			in := startOnNSQD(t, n.HTTP)
			page := in.Do("POST", deadLettersPath, "action=delete-all", asForm)
			n.Post("/channel/create?topic=dead&channel="+channel, "")
			wantPage(t, in.Do("POST", deadLettersPath, confirmed(page, ""), asForm), want)
			n.AwaitChannel("dead", channel, func(c nsqdtest.Channel) bool { return c.Depth == 1 })
		}
	})
}

// The messages in the topic's own queue also belong to the other channels.
func TestDeadLettersOfOneOfSeveralChannelsOmitTheTopicQueue(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		n := nsqdtest.Start(t)
		n.Post("/topic/create?topic=dead", "")
		n.Post("/channel/create?topic=dead&channel=a", "")
		n.Post("/channel/create?topic=dead&channel=b", "")
		n.Publish("dead", "1")
		n.AwaitChannel("dead", "a", func(c nsqdtest.Channel) bool { return c.Depth == 1 })
		n.Post("/topic/pause?topic=dead", "")
		n.Publish("dead", "2")
		page := startOnNSQD(t, n.HTTP).Do("POST", deadLettersPath, "action=delete-all", asForm)
		wantPage(t, page, "Delete 1 message of dead?", "Only those in a are selected.")
	})
}

func TestRedriveConfirmationEstimatesTheDiscardedMessages(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		nsqd := testkit.StubDaemon(t, map[string]string{
			"/info": `{"version":"1.3.0"}`,
			"/stats": `{"health":"OK","topics":[{"topic_name":"dead","depth":5},{"topic_name":"t","channels":[
			{"channel_name":"c","policy":{"applied":{"topic":"t","max_depth":3,"overflow":"drop-oldest"}}}]}]}`,
			"/dead-letters/counts": `{"groups":[{"topic":"t","channel":"c","reason":"attempts","count":5}]}`,
		})
		wantPage(t, startOnNSQD(t, nsqd).Do("POST", deadLettersPath, "action=redrive-all", asForm), "t/c may discard about 2 messages")
	})
}

func TestRedriveThatNSQDDeniesNamesTheRoleAdmin(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "users.toml")
		if err := os.WriteFile(file, []byte(`anonymous = "publisher"`), 0o600); err != nil {
			t.Fatal(err)
		}
		n := nsqdtest.StartWithRoles(t, file)
		n.Publish("dead", "1")
		in := startOnNSQD(t, n.HTTP)
		wantPage(t, in.Get(deadLettersPath), "role operator is required")
		wantPage(t, in.Do("POST", deadLettersPath, "action=redrive-all", asForm), "role admin is required")
	})
}
