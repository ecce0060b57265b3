// Package liveness has the rules by which a member decides whether an nsqd is gone.
//
// Decide is a pure function. Its callers record the facts, ask for a decision and carry it out. An
// nsqd passes through these stages:
//
//	Connected ──> Silent, Superseded, Predecessor ──> Closed ──> Ended ──> Exited, Missing
//	                                                    │          ^
//	                                                    └─> Interrupted
//
// The comments use these terms:
//
//   - A member is one nsqlookupd, and the registry is the state that the members replicate.
//   - A session is the registry's record of one connection, with the topics and channels that were registered on
//     it. An nsqd usually has one session on every member. A session is listed while lookups return its nsqd.
//   - The replay is the series of registrations that an nsqd sends on a new connection.
//   - An orphaned session belongs to a member that has failed. It stays listed for --session-grace.
//   - The overlay holds the changes that a member cannot commit, as during an outage of the quorum. Such a change
//     is deferred, and its command is answered with PENDING.
//   - An absence is the registry's record of an nsqd that has disconnected and may have left messages behind. An
//     nsqd that exits without messages sends BYE instead.
//
// Three cases need no decision here. The plain timeouts of package session hide an nsqd after
// --inactive-producer-timeout and later close its connection. A member that is stopping leaves its
// sessions in the registry. The leader expires the sessions of a failed member; see package replica.
package liveness

import "time"

const (
	// MissedPings is the idle time that means two missed PINGs; nsqd sends one at least every 15 s.
	MissedPings = 31 * time.Second

	// MissedFrequentPings is the same for an nsqd that sends one every 3 s. It can mark a connection as
	// silent sooner, but the stage Predecessor then needs further evidence.
	MissedFrequentPings = 7 * time.Second

	// NsqraftReconnectTime covers the longest reconnect backoff of an nsqraft nsqd, 5 s.
	NsqraftReconnectTime = 7 * time.Second

	// CheckInterval is the interval at which the stages Interrupted, Exited and Missing are decided.
	// An nsqd that has only lost its connections reconnects before the first check.
	CheckInterval = time.Second

	// upstreamTimeout is how long an upstream nsqd waits for a response before it disconnects.
	upstreamTimeout = time.Second

	// rivalAge is the time after which a command on a superseded connection proves that it is alive.
	// An earlier command may be an old one that this process read late, after a pause.
	rivalAge = time.Second

	// exitWatch is how long an exited nsqd is checked for orphaned sessions. By then, the sessions
	// of a member that failed before the exit are orphaned.
	exitWatch = 10 * time.Second

	// absentAfter is the time allowed for a restart before an absence is recorded.
	absentAfter = 5 * time.Second
	// absentShown is the time after which this member's own status reports the absence. A BYE
	// arrives much sooner.
	absentShown = time.Second
	// quorumSettle is the time that the registry gets to catch up after the quorum has returned.
	quorumSettle = absentAfter + 2*CheckInterval
)

// A Stage is the situation that needs a decision. It selects the Facts that count.
type Stage uint8

const (
	// Connected is a session that the registry has. Elapsed is the time since the last PING of its
	// nsqd to this member, or 0 if the nsqd is not connected to this member.
	Connected Stage = iota + 1
	// Listed is an nsqd in a lookup response, with the sessions that it has on all members. A suspect is
	// listed last.
	Listed
	// Silent is an open connection that has missed two PINGs.
	Silent
	// Superseded is an open connection whose address a newer connection, its rival, has just announced.
	Superseded
	// ActiveAgain is a superseded connection that has sent a command. Elapsed is the age of its rival.
	ActiveAgain
	// Predecessor is a connection that has missed two PINGs, while another process with its data directory ID
	// counts as running. Elapsed is the time since its last PING, and may be as short as MissedFrequentPings.
	Predecessor
	// Closed is a session whose connection has just closed.
	Closed
	// Interrupted is a session that has outlived its connection. Elapsed is the time since the close.
	Interrupted
	// Ended is a session that this member is about to remove from the registry.
	Ended
	// Exited is an nsqd whose Decision had Exited set. Elapsed is the time since then, or since the
	// quorum returned.
	Exited
	// Missing is an nsqd whose Decision had Missing set. Elapsed is the time since then.
	Missing
)

