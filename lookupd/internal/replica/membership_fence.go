package replica

import (
	"context"
	"fmt"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// This file keeps a delayed request for a membership or leadership change from overriding a later change. "Delayed
// writes" in lookupd/DESIGN.md has the argument.

// fenceKey is the gRPC metadata key of a request's fence. Versions up to 0.12.0 neither send nor read it.
const fenceKey = "change-fence"

// A staleFence is the error for a request whose fence is not the leader's current one. Its text is the current one.
type staleFence string

func (f staleFence) Error() string { return string(f) }

// sendFenced calls send, which requests a change from the leader, until the leader accepts the fence in its context.
// It returns the gRPC error of the last call. The first call only obtains the fence.
func sendFenced(ctx context.Context, send func(context.Context) error) error {
	for fence := "none"; ; {
		err := send(metadata.AppendToOutgoingContext(ctx, fenceKey, fence))
		if status.Code(err) != codes.AlreadyExists {
			return err
		}
		fence = status.Convert(err).Message()
	}
}

// checkFence returns an error if the request of ctx has ended, or if a change has begun since its fence was issued.
func (q *quorum) checkFence(ctx context.Context) error {
	current := fmt.Sprint(q.raft.CurrentTerm(), "/", q.changesBegun.Load())
	if sent := metadata.ValueFromIncomingContext(ctx, fenceKey); len(sent) > 0 && sent[0] != current {
		return staleFence(current)
	}
	return ctx.Err()
}

// beginChange is like checkFence, but also invalidates all issued fences if it succeeds. The caller must have selected
// the instance to change, and must not wait for anything before it starts the change.
func (q *quorum) beginChange(ctx context.Context) error {
	err := q.checkFence(ctx)
	if err == nil {
		q.changesBegun.Add(1)
	}
	return err
}
