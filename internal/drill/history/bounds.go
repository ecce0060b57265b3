package history

import "time"

// A Bound limits the effects of a drill on clients of the surviving members. A zero duration
// means no limit.
type Bound struct {
	WriteGap      time.Duration
	Recovery      time.Duration
	LeaderChanges int           // -1: no limit
	Registered    time.Duration // for a reconnect storm: the time until all nsqds are registered
	EachMember    time.Duration // for broken links: the longest outage on any member of a connected majority
	RandomLoss    bool          // TCP's retransmission backoff can stall the replication to a member for seconds
}

// BoundOf returns the bounds of a drill. ok is false if the drill has none.
func BoundOf(drill string) (b Bound, ok bool) {
	b, ok = bounds[drill]
	return b, ok
}

const (
	// slowFsync is the longest fsync that the bounds allow for.
	slowFsync = 5 * time.Millisecond
	// commitFsyncs and electionFsyncs are the fsyncs in sequence that a write waits for, without and with a
	// change of the leader. A commit is synced by the leader and then by a follower.
	commitFsyncs   = 2
	electionFsyncs = 11

	// throttlePeriod is the interval at which throttled-members lets a member run.
	throttlePeriod = 250 * time.Millisecond
	// electionAfterPause raises the bound of pause-all to that of no-quorum, which includes an election.
	electionAfterPause = 500 * time.Millisecond
)

// BoundOf is like the function BoundOf, but adds the time of the necessary fsyncs if the disk of the
// run is slow.
func (h *Header) BoundOf(drill string) (b Bound, ok bool) {
	b, ok = BoundOf(drill)
	if h.Fsync <= slowFsync {
		return b, ok
	}
	wait := electionFsyncs * h.Fsync
	switch {
	case b.LeaderChanges == 0:
		wait = commitFsyncs * h.Fsync
	case drill == "throttled-members":
		// A member is stopped before a slow fsync returns, and continues only in its next period. The
		// elections that the drill allows can follow each other without a write.
		wait = time.Duration(b.LeaderChanges) * electionFsyncs * max(h.Fsync, throttlePeriod)
	case drill == "pause-all":
		// The leader is usually paused in an fsync. It then steps down, because its write seems to have stalled.
		wait += electionAfterPause
	}
	for _, limit := range []*time.Duration{&b.WriteGap, &b.Recovery, &b.EachMember} {
		if *limit > 0 {
			*limit += wait
		}
	}
	return b, ok
}

// anyNumber is the value of Bound.LeaderChanges that means no limit.
const anyNumber = -1

