package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// wantMismatches checks which members differ according to each of the members ids.
func (c *testCluster) wantMismatches(want string, ids ...string) {
	c.t.Helper()
	for _, id := range ids {
		if got := fmt.Sprint(c.nodes[id].Stats().RegistryMismatches); got != want {
			c.t.Errorf("%s reports the mismatches %s, want %s", id, got, want)
		}
	}
}

func TestOnlyAMajorityOfAllVotersOutvotesAMember(t *testing.T) {
	type hashes = map[raft.ServerID]registryHashes
	for _, tt := range []struct {
		name   string
		hashes hashes
		want   raft.ServerID
	}{
		{"equal", hashes{"a": {5: 1}, "b": {5: 1}, "c": {5: 1}}, ""},
		{"one differs", hashes{"a": {5: 2}, "b": {5: 1}, "c": {5: 1}}, "a"},
		{"all differ", hashes{"a": {5: 1}, "b": {5: 2}, "c": {5: 3}}, ""},
		{"a silent voter", hashes{"a": {5: 2}, "b": {5: 0}}, ""},
		{"equal hashes at different indexes", hashes{"a": {5: 2}, "b": {5: 1}, "c": {6: 1}}, ""},
		{"a lagging voter decides", hashes{"a": {5: 2, 9: 4}, "b": {5: 1, 9: 3}, "c": {5: 1}}, "a"},
		{"equal again", hashes{"a": {5: 2, 9: 3}, "b": {5: 1, 9: 3}, "c": {5: 1}}, ""},
		{"a non-voter has no vote", hashes{"a": {5: 2}, "b": {5: 1}, "new": {5: 2}}, ""},
		{"a non-voter differs", hashes{"a": {5: 1}, "b": {5: 1}, "new": {5: 2}}, "new"},
	} {
		poll := hashPoll{voters: []raft.ServerID{"a", "b", "c"}, hashes: tt.hashes}
		for _, id := range []raft.ServerID{"a", "b", "c", "new"} {
			if _, got := poll.outvoted(id); got != (id == tt.want) {
				t.Errorf("%s: outvoted(%s) is %v, want %v", tt.name, id, got, !got)
			}
		}
	}
}

// A diverged leader of 0.6.0 tells a healthy member that it has diverged.
func TestHealthyMemberSurvivesTheAccusationOfALeader(t *testing.T) {
	t.Parallel()
	inCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.followers()[0]
		n.duties.verifyDivergence(t.Context(), n.View().Index())
		time.Sleep(3 * time.Second)
		if len(n.failed) > 0 {
			t.Errorf("%s failed: %v", n.id, <-n.failed)
		}
		c.wantMismatches("[]", c.ids...)
	})
}
