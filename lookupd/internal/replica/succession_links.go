package replica

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"nsqraft/lookupd/internal/cadence"
	"nsqraft/lookupd/internal/peerpb"
)

const (
	// moveDelay is how long another voter must be better connected before leadership moves.
	moveDelay = 500 * time.Millisecond
	// overloadDelays is how many times an extension of the probe timeout is added to moveDelay.
	overloadDelays = 3
	// After each attempt to move leadership, a member pauses for minMovePause. The pause doubles up
	// to maxMovePause, and is reset when no attempt follows it within moveMemory.
	minMovePause = 500 * time.Millisecond
	maxMovePause = time.Minute
	moveMemory   = 20 * time.Second
	// abstainTimeouts is the number of probe timeouts without a leader after which a poorly connected
	// member becomes a candidate again. It may be the only one whose log can win.
	abstainTimeouts = 4
)

// A rival is another voter, as the leader sees it.
type rival struct {
	server raft.Server
	connectivity
	reported   time.Time // when it reported its connectivity; zero: it has not
	responds   bool      // it answers heartbeats
	replicates bool      // it receives the log and has caught up
	lastLog    uint64
}

// A leaderMove is a decision to give up leadership.
type leaderMove struct {
	to rival
	// forced means that the leader cannot bring the rival's log up to date. The rival starts an
	// election with the log that it has.
	forced bool
}

// chooseMove decides whether a leader with connectivity own gives up its leadership.
//
// Leadership moves only to a voter that is connected to a quorum and is better connected than the
// leader. Each move therefore increases the leader's connectivity, and moves end while the links
// stay the same. A leader that serves a quorum only transfers. A leader that does not also forces an
// election if it must. It then prefers the longest log, which is the most likely to win.
func chooseMove(voters int, own connectivity, rivals []rival) (m leaderMove, ok bool) {
	needed := voters/2 + 1
	better := slices.DeleteFunc(slices.Clone(rivals), func(r rival) bool {
		return !r.responds || r.confirmed < needed || !r.betterThan(own)
	})
	byLinks := func(a, b rival) int { return cmp.Compare(a.confirmed, b.confirmed) }
	byLog := func(a, b rival) int { return cmp.Compare(a.lastLog, b.lastLog) }
	current := slices.DeleteFunc(slices.Clone(better), func(r rival) bool { return !r.replicates })
	switch {
	case len(current) > 0:
		return leaderMove{to: slices.MaxFunc(current, func(a, b rival) int { return cmp.Or(byLinks(a, b), byLog(a, b)) })}, true
	case len(better) > 0 && own.possible < needed:
		successor := slices.MaxFunc(better, func(a, b rival) int { return cmp.Or(byLog(a, b), byLinks(a, b)) })
		return leaderMove{to: successor, forced: true}, true
	}
	return leaderMove{}, false
}

// outmatched reports whether a member with connectivity own could not serve a quorum while one of
// its rivals reports that it could. A rival's links may be in doubt, as they are after the outage that
// causes an election.
func outmatched(voters int, own connectivity, rivals []rival) bool {
	needed := voters/2 + 1
	return own.possible < needed && slices.ContainsFunc(rivals, func(r rival) bool { return !r.reported.IsZero() && r.possible >= needed })
}

// A movePacer delays moves until their reason has lasted, and spaces out repeated ones.
type movePacer struct {
	wanted time.Time     // since when a move has been wanted without interruption; zero: none is
	next   time.Time     // earliest time of the next attempt
	pause  time.Duration // that followed the last attempt
}

// allow reports whether to attempt a wanted move now. reported is the time of the target's latest
// report, which must confirm the decision. overload is the time by which the probe timeout is extended.
//
// The members extend their timeouts at different times. One whose timeout is still short can declare
// a slow link broken, and needs several of the longer round trips to take that back.
func (p *movePacer) allow(now, reported time.Time, overload time.Duration) bool {
	if p.wanted.IsZero() {
		p.wanted = now
	}
	if now.Sub(p.wanted) < moveDelay+overloadDelays*overload || !reported.After(p.wanted) || now.Before(p.next) {
		return false
	}
	if now.Sub(p.next) > moveMemory {
		p.pause = 0
	}
	p.pause = min(max(minMovePause, 2*p.pause), maxMovePause)
	p.next = now.Add(p.pause)
	return true
}

