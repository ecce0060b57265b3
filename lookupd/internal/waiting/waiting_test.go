package waiting

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/api/wire"
)

func topic(name string, channels ...string) *wire.TopicSettings {
	settings := &wire.TopicSettings{Name: name}
	for _, c := range channels {
		settings.Channels = append(settings.Channels, wire.ChannelSettings{Name: c})
	}
	return settings
}

func TestWaitCoversItsTopicsUntilItExpires(t *testing.T) {
	for name, c := range map[string]struct {
		wait  Wait
		topic *wire.TopicSettings
		want  bool
	}{
		"the topic":                {Wait{Topic: "t"}, topic("t", "c"), true},
		"another topic":            {Wait{Topic: "t"}, topic("tt"), false},
		"an ephemeral topic":       {Wait{Topic: "t#ephemeral"}, topic("t#ephemeral"), false},
		"an invalid name":          {Wait{Topic: "*"}, topic("*"), false},
		"a match":                  {Wait{Pattern: "^lo", Channel: "c"}, topic("logs", "other"), true},
		"no match":                 {Wait{Pattern: "^lo", Channel: "c"}, topic("blog"), false},
		"a match with the channel": {Wait{Pattern: "^lo", Channel: "c"}, topic("logs", "c"), false},
		"an ephemeral channel":     {Wait{Pattern: "^lo", Channel: "c#ephemeral"}, topic("logs"), false},
		"an invalid pattern":       {Wait{Pattern: "(", Channel: "c"}, topic("logs"), false},
		"an oversized pattern":     {Wait{Pattern: strings.Repeat("x", maxPatternSize+1), Channel: "c"}, topic("logs"), true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := NewList()
				l.Note(c.wait)
				time.Sleep(renewal - time.Second)
				l.Note(c.wait) // too soon to count as a change
				time.Sleep(wire.RetentionPeriod)
				if got := l.Awaited(c.topic); got != c.want {
					t.Errorf("a period after the last poll, Awaited is %t", got)
				}
				time.Sleep(renewal)
				if l.Awaited(c.topic) {
					t.Error("the wait has not expired")
				}
			})
		})
	}
}

func TestFullListAwaitsEveryTopicAndRecovers(t *testing.T) {
	for limit, wait := range map[int]func(string) Wait{
		maxTopics:   func(name string) Wait { return Wait{Topic: name} },
		maxPatterns: func(name string) Wait { return Wait{Pattern: name, Channel: "c"} },
	} {
		synctest.Test(t, func(t *testing.T) {
			l := NewList()
			for i := range limit {
				l.Note(wait(fmt.Sprint("t", i)))
			}
			time.Sleep(renewal)
			l.Note(wait("t0"))
			if l.Awaited(topic("other")) {
				t.Errorf("%d waits and a renewal cover an unrelated topic", limit)
			}
			for i := range 10 {
				l.Note(wait(fmt.Sprint("late", i)))
			}
			if size := len(l.topics) + len(l.patterns); !l.Awaited(topic("late9")) || size != limit+1 {
				t.Errorf("beyond %d waits, the list has %d, and the last is covered: %t", limit, size, l.Awaited(topic("late9")))
			}

			time.Sleep(lifetime)
			l.Note(wait("next"))
			if l.Awaited(topic("other")) || len(l.topics)+len(l.patterns) != 1 {
				t.Errorf("after their expiry, %d waits remain", len(l.topics)+len(l.patterns))
			}
		})
	}
}

func TestListsExchangeTheirChangesInPartsAndThenRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := NewList(), NewList()
		for i := range 100 {
			a.Note(Wait{Topic: fmt.Sprint("t", i)})
		}
		pass := func(from, to *List) (parts int) {
			for version := uint64(0); version < from.Version(); parts++ {
				var entries []Entry
				entries, version = from.Since(version, 200)
				time.Sleep(time.Millisecond)
				for _, e := range entries {
					to.Add(e)
				}
			}
			return parts
		}

		if parts := pass(a, b); parts < 9 {
			t.Errorf("100 waits were passed in %d parts of 200 bytes", parts)
		}
		for i := range 100 {
			if !b.Awaited(topic(fmt.Sprint("t", i))) {
				t.Errorf("wait %d was not passed", i)
			}
		}
		before := a.Version()
		pass(b, a)
		if a.Version() != before {
			t.Error("the waits changed the list from which they came")
		}
	})
}
