package drill

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/env"
	"nsqraft/internal/drill/history"
)

// An orderedCluster lists the newest nsqd of a topic first, until a member's listing changes.
type orderedCluster struct {
	*fakeCluster
	before, after []string
	changes       map[string]time.Time // by member
}

func (c *orderedCluster) CreateTopic(_ context.Context, nsqd, _ string) error {
	c.before = slices.Insert(c.before, 0, nsqd+":1")
	return nil
}

func (c *orderedCluster) AwaitProducers(ctx context.Context, member, _ string, want func([]string) bool) error {
	for ctxtime.Sleep(ctx, statusInterval) {
		listed := c.before
		if c.changes != nil && time.Now().After(c.changes[member]) {
			listed = c.after
		}
		if want(listed) {
			return nil
		}
	}
	return ctx.Err()
}

func TestFrozenNSQDMustBeListedLastByEveryMember(t *testing.T) {
	last := []string{"nsqd1:1", "nsqd2:1"}
	for name, tt := range map[string]struct {
		after []string
		delay time.Duration // of n3
		want  history.Status
	}{
		"in time": {last, 9 * time.Second, history.Holds},
		"late":    {last, 11 * time.Second, history.Missed},
		"never":   {last, time.Hour, history.Missed},
		"hidden":  {last[:1], 0, history.Missed},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &orderedCluster{fakeCluster: newFakeCluster(), after: tt.after}
			c.onBegin = func(env.Fault) { c.changes = map[string]time.Time{"n3": time.Now().Add(tt.delay)} }
			recorded, err := run(t.Context(), c, c.wired(Options{Drills: []string{"nsqd-pause"}, Dir: t.TempDir()}), c, func(r *history.Recorder) load {
				c.rec = r
				return c
			})
			if err != nil || !slices.Equal(c.begun, []string{"pause nsqd2"}) {
				t.Fatalf("%s: faults %v, error %v; want a pause of nsqd2", name, c.begun, err)
			}
			claims := history.Check(recorded, history.Limits{})
			got := claims[slices.IndexFunc(claims, func(c history.Claim) bool { return c.ID == "available/silent-last" })]
			if got.Status != tt.want {
				t.Errorf("%s: got %+v, want %s", name, got, tt.want)
			}
		})
	}
}
