package history

import "testing"

func TestWaitingConsumerMustReceiveMessagesOlderThanItsChannel(t *testing.T) {
	// The channel "late" receives the second message, and the first one only if complete is set.
	run := func(poll Outcome, complete bool) *Run {
		s := quietRun()
		if poll != "" {
			s.op(10, 10, Op{Kind: Poll, Node: "nsqd1", Topic: "t", Channel: "late", Outcome: poll})
		}
		for at, name := range map[int]string{100: "first", 200: "second"} {
			s.op(at, at+1, Op{Kind: Publish, Node: "nsqd1", Topic: "t", Message: name})
			if complete || name == "second" {
				s.op(at+200, at+200, Op{Kind: Receive, Node: "nsqd1", Topic: "t", Channel: "late", Message: name})
			}
		}
		return s.op(20, 21, Op{Kind: CreateChannel, Node: "nsqd1", Topic: "u", Channel: "c"}).
			op(30, 31, Op{Kind: Publish, Node: "nsqd1", Topic: "u", Message: "other"}).
			op(40, 40, Op{Kind: Receive, Node: "nsqd1", Topic: "u", Channel: "c", Message: "other"}).done()
	}
	for name, tt := range map[string]struct {
		run  *Run
		want Status
	}{
		"all received":           {run(Done, true), Holds},
		"first message missed":   {run(Done, false), Violated},
		"nobody was waiting":     {run("", false), Holds},
		"consumer stopped early": {run(Unknown, false), Inconclusive},
	} {
		if c := claims(tt.run)["messages/delivered"]; c.Status != tt.want {
			t.Errorf("%s: got %+v, want %s", name, c, tt.want)
		}
	}
}
