package liveness

import (
	"testing"
	"time"
)

func TestDecide(t *testing.T) {
	const (
		s     = time.Second
		grace = 45 * s
		long  = time.Hour
	)
	keep, suspect, end, forget := Decision{}, Decision{Action: Suspect}, Decision{Action: End}, Decision{Action: Forget}
	interrupt := func(d time.Duration) Decision { return Decision{Action: Interrupt, KeepFor: d} }
	exited, missing := Decision{Action: End, Exited: true}, Decision{Action: End, Missing: true}
	shown := Decision{ShowAbsent: true}

	type rule struct {
		name  string
		facts Facts
		want  Decision
	}
	for _, group := range []struct {
		name  string
		stage Stage
		rules []rule
	}{
		{"Connected", Connected, []rule{
			{"connected to another member", Facts{}, keep},
			{"last PING at the limit", Facts{Elapsed: 31 * s}, keep},
			{"two missed PINGs", Facts{Elapsed: 31*s + 1}, suspect},
			{"inactive", Facts{Inactive: true}, suspect},
			{"orphaned", Facts{Orphaned: true}, suspect},
		}},
		{"Listed", Listed, []rule{
			{"no member reports", Facts{}, keep},
			{"silent on every member that reports", Facts{HasSilentSession: true}, suspect},
			{"one link has failed", Facts{HasSilentSession: true, HasHeardSession: true}, keep},
			{"orphaned", Facts{Orphaned: true}, suspect},
		}},
		{"Silent", Silent, []rule{
			{"no other evidence", Facts{}, keep},
			{"rival takes precedence", Facts{HasRival: true, Unconfirmed: true, HadOtherSessions: true, OnlySession: true}, Decision{Action: CloseReplaced}},
			{"unconfirmed session is closed instead of hidden", Facts{Unconfirmed: true, HadOtherSessions: true, OnlySession: true}, Decision{Action: CloseUnconfirmed}},
			{"all other sessions have ended", Facts{HadOtherSessions: true, OnlySession: true}, Decision{Action: Hide}},
			{"already hidden", Facts{HadOtherSessions: true, OnlySession: true, Hidden: true}, keep},
			{"other sessions remain", Facts{HadOtherSessions: true}, keep},
			{"never had another session", Facts{OnlySession: true}, keep},
		}},
		{"Predecessor", Predecessor, []rule{
			{"it may be frozen", Facts{Elapsed: 31 * s}, keep},
			{"silent for too long", Facts{Elapsed: 31*s + 1}, Decision{Action: CloseReplaced}},
			{"it has closed another connection", Facts{Elapsed: 7 * s, LostSession: true}, Decision{Action: CloseReplaced}},
			{"the other process is a copy", Facts{Elapsed: 31 * s, LostSession: true, RanBesideOther: true}, keep},
		}},
		{"Superseded", Superseded, []rule{
			{"reconnect", Facts{SameNSQD: true}, Decision{Action: SetAside}},
			{"another nsqd", Facts{}, keep},
			{"known to be a second connection", Facts{SameNSQD: true, OutlivedARival: true}, keep},
			{"deferred rival", Facts{SameNSQD: true, RivalIsDeferred: true}, keep},
		}},
		{"ActiveAgain", ActiveAgain, []rule{
			{"command may predate the rival", Facts{Elapsed: s - 1}, keep},
			{"command follows the rival", Facts{Elapsed: s}, Decision{Action: Reactivate}},
		}},
		{"Closed", Closed, []rule{
			{"normal close", Facts{Grace: grace}, end},
			{"failed commit of an upstream nsqd", Facts{Grace: grace, NotCommitted: true}, interrupt(grace)},
			{"failed commit of an nsqraft nsqd", Facts{Grace: grace, Nsqraft: true, NotCommitted: true}, interrupt(grace)},
			{"timely response to an upstream nsqd", Facts{Grace: grace, ResponseTime: s - 1}, end},
			{"late response to an upstream nsqd", Facts{Grace: grace, ResponseTime: s}, interrupt(grace)},
			{"late response to an nsqraft nsqd", Facts{Grace: grace, Nsqraft: true, ResponseTime: long}, end},
			{"fenced upstream nsqd", Facts{Grace: grace, Fenced: true}, interrupt(grace)},
			{"fenced nsqraft nsqd", Facts{Grace: grace, Nsqraft: true, AcceptsPending: true, Fenced: true}, interrupt(7 * s)},
			{"fence does not shorten the grace period", Facts{Grace: grace, Nsqraft: true, NotCommitted: true, Fenced: true}, interrupt(grace)},
		}},
		{"Interrupted", Interrupted, []rule{
			{"time remains", Facts{KeepFor: grace, Elapsed: grace - 1}, keep},
			{"expired", Facts{KeepFor: grace, Elapsed: grace}, end},
			{"expired during the replay", Facts{KeepFor: grace, Elapsed: long, Reconnected: true}, keep},
		}},
		{"Ended", Ended, []rule{
			{"closed by the member", Facts{}, end},
			{"dropped by the member", Facts{Dropped: true}, Decision{Action: End, Running: true}},
			{"dropped with topics", Facts{Dropped: true, SendsBye: true, HasTopics: true}, Decision{Action: End, Running: true, Missing: true}},
			{"upstream nsqd closes", Facts{Close: Close{EOF: true, Idle: time.Second}}, exited},
			{"upstream nsqd may have timed out behind a proxy", Facts{Close: Close{EOF: true}}, Decision{Action: End}},
			{"upstream nsqd times out before the response", Facts{Close: Close{EOF: true, Unacknowledged: true}}, Decision{Action: End, Running: true}},
			{"upstream nsqd times out with an unread response", Facts{Close: Close{Reset: true, Deferring: true}}, Decision{Action: End, Running: true}},
			{"nsqraft nsqd closes during a command", Facts{Nsqraft: true, Close: Close{EOF: true, Unacknowledged: true}}, exited},
			{"nsqd that accepts PENDING closes during a command", Facts{AcceptsPending: true, Close: Close{EOF: true, Unacknowledged: true}}, exited},
			{"nsqraft nsqd resets", Facts{Nsqraft: true, Close: Close{Reset: true}}, end},
			{"nsqraft nsqd resets without a quorum", Facts{Nsqraft: true, Close: Close{Reset: true, Deferring: true}}, exited},
			{"read error without a quorum", Facts{Nsqraft: true, Close: Close{Deferring: true}}, end},
			{"no topics", Facts{SendsBye: true}, end},
			{"topics", Facts{SendsBye: true, HasTopics: true}, missing},
			{"draining", Facts{SendsBye: true, Draining: true}, missing},
			{"brief return", Facts{SendsBye: true, ReturnedBriefly: true}, missing},
			{"no support for BYE", Facts{HasTopics: true, Draining: true, ReturnedBriefly: true}, end},
			{"killed with topics", Facts{Nsqraft: true, SendsBye: true, HasTopics: true, Close: Close{EOF: true}}, Decision{Action: End, Exited: true, Missing: true}},
		}},
		{"Exited", Exited, []rule{
			{"not orphaned", Facts{Elapsed: s}, keep},
			{"orphaned at the last check", Facts{Elapsed: 10 * s, Orphaned: true}, Decision{Action: EndOrphans}},
			{"reconnected", Facts{Elapsed: s, Orphaned: true, Reconnected: true}, keep},
			{"orphaned after the last check", Facts{Elapsed: 10*s + 1, Orphaned: true}, forget},
		}},
		{"Missing", Missing, []rule{
			{"BYE may still arrive", Facts{QuorumAge: long, Elapsed: s}, keep},
			{"shown before it is recorded", Facts{QuorumAge: long, Elapsed: s + 1}, shown},
			{"may still restart", Facts{QuorumAge: long, Elapsed: 5 * s}, shown},
			{"absent", Facts{QuorumAge: long, Elapsed: 5*s + 1}, Decision{Action: RecordAbsence, ShowAbsent: true}},
			{"quorum has just returned", Facts{QuorumAge: 7 * s, Elapsed: long}, shown},
			{"quorum has settled", Facts{QuorumAge: 7*s + 1, Elapsed: long}, Decision{Action: RecordAbsence, ShowAbsent: true}},
			{"BYE", Facts{QuorumAge: long, Elapsed: 2 * s, SentBye: true}, forget},
			{"BYE while the quorum settles", Facts{Elapsed: long, SentBye: true}, keep},
			{"registered, but its other sessions may still end", Facts{QuorumAge: long, Elapsed: 2 * s, Registered: true}, keep},
			{"registered takes precedence over moved", Facts{QuorumAge: long, Elapsed: long, Registered: true, Moved: true}, forget},
			{"moved", Facts{QuorumAge: long, Elapsed: long, Moved: true}, Decision{Action: EndAbsence}},
		}},
	} {
		for _, tt := range group.rules {
			t.Run(group.name+"/"+tt.name, func(t *testing.T) {
				tt.facts.Stage = group.stage
				if got := Decide(tt.facts); got != tt.want {
					t.Errorf("got %+v, want %+v", got, tt.want)
				}
			})
		}
	}
}
