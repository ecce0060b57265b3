package workload

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"nsqraft/internal/ctxtime"
	"nsqraft/internal/drill/history"
)

const (
	// delayedTimeout exceeds the time after which a member answers a write with 504.
	delayedTimeout = 10 * time.Second
	// deletionInterval is short, so that a member's next batch probably has a deletion.
	deletionInterval = 2 * time.Millisecond
)

// DelayDeletions deletes names through the member delayed while inject makes that member unable to send. It repeats
// the deletions through the member connected, and creates the names. It then calls heal, and records
// the lookups that show whether the names have survived.
//
// timedOut reports whether a deletion returned 504. Only the batch that the member has in flight does, and that may
// hold other writes.
func (w *Workload) DelayDeletions(ctx context.Context, delayed, connected string, inject, heal func() error) (timedOut bool, err error) {
	r := &pendingRace{w: w, client: w.rec.Client()}
	if r.connected, err = w.member(connected); err != nil {
		return false, err
	}
	member, err := w.member(delayed)
	if err != nil {
		return false, err
	}
	node := member.Node
	node.MinTimeout = max(node.MinTimeout, delayedTimeout)
	r.partitioned = &daemon{node, newAPI(node)}
	defer r.partitioned.api.close()

	channels := []string{"", pendingChannel, "", pendingChannel} // of each client; "" deletes the topic
	statuses, errs := make([]int, len(channels)), make([]error, len(channels))
	injecting, injected := context.WithCancel(ctx)
	var clients sync.WaitGroup
	for i, channel := range channels {
		topic := r.newTopic()
		pause := deletionInterval << (2 * i) // with equal pauses, all deletions would share every second batch
		clients.Go(func() { statuses[i], errs[i] = r.deleteUntilDelayed(ctx, injecting, topic, channel, pause) })
	}
	ctxtime.Sleep(ctx, confirmInterval)
	err = inject()
	injected()
	clients.Wait()
	if err = errors.Join(err, errors.Join(errs...), heal()); err != nil {
		return false, err
	}
	r.lookUp(ctx)
	return slices.Contains(statuses, http.StatusGatewayTimeout), ctx.Err()
}

// deleteUntilDelayed deletes a name, with pauses, until a deletion fails or has begun after injecting was done. It then
// repeats the deletion through the connected member, and creates the name. status is that of the last delayed request.
func (r *pendingRace) deleteUntilDelayed(
	ctx, injecting context.Context, topic, channel string, pause time.Duration,
) (status int, err error) {
	deletion, path := history.Op{Kind: history.DeleteTopic, Client: r.w.rec.Client(), Topic: topic}, "/topic/delete"
	if channel != "" {
		deletion.Kind, deletion.Channel, path = history.DeleteChannel, channel, "/channel/delete"
	}
	for more := true; more; {
		beforeFault := ctxtime.Sleep(injecting, pause)
		op := r.w.post(ctx, r.partitioned, path, deletion, "")
		status, more = op.Status, beforeFault && op.Outcome == history.Done
	}
	r.w.post(ctx, r.connected, path, deletion, "") // the checker accepts any outcome
	create := history.Op{Kind: history.CreateChannel, Client: deletion.Client, Topic: topic, Channel: pendingChannel}
	if op := r.w.post(ctx, r.connected, "/channel/create", create, ""); op.Outcome != history.Done {
		return 0, fmt.Errorf("%s %s at %s: %s", op.Kind, topic, op.Node, op.Error)
	}
	return status, nil
}
