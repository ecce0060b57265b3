package main

import (
	"regexp"
	"strings"
	"testing"

	"nsqraft/internal/testing/nsqtest"
)

func TestTopicPublishersListsOnlyThoseOfTheTopic(t *testing.T) {
	t.Parallel()
	nsqtest.Simulate(t, func(t *testing.T) {
		l, n := startWithOrders(t, "billing")
		n.PublishAs(t, "checkout-7", "orders")
		n.PublishAs(t, "tracker", "clicks")
		out := outputOf(t, l.HTTP, "topic publishers orders")
		if !regexp.MustCompile(`checkout-7 .* `+n.HTTP+` +0 +1\n`).MatchString(out) || strings.Contains(out, "tracker") {
			t.Errorf("want only checkout-7, with the rate 0 and 1 message, in\n%s", out)
		}
		if out := outputOf(t, l.HTTP, "topic publishers orders -o csv"); !strings.Contains(out, ",connect_ts,published_per_second\n") {
			t.Errorf("want a column for the rate in\n%s", out)
		}
	})
}
