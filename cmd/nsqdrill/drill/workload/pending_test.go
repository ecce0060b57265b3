package workload

import (
	"strings"
	"sync/atomic"
	"testing"

	"nsqraft/cmd/nsqdrill/drill/history"
)

// idle are the options of a workload that starts no clients of its own.
var idle = Options{Sessions: -1, Unique: -1, Readers: -1, Mutators: -1, Messages: -1}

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
	w := newWorkload(o.env(t), l, idle)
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