// withdraw records that no move is wanted.
func (p *movePacer) withdraw() { p.wanted = time.Time{} }

// A linkSurvey is this member's knowledge of the voters' connectivity at one tick of watchLinks.
type linkSurvey struct {
	time   time.Time
	voters int          // the number of voters
	own    connectivity // the number of voters to which this member is connected
	rivals []rival      // the other voters
	unfit  bool         // this member is not connected to a quorum, but another voter is
}

// watchLinks keeps leadership with the best-connected voter until ctx is done. It is not part of the leader's duties,
// because those never start on a leader that cannot commit.
//
// Raft ignores connectivity, so a member that is not connected to a quorum can win an election and stay the leader. At
// each tick, watchLinks therefore decides whether this member may start an election. On the leader, it also looks for a
// better-connected successor. See "Broken links" in lookupd/DESIGN.md.
func (s *succession) watchLinks(ctx context.Context) {
	tick := time.NewTimer(cadence.Until(linkTick))
	defer tick.Stop()
	var pacer movePacer
	// Another voter has caught up if its log reaches committed, the commit index of the previous tick. The current
	// index would be too strict, because a healthy follower can lack the newest entries.
	var committed uint64
	hadLeader := time.Now() // when this member last knew a leader
	for {
		select {
		case <-tick.C:
			tick.Reset(cadence.Until(linkTick))
		case <-ctx.Done():
			return
		}

		now := time.Now()
		if known, _ := s.quorum.knownLeader(); known {
			hadLeader = now
		}
		survey := linkSurvey{time: now}
		survey.voters = len(s.quorum.voterIDs())
		survey.own = s.quorum.links.own()
		survey.rivals = s.rivals(committed)
		committed = s.quorum.raft.CommitIndex()
		survey.unfit = outmatched(survey.voters, survey.own, survey.rivals)

		// An unfit member abstains, which means that it starts no election. It stops abstaining after some time without
		// a leader, because it may be the only member whose log can win an election.
		s.abstains.Store(survey.unfit && now.Sub(hadLeader) < abstainTimeouts*s.quorum.probeTimeout())
		s.quorum.transport.Abstain(s.abstains.Load())
		// A leader that has lost its quorum also starts no election for a while. reviewHoldBack ends that delay if the
		// other voters cannot elect a leader without this member.
		s.reviewHoldBack(survey.voters)

		// Only a leader can move leadership, and a stopping leader is already transferring it.
		if s.quorum.leads() && !s.quorum.stopping.Load() {
			s.yieldIfWorseConnected(ctx, survey, &pacer)
		} else {
			pacer.withdraw()
		}
	}
}

// yieldIfWorseConnected moves this member's leadership to a better-connected voter, if survey shows one. A move
// interrupts writes, so it must have been wanted at every tick for a while. pacer measures that time across the calls.
func (s *succession) yieldIfWorseConnected(ctx context.Context, survey linkSurvey, pacer *movePacer) {
	if survey.unfit {
		// The other voters may already have elected a new leader. On stalled links, only heartbeats get a response, and
		// Raft ignores a later term in the response to an ordinary heartbeat. VerifyLeader makes Raft step down if the
		// heartbeats are refused. Only that effect is needed, so the result is not awaited.
		s.quorum.raft.VerifyLeader()
	}

	// A link that a snapshot saturates seems broken, but is no reason for a move: the next leader would have to send
	// the snapshot again. Such links are added to own.possible, the count of voters without a broken link.
	own := survey.own
	own.possible += s.congestedLinks(survey.rivals)
	move, wanted := chooseMove(survey.voters, own, survey.rivals)
	if !wanted {
		pacer.withdraw()
		return
	}

	// overload is the time by which slow disks or links have extended the probe timeout. It delays the move further,
	// because a slow link can be mistaken for a broken one.
	overload := s.quorum.probeTimeout() - max(minProbeTimeout, s.quorum.heartbeat)
	if pacer.allow(survey.time, move.to.reported, overload) {
		s.moveLeadership(ctx, move, own, survey.unfit)
	}
}

