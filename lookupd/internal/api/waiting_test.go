package api

import (
	"testing"

	"nsqraft/internal/api/wire"
	"nsqraft/lookupd/internal/testkit"
)

func TestOnlyAConsumerThatFindsNoNSQDIsWaiting(t *testing.T) {
	for _, c := range []struct {
		request, topic string
		want           bool
	}{
		{"/lookup?topic=new", "new", true},
		{"/lookup?topic=empty", "empty", true},
		{"/lookup?topic=new&max_stale=0s", "new", true},
		{"/lookup?topic=t", "t", false},
		{"/lookup?topic=t&index=0", "t", false},
		{"/lookup?topic=", "new", false},
		{"/lookup?topic=*", "new", false},
		{"/lookup?topic=new&inspect=true", "new", false},
		{"/lookup?topic=new&access=w", "new", false},
		{"/channels?topic=new", "new", false},
		{"/topics", "new", false},
		{"/topics?pattern=%5En&channel=archive", "new", true},
		{"/topics?pattern=%5Ex&channel=archive", "new", false},
	} {
		reg := testkit.NewRegistry()
		fill(t, reg)
		a, handler := newTestAPI(reg)
		testkit.Request(handler, "GET "+c.request)
		if got := a.consumers.Awaited(&wire.TopicSettings{Name: c.topic}); got != c.want {
			t.Errorf("after %s, %s is awaited: %t", c.request, c.topic, got)
		}
	}
}
