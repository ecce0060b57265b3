//go:build system

package localcluster

import (
	"encoding/json"
	"testing"
)

// The leader must keep its term with real Raft timeouts, which requires an idle machine.
func TestCutBetweenFollowersKeepsTheLeader(t *testing.T) {
	t.Parallel()
	c := start(t, func(cfg *Config) {
		cfg.Programs = map[string]Program{"nsqlookupd": {Args: []string{"--raft-timing=wan"}}}
	})
	l := leader(t, c)
	followers := without(c.Lookupds(), l)
	one, other := followers[0].Name, followers[1].Name
	c.Shape(map[Link]Shape{{one, other}: {Cut: true}, {other, one}: {Cut: true}})
	before, err := c.Status(waitContext(t), l)
	must(t, err)
	reaches := func(from, to *Process) bool {
		body, err := c.ok(waitContext(t), from, "GET", "/cluster")
		must(t, err)
		var view struct {
			Members []struct{ ID, Role string }
		}
		must(t, json.Unmarshal(body, &view))
		for _, m := range view.Members {
			if m.ID == to.Name {
				return m.Role != "unreachable"
			}
		}
		t.Fatalf("%s has no member %s: %s", from.Name, to.Name, body)
		return false
	}
	if reaches(followers[0], followers[1]) || reaches(followers[1], followers[0]) || !reaches(followers[0], l) || !reaches(l, followers[1]) {
		t.Error("want only the link between the two followers cut")
	}
	for _, p := range c.Lookupds() {
		must(t, c.Write(waitContext(t), p))
	}
	after, err := c.Status(waitContext(t), l)
	must(t, err)
	if !after.Leads || after.Term != before.Term {
		t.Errorf("the leader's status changed from %+v to %+v, want the same leader and term", before, after)
	}
}
