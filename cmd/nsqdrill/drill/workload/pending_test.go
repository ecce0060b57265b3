package workload

import (
	"strings"
	"sync/atomic"
	"testing"

	"nsqraft/cmd/nsqdrill/drill/history"
)

// PENDING keeps the session but is no acknowledgement: a storm waits for the OK.
func TestPendingIsNoAcknowledgement(t *testing.T) {
	var registers atomic.Int32
	o := newOddNode(t, func(line string) string {
		switch {
		case line == "IDENTIFY":
			return `{"pending":true}`
		case strings.HasPrefix(line, "REGISTER") && registers.Add(1) == 1:
			return "PENDING"
		}
		return "OK"
	})
	l := newNotebook()
	w := newWorkload(o.env(t), l, nothing)
	run(t, w)
	<-w.started
	leave, err := w.Storm(t.Context(), 1, 1)
	defer leave()
	ops := l.those(ofKind(history.Connect, history.Register, history.Lost))
	if err != nil || len(ops) != 3 {
		t.Fatalf("got %+v, %v; want one connection and two registrations", ops, err)
	}
	for i, want := range []history.Outcome{history.Unknown, history.Unknown, history.Done} {
		if op := ops[i]; op.Outcome != want || op.Pending != (want == history.Unknown) {
			t.Errorf("call %d is %+v, want outcome %s", i, op, want)
		}
	}
}
