package presence

import (
	"testing"
	"time"

	"nsqraft/fsm"
	"nsqraft/internal/api/replicaset"
	"nsqraft/internal/api/replicaset/stored"
)

func TestStatusNamesTheLatestNSQDAtTheAddressOfAFailover(t *testing.T) {
	now := time.Now()
	successor := replicaset.Config{Primary: replicaset.Member{ID: "N", Address: "a:4151"}, Epoch: 1, State: replicaset.Degraded, Started: now, Changed: now}
	for _, tt := range []struct {
		name string
		log  log
		want string
	}{
		{"the primary is registered", log{fsm.OpenSession(1, nsqd("A", "a"))}, "A"},
		{"the primary is absent", log{absence("A", "a", now)}, "A"},
		{"a replacement is registered", log{absence("A", "a", now), fsm.OpenSession(1, nsqd("N", "a"))}, "N"},
		{"a replacement has no ID", log{fsm.OpenSession(1, nsqd("", "a"))}, ""},
		{"a replacement has disconnected", log{absence("A", "a", now.Add(time.Second)), stored.Mutation("N", 0, successor)}, "N"},
		{"a replacement without replication is absent", log{absence("N", "a", now)}, "N"},
	} {
		r := apply(fsm.New(), record(replicaset.FailedOver, now, replicaset.Failover{}))
		if got := statusOf(apply(r, tt.log...).View(), now).NSQDIDs["a:4151"]; got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