// rivals returns the other voters. One has caught up if its log reaches the index committed.
func (s *succession) rivals(committed uint64) (rivals []rival) {
	voters := len(s.quorum.voterIDs())
	for _, other := range s.quorum.linkPeers() {
		if other.Suffrage != raft.Voter {
			continue
		}
		r := rival{server: other}
		r.connectivity, r.reported = s.quorum.links.reportedBy(other.ID, voters)
		r.lastLog, r.responds = s.quorum.responding(other)
		r.replicates = r.lastLog >= committed && !isBroken(s.quorum.links.outbound(other.ID))
		rivals = append(rivals, r)
	}
	return rivals
}

// congestedLinks returns the number of rivals whose probes fail while bulk data still flows to them.
// A snapshot can saturate a slow link, and the next leader would have to start it again.
func (s *succession) congestedLinks(rivals []rival) (n int) {
	for _, r := range rivals {
		id := r.server.ID
		delayed := s.quorum.links.broken(id) && s.quorum.links.outbound(id) != peerpb.LinkState_LINK_STEADY
		if delayed && time.Now().Before(s.quorum.transport.Progress(id).BusyUntil) {
			n++
		}
	}
	return n
}

// moveLeadership carries out m. If this leader is unfit, it forces an election when the transfer
// fails.
func (s *succession) moveLeadership(ctx context.Context, m leaderMove, own connectivity, unfit bool) {
	ctx, cancel := context.WithTimeout(ctx, dutyTimeout)
	defer cancel()
	to := m.to.server
	term := s.quorum.raft.CurrentTerm()
	s.log.Warn("this leader has broken links; moving leadership to a better-connected member",
		"member", nodeOf(to.ID), "connected_voters", own.possible, "successor_connected_voters", m.to.confirmed)
	var err error
	if !m.forced {
		err = s.transferLocally(ctx, nodeOf(to.ID))
	}
	// A transfer that has failed may still have caused an election, and no second one must follow it.
	force := m.forced || (err != nil && unfit)
	if force && s.quorum.leads() && s.quorum.raft.CurrentTerm() == term {
		err = s.quorum.transport.Nominate(to.ID, to.Address)
	}
	if err != nil && s.quorum.leads() {
		s.log.Warn("leadership transfer failed", "err", err)
	}
}

// worseConnected reports whether this member is better connected than the voter id. Leadership would
// return from that voter.
func (s *succession) worseConnected(id raft.ServerID) bool {
	theirs, _ := s.quorum.links.reportedBy(id, len(s.quorum.voterIDs()))
	return s.quorum.links.own().betterThan(theirs)
}

// checkLinks returns a Conflict if the member with ID to is no suitable leader because of its links.
// It first waits for the next probes, because an operator may have just repaired them.
func (s *succession) checkLinks(ctx context.Context, to string) error {
	target, ok := s.quorum.voter(to)
	if !ok {
		return nil // transferLocally explains it
	}
	for began := time.Now(); s.quorum.leads(); sleep(ctx, linkTick) {
		_, responds := s.quorum.responding(target)
		switch {
		case !responds, !s.worseConnected(target.ID) && !isBroken(s.quorum.links.outbound(target.ID)):
			return nil
		case ctx.Err() != nil, time.Since(began) >= reportLifetime:
			return Conflict("NO_SUCCESSOR: " + to + " has broken links to other members; run nsqctl status to list them")
		}
	}
	return nil
}