// bounds assume --raft-timing=lan, at least two processors, and an fsync within slowFsync.
var bounds = map[string]Bound{
	"leader-kill":          {WriteGap: time.Second, LeaderChanges: 1},
	"leader-stop":          {WriteGap: 150 * time.Millisecond, LeaderChanges: 1},
	"follower-kill":        {WriteGap: 100 * time.Millisecond, LeaderChanges: 0},
	"leader-pause":         {WriteGap: 1200 * time.Millisecond, LeaderChanges: 1},
	"follower-pause":       {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"pause-all":            {Recovery: 500 * time.Millisecond, LeaderChanges: anyNumber},
	"throttled-members":    {WriteGap: 8 * time.Second, LeaderChanges: 3},
	"leader-isolated":      {WriteGap: 1200 * time.Millisecond, LeaderChanges: 1},
	"leader-deaf":          {WriteGap: time.Second, LeaderChanges: 1},
	"leader-mute":          {WriteGap: time.Second, LeaderChanges: 1},
	"follower-deaf":        {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"bridge":               {WriteGap: time.Second, LeaderChanges: 1, EachMember: ConnectedWithin},
	"leader-firewalled":    {WriteGap: ConnectedWithin, LeaderChanges: 1, EachMember: ConnectedWithin},
	"one-way-link":         {WriteGap: ConnectedWithin, LeaderChanges: 1, EachMember: ConnectedWithin},
	"mtu-black-hole":       {WriteGap: ConnectedWithin, LeaderChanges: 1, EachMember: ConnectedWithin},
	"majority-split":       {WriteGap: 1200 * time.Millisecond, LeaderChanges: 1},
	"no-quorum":            {Recovery: time.Second, LeaderChanges: anyNumber},
	"flapping-follower":    {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"flapping-leader":      {WriteGap: 1200 * time.Millisecond, LeaderChanges: 2},
	"swizzle-clog":         {Recovery: 1200 * time.Millisecond, LeaderChanges: anyNumber},
	"slow-link":            {WriteGap: time.Second, LeaderChanges: 0},
	"thin-link":            {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"far-node":             {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"snapshot-interrupted": {WriteGap: ConnectedWithin, LeaderChanges: anyNumber},
	"lossy-link":           {WriteGap: ConnectedWithin, LeaderChanges: 2, RandomLoss: true},
	"reordering-link":      {WriteGap: time.Second, LeaderChanges: 0},
	"rolling-restart":      {WriteGap: 150 * time.Millisecond, LeaderChanges: 1},
	"kill-all":             {Recovery: 2 * time.Second, LeaderChanges: anyNumber},
	"cold-start":           {Recovery: 1500 * time.Millisecond, LeaderChanges: anyNumber},
	"wiped-node":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"wiped-majority":       {WriteGap: 6 * time.Second, LeaderChanges: anyNumber}, // 3 s until the third member returns, plus 2 s
	"replace-all":          {WriteGap: time.Second, LeaderChanges: 1},
	"remove-node":          {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"old-copies":           {LeaderChanges: anyNumber},
	"lost-majority":        {LeaderChanges: anyNumber},
	"rebuilt":              {LeaderChanges: anyNumber},
	"rolling-upgrade":      {WriteGap: time.Second, LeaderChanges: 1},
	"torn-log":             {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"flipped-bit":          {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"disk-full":            {WriteGap: 2500 * time.Millisecond, LeaderChanges: anyNumber},
	"snapshot-room":        {WriteGap: time.Second, LeaderChanges: 0},
	"slow-fsync":           {WriteGap: time.Second, LeaderChanges: 1},
	"slow-disk":            {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"disk-hang":            {WriteGap: 2500 * time.Millisecond, LeaderChanges: 1},
	"disk-hang-follower":   {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"power-cut":            {Recovery: 2 * time.Second, LeaderChanges: anyNumber},
	"clock-jump":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"clock-back":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"deleted-topics":       {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"deleted-pending":      {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"delayed-writes":       {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"late-clock":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"soup":                 {WriteGap: 8 * time.Second, LeaderChanges: anyNumber}, // both faults overlap for 3 s, plus 5 s
	"hung-lookupd":         {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"single-address":       {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"new-topics":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"nsqd-crash":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"nsqd-stop":            {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"nsqd-pause":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"nsqd-drain":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"host-lost":            {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"keeper-lost":          {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"owner-crash":          {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"owner-back":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"owner-cut-off":        {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"takeover-election":    {WriteGap: time.Second, LeaderChanges: 1},
	"nsqd-rolling-restart": {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
	"reconnect-storm":      {WriteGap: time.Second, LeaderChanges: 0, Registered: 10 * time.Second},

	"one-survivor":             {Recovery: 5 * time.Second, LeaderChanges: anyNumber},
	"one-survivor-partitioned": {Recovery: 5 * time.Second, LeaderChanges: anyNumber},
	"one-survivor-restart":     {Recovery: 5 * time.Second, LeaderChanges: anyNumber},
	"disk-turns-slow":          {WriteGap: 5 * time.Second, LeaderChanges: anyNumber},
	"disks-turn-slow":          {WriteGap: 5 * time.Second, LeaderChanges: anyNumber},
	"poison-message":           {WriteGap: 250 * time.Millisecond, LeaderChanges: 0},
}
