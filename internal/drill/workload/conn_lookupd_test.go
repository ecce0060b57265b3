package workload

import (
	"strings"
	"sync/atomic"
	"testing"

	"nsqraft/internal/drill/history"
)

// PENDING keeps the session open but is not an acknowledgement, so a storm waits for OK.
func TestPendingIsNotAnAcknowledgement(t *testing.T) {
	var registers atomic.Int32
	o := newFakeLookupd(t, func(line string) string {
		switch {
		case line == "IDENTIFY":
			return `{"pending":true}`
		case strings.HasPrefix(line, "REGISTER") && registers.Add(1) == 1:
			return "PENDING"
		}
		return "OK"
	})
	l := newMemoryRecorder()
	w := newWorkload(o.env(t), l, noClients)
	run(t, w)
	<-w.started
	leave, err := w.Storm(t.Context(), 1, 1)
	defer leave()
	ops := l.filter(ofKind(history.Connect, history.Register, history.Lost))
	if err != nil || len(ops) != 3 {
		t.Fatalf("got %+v, %v; want one connection and two registrations", ops, err)
	}
	for i, want := range []history.Outcome{history.Unknown, history.Unknown, history.Done} {
		if op := ops[i]; op.Outcome != want || op.Pending != (want == history.Unknown) {
			t.Errorf("call %d is %+v, want outcome %s", i, op, want)
		}
	}
}