// Facts are what a member has observed about one nsqd. Each group is read only in the named stages.
type Facts struct {
	Stage   Stage
	Elapsed time.Duration // see Stage

	// Closed and Ended: the nsqd's IDENTIFY.
	Nsqraft        bool // it is not an upstream nsqd
	AcceptsPending bool // it has announced accepts_pending
	SendsBye       bool // it sends BYE when it exits without messages

	// Connected, Listed and Exited: the registry.
	Inactive bool // the session is hidden from lookups
	Orphaned bool // its member has failed

	// Listed. A session on a member that reports nothing is neither silent nor heard.
	HasSilentSession bool // one of its sessions has missed two PINGs
	HasHeardSession  bool // one of its sessions is known not to have missed them

	// Silent.
	HasRival         bool // it is superseded, and has sent no command since
	Unconfirmed      bool // the overlay waits for a command before it opens the session
	HadOtherSessions bool // at its last PING, the nsqd had other sessions too
	OnlySession      bool // the registry now has exactly one session of the nsqd
	Hidden           bool // this member has already proposed to hide the session

	// Superseded.
	SameNSQD        bool // both connections may come from one nsqd
	OutlivedARival  bool // the connection has been reactivated after an earlier rival
	RivalIsDeferred bool // the rival's session goes to the overlay

	// Predecessor.
	LostSession    bool // another session of the process has ended since that PING
	RanBesideOther bool // the other process had connected before that PING

	// Closed.
	Grace        time.Duration // --session-grace
	NotCommitted bool          // this member closed the connection because it could not commit a command
	ResponseTime time.Duration // of the last commands; 0 if the nsqd caused the close by an error or a stall
	Fenced       bool          // the overlay cannot commit a registration, for example because of a deletion

	// Interrupted and Exited.
	KeepFor     time.Duration // of the Decision for Closed
	Reconnected bool          // the nsqd has a connection to this member

	// Ended.
	Close           Close
	Detached        bool // the nsqd has stated that it keeps running without this fallback connection
	Dropped         bool // this member closed the connection because the registry had ended the session
	HasTopics       bool // the session has registrations, committed or not
	Draining        bool // according to the registry or to the last PING
	ReturnedBriefly bool // the session cancelled an absence, and closed before its first PING

	// Missing.
	SentBye    bool          // the process has sent BYE
	Registered bool          // the nsqd still has a session, or has one again
	Moved      bool          // it has restarted with another broadcast address
	QuorumAge  time.Duration // since this member was last without a quorum
}

// Close describes how the nsqd closed an idle connection. It is zero for any other end of a connection.
type Close struct {
	EOF            bool // a normal close
	Reset          bool // a close with an unread response
	Unacknowledged bool // the nsqd's host has not acknowledged the last response
	Deferring      bool // the session's mutations went to the overlay at that time

	Idle time.Duration // since the last response
}

// An Action is what the member must do.
type Action uint8

const (
	// Keep changes nothing. In the stage Connected, it means that the nsqd counts as running.
	Keep Action = iota
	// Suspect leaves the nsqd listed, but it does not count as running.
	Suspect
	// Hide marks the session inactive.
	Hide
	// SetAside hides the session's registrations until its connection proves to be alive.
	SetAside
	// Reactivate undoes SetAside.
	Reactivate
	// CloseReplaced closes a connection that the nsqd, or another process with its ID, has replaced.
	CloseReplaced
	// CloseUnconfirmed closes a connection whose session the registry does not have.
	CloseUnconfirmed
	// Interrupt keeps the session listed for Decision.KeepFor.
	Interrupt
	// End moves the session to the stage Ended, and in that stage removes it.
	End
	// EndOrphans removes the nsqd's sessions on failed members.
	EndOrphans
	// RecordAbsence records the nsqd as absent.
	RecordAbsence
	// EndAbsence removes an earlier absence at the nsqd's former address.
	EndAbsence
	// Forget stops the checks of an exited or missing nsqd.
	Forget
)

