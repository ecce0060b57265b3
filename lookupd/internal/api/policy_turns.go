package api

import (
	"context"
	"math/rand/v2"
	"time"

	"nsqraft/internal/ctxtime"
)

// maxPolicyPause bounds the pause between two turns.
const maxPolicyPause = 200 * time.Millisecond

// policyTurns orders the policy changes of one member, which would otherwise defeat each other's
// compare-and-set. A random pause follows each turn, so that a busy leader does not starve the
// changes of its followers.
type policyTurns struct {
	taken chan struct{} // holds one element during a turn

	// Owned by the holder of the turn.
	begun, notBefore time.Time
}

func newPolicyTurns() *policyTurns { return &policyTurns{taken: make(chan struct{}, 1)} }

// begin waits for a turn. It returns false if ctx ends first; otherwise the caller must call end.
func (t *policyTurns) begin(ctx context.Context) bool {
	select {
	case t.taken <- struct{}{}:
	case <-ctx.Done():
		return false
	}
	if pause := time.Until(t.notBefore); pause > 0 {
		ctxtime.Sleep(ctx, pause)
	}
	t.begun = time.Now()
	return true
}

func (t *policyTurns) end() {
	t.notBefore = time.Now().Add(rand.N(1 + min(2*time.Since(t.begun), maxPolicyPause)))
	<-t.taken
}