// A Decision is the result of Decide.
type Decision struct {
	Action  Action
	KeepFor time.Duration // with Interrupt

	// In the stage Ended: the stages that the nsqd enters.
	Exited  bool // it has probably exited
	Missing bool // it may have left messages behind

	// In the stage Ended: the nsqd has detached, has given up on a response or must register again, and is
	// probably running. Its sessions on other members stay listed even if this member cannot commit.
	Running bool

	// In the stage Missing: this member's status reports the absence, although it is not recorded.
	ShowAbsent bool
}

// Decide returns the decision for f. Within a stage, the first matching rule applies. If none matches, the
// action is Keep.
func Decide(f Facts) (d Decision) {
	switch f.Stage {
	case Connected:
		// The session proves that its nsqd is running only with recent PINGs, because a connection stays open after a
		// power failure. An inactive session has missed its PINGs, and no member receives those of an orphaned one.
		// f.Elapsed shows missed PINGs directly, but only for an nsqd that is connected to this member.
		if f.Inactive || f.Orphaned || f.Elapsed > MissedPings {
			d.Action = Suspect
		}

	case Listed:
		// Orphaned means here that all sessions of the nsqd are orphaned, so no member receives its PINGs. A silent
		// session counts only if no other session is heard. Otherwise just one link has failed.
		if f.Orphaned || (f.HasSilentSession && !f.HasHeardSession) {
			d.Action = Suspect
		}

	case Silent:
		// Silence alone proves nothing, because the nsqd may only be frozen. Each rule has further evidence. The
		// rules that close the connection come first, because a closed connection leaves no session to hide.
		switch {
		case f.HasRival: // the nsqd has reconnected, and has left this connection half-open
			d.Action = CloseReplaced
		case f.Unconfirmed:
			// The registry lacks the session, and the overlay has waited in vain for a command that shows the nsqd to
			// be alive. After the close, a running nsqd reconnects and registers again.
			d.Action = CloseUnconfirmed
		case f.HadOtherSessions && f.OnlySession && !f.Hidden:
			// The nsqd has closed all its other connections since its last PING here. It has probably exited, and
			// this link has failed to deliver the close. f.Hidden prevents a repeated proposal.
			d.Action = Hide
		}

	case Superseded:
		// If both connections may come from one nsqd, that nsqd has probably reconnected, and its old session may list
		// topics that it no longer has. The session is then set aside, with two exceptions:
		//
		//   - A connection that has outlived an earlier rival is known to be a second connection, not a half-open one.
		//   - With a deferred rival, SetAside could hide the nsqd before its new registrations are committed.
		if f.SameNSQD && !f.OutlivedARival && !f.RivalIsDeferred {
			d.Action = SetAside
		}

	case ActiveAgain:
		if f.Elapsed >= rivalAge { // a command that is read sooner may have been sent before the rival connected
			d.Action = Reactivate
		}

	case Predecessor:
		// The other process may be the restarted nsqd, which cannot resume message replication while a session of the
		// silent process remains. It may also run on a copy of the data directory, and must then be refused.
		//
		// A lost session suggests that the silent process has exited, because a frozen or partitioned process closes no
		// connection. But a restart cannot precede the last PING, because nsqd locks its data directory. Without evidence
		// of a restart, even an nsqd with frequent PINGs gets the whole of MissedPings.
		restarted := f.LostSession && !f.RanBesideOther
		if restarted || f.Elapsed > MissedPings {
			d.Action = CloseReplaced
		}

	case Closed:
		return decideClosed(f)

	case Interrupted:
		// If the nsqd has reconnected, the old session keeps its topics listed. Package session ends that session
		// when the replay on the new connection is complete.
		if f.Elapsed >= f.KeepFor && !f.Reconnected {
			d.Action = End
		}

	case Ended:
		return decideEnded(f)

	case Exited:
		// A failed member cannot see the exit, so its orphaned session would keep the nsqd listed for
		// --session-grace. That session may become orphaned only after the exit, so the checks continue for
		// exitWatch.
		switch {
		case f.Elapsed > exitWatch:
			d.Action = Forget
		case f.Orphaned && !f.Reconnected: // an nsqd that has reconnected is running
			d.Action = EndOrphans
		}

	case Missing:
		return decideMissing(f)
	}
	return d
}

// decideClosed decides whether a session outlives its connection. If this member caused the close, the nsqd is
// still running, and must stay listed for as long as it may need to reconnect.
func decideClosed(f Facts) (d Decision) {
	upstreamTimedOut := !f.Nsqraft && f.ResponseTime >= upstreamTimeout
	if f.NotCommitted || upstreamTimedOut {
		d.KeepFor = f.Grace
	}
	if f.Fenced { // this member closed the connection so that the nsqd registers again
		d.KeepFor = max(d.KeepFor, ReconnectTime(f.Nsqraft, f.Grace))
	}
	d.Action = End
	if d.KeepFor > 0 {
		d.Action = Interrupt
	}
	return d
}

// decideEnded draws the conclusions about an nsqd from the end of one of its sessions. The conclusion Exited also
// ends the nsqd's orphaned sessions, and so removes the nsqd from lookups. Without that conclusion, an nsqd that has
// exited merely stays listed until those sessions expire.
func decideEnded(f Facts) (d Decision) {
	d.Action = End
	if f.Detached { // the nsqd has closed only this connection
		d.Running = true
		return d
	}

	// An nsqd without registered topics may still have messages in two cases. A draining nsqd registers no topics. An
	// nsqd that returned only briefly may not have registered its topics yet.
	mayHaveMessages := f.HasTopics || f.Draining || f.ReturnedBriefly
	d.Missing = f.SendsBye && mayHaveMessages // without SendsBye, the lack of a BYE means nothing

	// A close by this member is no evidence of an exit. The nsqd may notice it only at its next PING.
	if f.Dropped {
		d.Running = true
		return d
	}

	// An nsqraft nsqd that is still running reconnects before the first check of the stage Exited, so a wrong
	// conclusion is harmless for it. f.Nsqraft is derived from the version string. f.AcceptsPending adds the clients
	// that use the same protocol under another version, such as nsqdrill's simulated nsqds.
	if f.Nsqraft || f.AcceptsPending {
		// An exit closes the connection normally, or resets it if a response was unread. A normal close always counts
		// as an exit. A reset counts only while this member cannot commit (Deferring). That usually means that other
		// members have failed, and their sessions would keep the nsqd listed. After any other reset, the nsqd's
		// orphaned sessions are left to expire.
		d.Exited = f.Close.EOF || (f.Close.Reset && f.Close.Deferring)
		return d
	}

	// An upstream nsqd also closes a connection when a response times out, and then needs up to 15 s to reconnect.
	// This member's clock cannot show that timeout, because either side may have been stalled. The socket shows it,
	// because such an nsqd has not read the last response. A response that arrived before the close causes a reset,
	// and a later response stays unacknowledged.
	d.Running = f.Close.Reset || (f.Close.EOF && f.Close.Unacknowledged)
	// The socket shows nothing if a proxy has acknowledged the response in place of the nsqd. A close within
	// upstreamTimeout of the response may therefore still be a timeout, and does not count as an exit.
	d.Exited = f.Close.EOF && !d.Running && f.Close.Idle >= upstreamTimeout
	return d
}

// decideMissing decides whether an nsqd that may have left messages behind is recorded as absent. The record waits
// for absentAfter, so that a restart leaves none. This member's own status reports the absence sooner.
func decideMissing(f Facts) (d Decision) {
	accountedFor := f.SentBye || f.Registered || f.Moved
	d.ShowAbsent = f.Elapsed > absentShown && !accountedFor
	switch {
	case f.QuorumAge <= quorumSettle: // the registry may not show a reconnect yet
	case f.SentBye: // it has exited without messages
		d.Action = Forget
	case f.Elapsed <= absentAfter: // this precedes Registered, because the nsqd's other sessions may still end
	case f.Registered:
		d.Action = Forget
	case f.Moved: // it is running, and will not return to its former address
		d.Action = EndAbsence
	default:
		d.Action = RecordAbsence
	}
	return d
}

// ReconnectTime returns how long a running nsqd may take to replace a closed connection. grace is
// --session-grace.
func ReconnectTime(nsqraft bool, grace time.Duration) time.Duration {
	if nsqraft {
		return NsqraftReconnectTime
	}
	return grace
}
